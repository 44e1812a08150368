"""Times Coffer's search beside pgvector and MongoDB, and measures its memory with many tenants."""

import argparse
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from pymongo import MongoClient

import servers
from moving.sets import Client
from search import (
    member,
    pages_speed,
    pgvector,
    tenant_memory,
    text_speed,
    vector_data,
    vector_limits,
    vector_speed,
)
from search.vector_data import VectorData
from search.vector_speed import Goals

# As much as PostgreSQL gets. It holds all data of a step.
CACHE = "storage.block_cache=3GiB"


def _beside_pgvector(
    args: argparse.Namespace, directory: Path, data: VectorData, goals: Goals
) -> Iterator[str]:
    with (
        pgvector.running(args.postgres) as postgres,
        member.running(args.programs, directory, CACHE) as coffer,
    ):
        yield from vector_speed.run(coffer, postgres, data, goals)


def vectors(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    for model in args.models:
        yield f"WordNet's definitions, embedded by {model}"
        goals = Goals(unfiltered=1.0 if model == "minilm" else 0.8)
        yield from _beside_pgvector(
            args, directory / model, vector_data.wordnet(model, args.embeddings), goals
        )


def small(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    data = vector_data.wordnet("minilm", args.embeddings).first(10_000)
    yield from _beside_pgvector(args, directory, data, Goals(unfiltered=1.4, filtered=None))


def million(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    yield from _beside_pgvector(args, directory, vector_data.generated(), Goals(unfiltered=0.7))


def cliffs(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    with member.running(args.programs, directory, CACHE) as coffer:
        yield from vector_limits.run(coffer, vector_data.wordnet("minilm", args.embeddings))


def tenants(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    with member.running(args.programs, directory, f"limits.memory={args.memory}") as coffer:
        yield f"limits.memory is {args.memory}"
        yield from tenant_memory.run(coffer, vector_data.wordnet("minilm", args.embeddings))


def text(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    with servers.mongodb(args.mongod, directory) as uri, member.running(args.programs, directory) as coffer:
        mongodb: Client = MongoClient(uri)
        with mongodb:
            for language in ("none", "english"):
                yield from text_speed.run(coffer, mongodb, language)


def pages(args: argparse.Namespace, directory: Path) -> Iterator[str]:
    with member.running(args.programs, directory) as coffer:
        yield from pages_speed.run(coffer)


STEPS = {
    "vectors": vectors,
    "small": small,
    "cliffs": cliffs,
    "text": text,
    "pages": pages,
    "tenants": tenants,
    "million": million,
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="+", choices=STEPS)
    parser.add_argument("--mongod", default="mongod", help="MongoDB's server, not a debug build")
    parser.add_argument("--postgres", default="postgres", help="PostgreSQL's server, with pgvector installed")
    parser.add_argument(
        "--programs", type=Path, default=os.environ.get("COFFER_BIN_DIR", "bin"), help="Coffer's"
    )
    parser.add_argument(
        "--embeddings",
        type=Path,
        default=Path(os.environ.get("COFFER_CLIENTS_DIR", "bench-out"), "embeddings"),
        help="keeps the embeddings for later runs",
    )
    parser.add_argument(
        "--models",
        nargs="+",
        choices=vector_data.MODELS,
        default=vector_data.MODELS,
        help="of the step vectors",
    )
    parser.add_argument("--memory", default="2GiB", help="the member's limits.memory in the step tenants")
    parser.add_argument("--out", type=Path, default="bench-out", help="gets a copy of each step's report")
    return parser.parse_args()


def main(args: argparse.Namespace) -> None:
    args.out.mkdir(parents=True, exist_ok=True)
    for step in args.steps:
        with (
            tempfile.TemporaryDirectory() as directory,
            (args.out / f"search-{step}.txt").open("w") as report,
        ):
            for line in STEPS[step](args, Path(directory)):
                print(line, flush=True)
                print(line, file=report, flush=True)


if __name__ == "__main__":
    main(arguments())
