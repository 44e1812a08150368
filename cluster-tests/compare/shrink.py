"""Makes a case as small as it can be while it shows the same difference."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from case import Case, Document

# A large case that doesn't shrink must not hold up a run.
MAX_TRIES = 400


def shrink(case: Case, still_differs: Callable[[Case], bool]) -> Case:
    """Tries each simplification in turn, and starts over until none is left."""
    tries, shrunk = 0, True
    while shrunk:
        shrunk, position = False, 0
        while tries < MAX_TRIES and position < len(candidates := list(_smaller_cases(case))):
            tries += 1
            if still_differs(candidates[position]):
                case, shrunk = candidates[position], True
            else:
                position += 1
    return case


def _smaller_cases(case: Case) -> Iterator[Case]:
    """The largest steps come first."""

    def with_setup(position: int, *commands: Document) -> Case:
        return replace(case, setup=[*case.setup[:position], *commands, *case.setup[position + 1 :]])

    inserts = [(position, step) for position, step in enumerate(case.setup) if "documents" in step]
    for position in range(len(case.setup)):
        yield with_setup(position)
    for position, insert in inserts:
        documents = insert["documents"]
        size = len(documents) // 2
        while size:
            for start in range(0, len(documents), size):
                yield with_setup(
                    position, {**insert, "documents": documents[:start] + documents[start + size :]}
                )
            size //= 2
    for command in _smaller(case.command):
        if isinstance(command, dict) and next(iter(command), None) == case.verb:
            yield replace(case, command=command)
    for position, insert in inserts:
        for documents in _smaller(insert["documents"]):
            if documents and all(isinstance(document, dict) and "_id" in document for document in documents):
                yield with_setup(position, {**insert, "documents": documents})


def _smaller(value: object) -> Iterator[Any]:
    """`value` without one of its parts, or with an operator replaced by one of its arguments."""
    if isinstance(value, list):
        for position, element in enumerate(value):
            if not _orders(element):
                yield value[:position] + value[position + 1 :]
        for position, element in enumerate(value):
            if not _orders(element):
                for smaller in _smaller(element):
                    yield [*value[:position], smaller, *value[position + 1 :]]
    elif isinstance(value, dict):
        # Without these, the order of results would be open, or they would not be there.
        loose = [name for name in value if name not in ("_id", "sort", "sortBy", "cursor")]
        for name in loose:
            yield {other: inner for other, inner in value.items() if other != name}
        if len(value) == 1 and loose and loose[0].startswith("$") and loose[0] != "$sortArray":
            inner = value[loose[0]]
            yield from inner if isinstance(inner, list) else inner.values() if isinstance(inner, dict) else []
        for name in value:
            for smaller in _smaller(value[name]):
                yield {**value, name: smaller}


def _orders(stage: object) -> bool:
    return stage == {"$sort": {"_id": 1}}
