"""Replaces each argument of the examples by a value of every type, and by the edge values of each."""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from math import inf, nan

from bson import Binary, Code, DatetimeMS, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp

from case import Document, text
from wrong import commands, language
from wrong.language import uses

VALUES: list[object] = [
    *(None, False, True, 0, 1, -1, 2**31 - 1, -(2**31), Int64(2), Int64(2**63 - 1), Int64(-(2**63))),
    *(2.0, 1.5, 1e300, nan, -inf, Decimal128("2"), Decimal128("1.5"), Decimal128("NaN")),
    *("", "compare_other", "$x", "a\0b", {}, {"x": 1}, [], [1], ["x"], Binary(b"x"), ObjectId(bytes(12))),
    *(DatetimeMS(0), Timestamp(1, 1), Regex("x"), Code("x"), MinKey(), MaxKey()),
]

LEFT_OUT = [
    # PyMongo sends these only as documents, and can't read the result of the last.
    r"^write \w+: (documents|updates|deletes|ops)(\.\d)? = (?!missing)",
    r'subtype = (2\.0|.*"2"})$',
    # They end a debug build of MongoDB.
    r"^expression .percentile: .*p\.0 = .*NaN",
    r"freeSpaceTargetMB = (1e\+300|.*807)",
]


@dataclass(frozen=True)
class Family:
    """Examples that have the same place in a command."""

    name: str
    examples: Iterable[Document]
    command: Callable[[Document], Document] = dict
    setup: tuple[Document, ...] = tuple(commands.INDEXED)
    # What takes back a success; `None` sets everything up again.
    undo: tuple[Document, ...] | None = ()

    def variants(self) -> Iterator[tuple[str, str, Document]]:
        """Each command, after its argument and that one's value."""
        for example in self.examples:
            for path, value, changed in _changed(example, is_command=self.command is dict):
                assert isinstance(changed, dict)
                argument = f"{self.name} {next(iter(example))}: {path[1:]}"
                if not re.search("|".join(LEFT_OUT), f"{argument} = {value}"):
                    yield argument, value, self.command(changed)


def _changed(valid: object, *, is_command: bool = False) -> Iterator[tuple[str, str, object]]:
    if isinstance(valid, dict):
        for place, (name, inner) in enumerate(valid.items()):
            if name == "$db":
                continue
            yield from ((f".{name}{path}", value, valid | {name: new}) for path, value, new in _all(inner))
            if place or not is_command:
                yield f".{name}", "missing", {other: kept for other, kept in valid.items() if other != name}
        yield ".unknown", "1", valid | {"unknown": 1}
    elif isinstance(valid, list):
        for place, inner in enumerate(valid):
            for path, value, new in _all(inner):
                yield f".{place}{path}", value, [*valid[:place], new, *valid[place + 1 :]]


def _all(valid: object) -> Iterator[tuple[str, str, object]]:
    yield from (("", text(value), value) for value in VALUES)
    yield from _changed(valid)


def _stage(stage: Document) -> Document:
    return {"aggregate": "c", "pipeline": [stage], "cursor": {}}


def _window(function: Document) -> Document:
    return _stage({"$setWindowFields": {"sortBy": {"at": 1}, "output": {"value": function}}})


def families() -> list[Family]:
    plain, accounts = tuple(commands.PLAIN), tuple(commands.ACCOUNTS)
    refill = ({"delete": "c", "deletes": [{"q": {}, "limit": 0}]}, *plain)
    stages = [*uses(language.STAGES)]
    writing = [stage for stage in stages if {"$merge", "$out"} & set(stage)]
    return [
        Family("expression", uses(language.EXPRESSIONS), lambda use: _stage({"$replaceWith": {"a": use}})),
        Family(
            "accumulator", uses(language.ACCUMULATORS), lambda use: _stage({"$group": {"_id": 0, "a": use}})
        ),
        Family("window", uses(language.WINDOW_FUNCTIONS), _window),
        Family("condition", uses(language.CONDITIONS), lambda use: {"find": "c", "filter": {"place": use}}),
        Family("filter", language.FILTERS, lambda use: {"find": "c", "filter": use}),
        Family("projection", language.PROJECTIONS, lambda use: {"find": "c", "projection": use}),
        Family("stage", [stage for stage in stages if stage not in writing], _stage),
        Family("output", writing, _stage, plain, ({"dropDatabase": 1, "$db": "compare_other"},)),
        Family(
            "source", uses(language.ADMIN_STAGES), lambda use: _stage(use) | {"aggregate": 1, "$db": "admin"}
        ),
        Family(
            "update",
            uses(language.UPDATES),
            lambda use: {"update": "c", "updates": [{"q": {}, "u": use}]},
            plain,
            refill,
        ),
        Family("read", commands.READS),
        Family("write", commands.WRITES, dict, plain, refill),
        Family("collection", commands.NEW_COLLECTIONS, dict, (), None),
        Family("index", commands.INDEXES, lambda use: {"createIndexes": "c", "indexes": [use]}, (), None),
        Family("change", commands.CHANGES, dict, (commands.CHANGES[0], *plain), None),
        Family("account", commands.ACCOUNT_CHANGES, dict, accounts, accounts),
    ]
