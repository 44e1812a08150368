"""Sends the same generated writes to MongoDB and Coffer, compares their events, and shrinks differences."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from case import Document, text
from events import describes_its_update, has_images, in_defined_order
from generate.histories import ORDERS_SESSION, Histories, History
from interleaving import Divergence, Interleaving, Sessions


class StreamComparison:
    def __init__(self, mongodb: Sessions, coffer: Sessions, found: Path) -> None:
        self.mongodb, self.coffer, self.found = mongodb, coffer, found
        self.sent = self.different = self.cut_short = self.applied = 0
        self.types: Counter[str] = Counter()

    def run(self, name: str) -> None:
        history = Histories(name).history()
        expected, got = self._answers(history)
        self.sent += 1
        self.types.update(event["operationType"] for _, event in _events(expected))
        self.applied += sum(has_images(event) for _, event in _events(got))
        if divergence := self._divergence(expected, got):
            smallest = self._shrink(history, divergence)
            self.different += 1
            print(smallest, flush=True)
            with self.found.open("a", encoding="utf-8") as file:
                file.write(smallest.expected.line())
        else:
            self.cut_short += expected.answers() != got.answers()

    def _answers(self, history: History) -> tuple[Interleaving, Interleaving]:
        expected, got = (server.run(history.interleaving()) for server in (self.mongodb, self.coffer))
        for step in (*expected.steps, *got.steps):
            if "stream" in step.expected:
                step.expected["documents"] = in_defined_order(step.expected["documents"])
        return expected, got

    def _divergence(self, expected: Interleaving, got: Interleaving) -> Divergence | None:
        divergence = self.coffer.divergence(expected, got)
        if divergence and not _is_of_orders(divergence):
            return divergence
        for position, event in _events(got):
            if has_images(event) and not describes_its_update(event):
                return Divergence(expected, position, text(event), "doesn't lead from one image to the other")
        return None

    def _shrink(self, history: History, smallest: Divergence) -> Divergence:
        shrunk = True
        while shrunk:
            shrunk, position = False, 0
            while position < len(candidates := list(_smaller(history))):
                if divergence := self._divergence(*self._answers(candidates[position])):
                    history, smallest, shrunk = candidates[position], divergence, True
                else:
                    position += 1
        return smallest

    def __str__(self) -> str:
        types = ", ".join(f"{count} {kind}" for kind, count in self.types.most_common())
        return (
            f"{self.sent} histories of writes, for which MongoDB sent these events: {types}\n"
            f"{self.applied:6} descriptions of updates applied\n"
            f"{self.cut_short:6} compared only up to a write with a different result\n"
            f"{self.different:6} differ" + (f": see {self.found}" if self.different else "")
        )


def _events(case: Interleaving) -> Iterator[tuple[int, Document]]:
    """Those of the stream that has no pipeline, with the positions of their steps."""
    for position, step in enumerate(case.steps):
        if step.session == "S":
            yield from ((position, event) for event in step.expected.get("documents", []))


def _is_of_orders(divergence: Divergence) -> bool:
    """Such a difference is for the comparison of commands, which knows the documented ones."""
    steps = divergence.expected.steps
    return divergence.position < len(steps) and steps[divergence.position].session == ORDERS_SESSION


def _smaller(history: History) -> Iterator[History]:
    """The largest steps come first."""
    writes, streams, orders = history.writes, history.streams, history.orders
    size = len(writes)
    while size:
        for start in range(0, len(writes), size):
            yield replace(history, writes=writes[:start] + writes[start + size :])
        size //= 2
    for position in range(len(streams)):
        yield replace(history, streams=streams[:position] + streams[position + 1 :])
    for position, order in enumerate(orders):
        before, after = orders[:position], orders[position + 1 :]
        yield replace(history, orders=before + after)
        for name in list(order)[1:]:
            smaller = {other: value for other, value in order.items() if other != name}
            yield replace(history, orders=[*before, smaller, *after])
