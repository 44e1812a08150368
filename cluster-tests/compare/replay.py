"""Sends the recorded cases to the server in MONGODB_URI, and compares its answers with MongoDB's."""

import argparse
import os
import sys
from dataclasses import replace
from pathlib import Path

from case import Case, Server, read_lines, text
from interleaving import Interleaving, Sessions

CASES = Path(__file__).parent / "cases"


def read_cases(path: Path) -> list[Case | Interleaving]:
    return [Interleaving.parse(parts) if "steps" in parts else Case(**parts) for parts in read_lines(path)]


def difference(server: Server, case: Case) -> str | None:
    got, expected = text(server.run(case)), text(case.expected)
    if got == expected:
        return None
    return f"{case.name}\n  got      {got[:600]} {server.message}\n  expected {expected[:600]}"


def replay(server: Server, sessions: Sessions, paths: list[Path]) -> bool:
    agreeing = total = 0
    for path in paths:
        for case in read_cases(path):
            total += 1
            if found := difference(server, case) if isinstance(case, Case) else sessions.check(case):
                print(f"{path.name}: {found}")
            else:
                agreeing += 1
    print(f"{agreeing} of {total} agree")
    return 0 < agreeing == total


def record(server: Server, sessions: Sessions, paths: list[Path]) -> None:
    for path in paths:
        cases = [
            replace(case, expected=server.run(case)) if isinstance(case, Case) else sessions.run(case)
            for case in read_cases(path)
        ]
        path.write_text("".join(case.line() for case in cases), encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, help="default: all in cases/")
    parser.add_argument("--record", action="store_true", help="the server is MongoDB: write its answers")
    arguments = parser.parse_args()
    if "MONGODB_URI" not in os.environ:
        parser.error(
            "set MONGODB_URI to a server whose databases `compare` and `compare_other` may be emptied"
        )
    uri, paths = os.environ["MONGODB_URI"], arguments.files or sorted(CASES.glob("*.jsonl"))
    server, sessions = Server(uri), Sessions(uri)
    if arguments.record:
        record(server, sessions, paths)
        return 0
    return 0 if replay(server, sessions, paths) else 1


if __name__ == "__main__":
    sys.exit(main())
