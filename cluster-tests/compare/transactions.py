"""Sends the same generated interleavings to MongoDB and to Coffer, and shrinks each difference."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from case import text
from generate.transactions import Transactions, may_block
from interleaving import ENDS, Divergence, Interleaving, Sessions, Step


class TransactionComparison:
    def __init__(self, mongodb: Sessions, coffer: Sessions, found: Path) -> None:
        self.mongodb, self.coffer, self.found = mongodb, coffer, found
        self.sent = self.different = self.documented = 0
        self.codes: Counter[int] = Counter()

    def run(self, name: str) -> None:
        expected = self.mongodb.run(Transactions(name).interleaving())
        self.sent += 1
        for step in expected.steps:
            self.codes.update(code for _, code in step.expected.get("writeErrors", []))
            self.codes[step.expected.get("code", 0)] += 1
        if divergence := self.coffer.check(expected):
            smallest = self._shrink(divergence)
            if _is_moved_key(smallest):
                self.documented += 1
                return
            self.different += 1
            print(smallest, flush=True)
            with self.found.open("a", encoding="utf-8") as file:
                file.write(smallest.expected.line())

    def _shrink(self, smallest: Divergence) -> Divergence:
        shrunk = True
        while shrunk:
            shrunk, position = False, 0
            while position < len(candidates := list(_smaller(smallest))):
                if divergence := self.coffer.check(self.mongodb.run(candidates[position])):
                    smallest, shrunk = divergence, True
                else:
                    position += 1
        return smallest

    def __str__(self) -> str:
        errors = ", ".join(f"{count} times {code}" for code, count in self.codes.most_common() if code)
        return (
            f"{self.sent} interleavings of transactions, in which MongoDB answered {errors or 'no error'}\n"
            f"{self.documented:6} documented: a unique key that has moved to another document\n"
            f"{self.different:6} differ" + (f": see {self.found}" if self.different else "")
        )


def _is_moved_key(divergence: Divergence) -> bool:
    """Whether Coffer finds a duplicate in the snapshot, where another session has written that key again."""
    case, duplicate = divergence.expected, re.search(r"dup key: \{ key: (\d+) \}", divergence.message)
    if not duplicate or (refused := case.steps[divergence.position]).expected.get("code") != 112:
        return False
    earlier = [
        step for step in [*case.setup, *case.steps[: divergence.position]] if step.verb != "createIndexes"
    ]
    writers = [step for step in earlier if re.search(rf'"key": {duplicate[1]}\b', text(step.command))]
    return any(step.session != refused.session for step in writers[1:])


def _smaller(divergence: Divergence) -> Iterator[Interleaving]:
    """The largest steps come first."""
    case = divergence.expected
    steps = case.steps
    sessions = sorted({step.session for step in steps})
    candidates = [
        steps[: divergence.position + 1],
        *([step for step in steps if step.session != session] for session in sessions),
        *(_without(steps, position) for position in range(len(steps))),
    ]
    for candidate in candidates:
        if len(candidate) < len(steps) and not may_block(candidate):
            yield replace(case, steps=candidate)
    for position in range(len(case.setup)):
        # Otherwise transactions would create the collection, which is another subject.
        if case.setup[position].verb == "createIndexes":
            yield replace(case, setup=case.setup[:position] + case.setup[position + 1 :])


def _without(steps: list[Step], position: int) -> list[Step]:
    """If the step starts a transaction, its next statement does so instead."""
    removed, later = steps[position], steps[position + 1 :]
    if removed.mode == "start":
        own = [step for step in later if (step.session, step.number) == (removed.session, removed.number)]
        if own and own[0].verb not in ENDS:
            later = [replace(step, mode="start") if step is own[0] else step for step in later]
        else:
            later = [step for step in later if step not in own]
    return steps[:position] + later
