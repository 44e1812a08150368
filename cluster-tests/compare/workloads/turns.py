"""Times requests on both servers in turns, and compares their answers."""

import math
import statistics
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

import bson
from bson.raw_bson import DEFAULT_RAW_BSON_OPTIONS, RawBSONDocument
from pymongo.client_session import ClientSession
from pymongo.database import Database

from case import Document

# Coffer's, then MongoDB's.
Sides = Sequence[Database[Document]]

# Short requests get more turns, so that one pause of the machine decides no ratio.
FEWEST_TURNS, MOST_TURNS, ALL_TURNS_SECONDS = 3, 9, 0.4
# A quicker request is repeated for so long in each turn.
TURN_SECONDS = 0.02
# A query that takes both servers so long together is timed by the run that gives its answers.
ONCE_SECONDS = 1
ONE_BATCH = 1_000_000


@dataclass(frozen=True)
class Query:
    name: str
    command: Document
    # Otherwise its rows can come in any order.
    is_ordered: bool = True


@dataclass(frozen=True)
class Timing:
    name: str
    coffer_ms: float
    mongodb_ms: float
    is_equal: bool
    command: Document | None = None

    @property
    def ratio(self) -> float:
        return self.coffer_ms / self.mongodb_ms

    def __str__(self) -> str:
        verdict = "" if self.is_equal else "  THE ANSWERS DIFFER"
        return f"{self.ratio:6.2f} {self.coffer_ms:9.2f} {self.mongodb_ms:9.2f}  {self.name}{verdict}"


def aggregate(collection: str, stages: list[Document]) -> Document:
    return {"aggregate": collection, "pipeline": stages, "cursor": {"batchSize": ONE_BATCH}}


def load(sides: Sides, name: str, documents: Iterable[Document], indexes: Iterable[str] = ()) -> None:
    """Fills the collection where it is missing. An index is given by its fields, with spaces between them."""
    empty = [side[name] for side in sides if name not in side.list_collection_names()]
    rest = iter(documents)
    while empty and (batch := list(islice(rest, 2000))):
        for collection in empty:
            collection.insert_many(batch)
    for fields in indexes:
        for collection in empty:
            collection.create_index(fields.split())


def in_turns(sides: Sides, turn: Callable[[Database[Document]], float]) -> tuple[float, float]:
    """The median milliseconds of each side. `turn` returns its seconds."""
    times: tuple[list[float], list[float]] = ([], [])
    began = time.perf_counter()
    for number in range(MOST_TURNS):
        if number >= FEWEST_TURNS and time.perf_counter() - began > ALL_TURNS_SECONDS:
            break
        for side in (number % 2, 1 - number % 2):
            times[side].append(turn(sides[side]))
    return statistics.median(times[0]) * 1e3, statistics.median(times[1]) * 1e3


def seconds_of(work: Callable[[], object], at_least: float = 0) -> float:
    began, count = time.perf_counter(), 0
    while count == 0 or time.perf_counter() - began < at_least:
        work()
        count += 1
    return (time.perf_counter() - began) / count


def measure(sides: Sides, query: Query) -> Timing:
    command = query.command | {"readConcern": {"level": "local"}}
    (ours, our_seconds), (theirs, their_seconds) = (_first_run(side, command) for side in sides)
    send = _send if len(ours) == len(theirs) == 1 else _all_batches
    is_equal = _same(_rows(ours, query.is_ordered), _rows(theirs, query.is_ordered))
    times = our_seconds * 1e3, their_seconds * 1e3
    if our_seconds + their_seconds < ONCE_SECONDS:
        times = in_turns(sides, lambda side: seconds_of(lambda: send(side, command), TURN_SECONDS))
    return Timing(query.name, *times, is_equal, query.command)


def _first_run(side: Database[Document], command: Document) -> tuple[list[RawBSONDocument], float]:
    began = time.perf_counter()
    return _all_batches(side, command), time.perf_counter() - began


def _send(
    side: Database[Document], command: Document, session: ClientSession | None = None
) -> RawBSONDocument:
    """Decoding the reply would take the client longer than many a query takes the server."""
    return side.command(command, codec_options=DEFAULT_RAW_BSON_OPTIONS, session=session)


def _all_batches(side: Database[Document], command: Document) -> list[RawBSONDocument]:
    with side.client.start_session(causal_consistency=False) as session:
        replies = [_send(side, command, session)]
        while (cursor := replies[-1].get("cursor")) and cursor["id"]:
            more = {"getMore": cursor["id"], "collection": cursor["ns"].partition(".")[2]}
            replies.append(_send(side, more, session))
    return replies


def _rows(batches: list[RawBSONDocument], is_ordered: bool) -> list[Any]:
    first, *later = (bson.decode(batch.raw) for batch in batches)
    if "cursor" not in first:
        return sorted(first.get("values", [first.get("n")]), key=repr)
    rows = [*first["cursor"]["firstBatch"], *(row for reply in later for row in reply["cursor"]["nextBatch"])]
    return rows if is_ordered else sorted(rows, key=lambda row: repr(row["_id"]))


def _same(ours: object, theirs: object) -> bool:
    """Sums of doubles depend on the order of their terms, which depends on the plan."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(_same(ours[name], theirs[name]) for name in ours)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(_same, ours, theirs))
    if isinstance(ours, float) and isinstance(theirs, float):
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-9)
    return ours == theirs
