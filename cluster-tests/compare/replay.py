"""Sends the recorded cases to the server in MONGODB_URI, and compares its answers with MongoDB's."""

import argparse
import os
import sys
from dataclasses import replace
from pathlib import Path

from case import Server, read_cases, text

CASES = Path(__file__).parent / "cases"


def replay(server: Server, paths: list[Path]) -> bool:
    agreeing = total = 0
    for path in paths:
        for case in read_cases(path):
            got, expected = text(server.run(case)), text(case.expected)
            total += 1
            if got == expected:
                agreeing += 1
            else:
                print(f"{path.name}: {case.name}")
                print(f"  got      {got[:600]} {server.message}\n  expected {expected[:600]}")
    print(f"{agreeing} of {total} agree")
    return 0 < agreeing == total


def record(server: Server, paths: list[Path]) -> None:
    for path in paths:
        lines = [replace(case, expected=server.run(case)).line() for case in read_cases(path)]
        path.write_text("".join(lines), encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, help="default: all in cases/")
    parser.add_argument("--record", action="store_true", help="the server is MongoDB: write its answers")
    arguments = parser.parse_args()
    if "MONGODB_URI" not in os.environ:
        parser.error("set MONGODB_URI to a server whose database `compare` may be emptied")
    server, paths = Server(os.environ["MONGODB_URI"]), arguments.files or sorted(CASES.glob("*.jsonl"))
    if arguments.record:
        record(server, paths)
        return 0
    return 0 if replay(server, paths) else 1


if __name__ == "__main__":
    sys.exit(main())
