"""Moves a shop from MongoDB to Coffer and back, by dump and live. Without --mongod, from Coffer."""

import argparse
import shutil
import tempfile
from pathlib import Path

from moving import dumps, live, sets, shop, speed

# For which writers may have to stop.
MAX_PAUSE_SECONDS = 10


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=["dumps", "live", "speed"])
    parser.add_argument("--mongod", help="the program")
    parser.add_argument("--mongodump", default="mongodump", help="the program, with mongorestore beside it")
    parser.add_argument("--coffer", type=Path, default=Path("bin"), help="the directory of the programs")
    parser.add_argument("--orders", type=int, default=1_000_000)
    arguments = parser.parse_args()
    needed = (
        [arguments.mongod or "--mongod", arguments.mongodump]
        if arguments.parts != ["live"]
        else [arguments.mongod]
    )
    for program in filter(None, needed):
        if not shutil.which(program):
            parser.error(f"{program} is missing: see cluster-tests/compare/README.md")
    return arguments


def run(part: str, arguments: argparse.Namespace, directory: Path) -> None:
    programs, mongod, orders = arguments.coffer, arguments.mongod, arguments.orders
    tools = dumps.Tools(Path(shutil.which(arguments.mongodump) or "").parent)
    first = (
        sets.mongodb(mongod, programs, directory / "first")
        if mongod
        else sets.coffer(programs, directory / "first")
    )
    with first as source, sets.coffer(programs, directory / "second") as target:
        source.client.admin.command(
            "createUser", live.READER, pwd=sets.PASSWORD, roles=["backup", "readAnyDatabase"]
        )
        there, back = (
            live.Migration(programs, source, target),
            live.Migration(programs, target, source, is_back=True),
        )
        if part == "dumps":
            dumps.there_and_back(tools, source, target, directory)
        elif part == "speed":
            with sets.mongodb(mongod, programs, directory / "peer") as peer:
                speed.measure(tools, there, peer, orders)
        else:
            shop.fill(source, orders, sensors=6)
            live.check_refusals(there)
            pause = live.move(there, orders, "in")
            if mongod:
                assert max(pause, live.move(back, orders, "back")) < MAX_PAUSE_SECONDS
            else:
                live.check_endings(back)


def main() -> None:
    arguments = parse_arguments()
    for part in arguments.parts:
        directory = Path(tempfile.mkdtemp(prefix="coffer-migration-"))
        print(
            f"{part} with {arguments.mongod or 'Coffer'}; after a failure, the logs stay in {directory}",
            flush=True,
        )
        run(part, arguments, directory)
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
