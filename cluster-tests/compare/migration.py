"""Moves a shop from MongoDB to Coffer and back, by dump and live. Without --mongod, from Coffer."""

import argparse
import shutil
import tempfile
import time
import traceback
from functools import partial
from pathlib import Path

from moving import connector, dumps, endings, generated, live, pauses, sets, shop, speed, split

# For which writers may have to stop.
MAX_PAUSE_SECONDS = 10


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "parts", nargs="+", choices=["connector", "dumps", "generated", "live", "schedules", "speed", "split"]
    )
    parser.add_argument("--mongod", help="the program")
    parser.add_argument("--mongodump", default="mongodump", help="the program, with mongorestore beside it")
    parser.add_argument("--coffer", type=Path, default=Path("bin"), help="the directory of the programs")
    parser.add_argument("--tap", type=Path, default=Path("tap-mongodb"), help="the connector")
    parser.add_argument("--collections", type=int, default=2000, help="generated ones")
    parser.add_argument("--orders", type=int, default=1_000_000)
    parser.add_argument("--tenants", type=int, default=200, help="of a split")
    parser.add_argument(
        "--pauses", type=int, default=200, help="of `run` at random moments, in each direction"
    )
    parser.add_argument("--seed", type=int, default=1, help="for these moments, and for the collections")
    parser.add_argument("--only", nargs="+", default=[], metavar="SCHEDULE")
    arguments = parser.parse_args()
    needed = (
        [arguments.mongod or "--mongod", arguments.mongodump]
        if {"dumps", "speed"} & set(arguments.parts)
        else [arguments.mongod]
    )
    for program in filter(None, needed):
        if not shutil.which(program):
            parser.error(f"{program} is missing: see cluster-tests/compare/README.md")
    return arguments


def try_schedules(migration: live.Migration, arguments: argparse.Namespace) -> list[str]:
    """Returns those that have failed."""
    own = endings.ALWAYS + ([] if migration.source.is_coffer else endings.FROM_MONGODB)
    own += [pauses.running_write] if migration.target.is_coffer else []
    schedules = pauses.HELD_WRITES | {schedule.__name__: schedule for schedule in own}
    schedules["random_pauses"] = partial(pauses.at_random, arguments.pauses, arguments.seed)
    way = " to ".join(
        "Coffer" if side.is_coffer else "MongoDB" for side in (migration.source, migration.target)
    )
    failed = []
    for name, schedule in schedules.items():
        if arguments.only and name not in arguments.only:
            continue
        begun = time.monotonic()
        migration.reset()
        try:
            schedule(migration)
            print(f"{way}, {name}: passed in {time.monotonic() - begun:.0f} s", flush=True)
        except AssertionError:
            print(f"{way}, {name}: FAILED\n{traceback.format_exc()}", flush=True)
            failed.append(f"{way}, {name}")
        finally:
            migration.kill()
    return failed


def run(part: str, arguments: argparse.Namespace, directory: Path) -> None:
    programs, mongod, orders = arguments.coffer, arguments.mongod, arguments.orders
    tools = dumps.Tools(Path(shutil.which(arguments.mongodump) or "").parent)
    if part == "connector":
        with sets.coffer(programs, directory / "source") as source:
            connector.follow(arguments.tap, source, directory)
        return
    # These have no election.
    size = 1 if part in {"schedules", "generated"} else 3
    first = (
        sets.mongodb(mongod, programs, directory / "first", size)
        if mongod
        else sets.coffer(programs, directory / "first", size)
    )
    with first as source, sets.coffer(programs, directory / "second", size) as target:
        live.create_reader(source)
        there = live.Migration(programs, source, target)
        back = there.reversed()
        if part == "dumps":
            dumps.there_and_back(tools, source, target, directory)
            dumps.export_tenant(tools, programs, source, target, directory)
        elif part == "generated":
            generated.there_and_back(there, arguments.collections, arguments.seed)
        elif part == "schedules":
            failed = [
                name for way in [there, back][: 2 if mongod else 1] for name in try_schedules(way, arguments)
            ]
            assert not failed, failed
        elif part == "split":
            split.all_tenants(programs, there, arguments.tenants, orders // 5, arguments.seed)
            there.reset()
            split.one_tenant_first(there, arguments.seed)
            there.reset()
            # Within one replica set.
            split.one_tenant_first(live.Migration(programs, source, source), arguments.seed)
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
