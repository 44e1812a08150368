"""What of a change event is the same on any two servers, and whether it agrees with itself."""

import json
from copy import deepcopy
from itertools import groupby
from typing import Any

from bson import UUID_SUBTYPE, Binary, DatetimeMS, Int64, Timestamp

from case import Document, text

# These hold the user's values, whose dates and UUIDs must be equal.
_CONTENTS = ("fullDocument", "fullDocumentBeforeChange", "documentKey", "updateDescription")


def comparable(event: Document, first_number: int) -> Document:
    """With the names of their types in place of tokens, times and ids."""
    event = {name: value if name in _CONTENTS else _masked(value) for name, value in event.items()}
    if isinstance(event.get("txnNumber"), Int64):
        event["txnNumber"] = Int64(event["txnNumber"] - first_number)
    return event


def _masked(value: object) -> object:
    match value:
        case {"_data": str()}:
            return "token"
        case {"v": version, "key": key, "name": name, **options}:
            # MongoDB orders the options of an index differently in each event.
            return {"v": version, "key": key, "name": name, **options}
        case dict():
            return {name: _masked(inner) for name, inner in value.items()}
        case list():
            return [_masked(inner) for inner in value]
        case Timestamp():
            return "timestamp"
        case DatetimeMS():
            return "date"
        case bytes():
            return "uuid" if isinstance(value, Binary) and value.subtype == UUID_SUBTYPE else "binary"
    return value


def in_defined_order(events: list[Document]) -> list[Document]:
    """Without the orders of one write's deletions, of a new image's fields, and of removed fields."""
    ordered: list[Document] = []
    for is_deletion, run in groupby(events, lambda event: event.get("operationType") == "delete"):
        shown = [_with_sorted_removals(_with_sorted_image(event)) for event in run]
        ordered += sorted(shown, key=text) if is_deletion else shown
    return ordered


def _with_sorted_image(event: Document) -> Document:
    if event.get("operationType") not in ("update", "replace") or not event.get("fullDocument"):
        return event
    return event | {"fullDocument": dict(sorted(event["fullDocument"].items()))}


def _with_sorted_removals(event: Document) -> Document:
    changes = event.get("updateDescription", {})
    if "removedFields" not in changes:
        return event
    return event | {"updateDescription": changes | {"removedFields": sorted(changes["removedFields"])}}


def has_images(event: Document) -> bool:
    return all(event.get(name) for name in ("updateDescription", "fullDocumentBeforeChange", "fullDocument"))


def describes_its_update(event: Document) -> bool:
    """Whether `updateDescription` leads from one image to the other. It can't tell the order of fields."""
    try:
        result = _applied(event["fullDocumentBeforeChange"], event["updateDescription"])
    except (LookupError, TypeError, ValueError):
        return False
    return _by_name(result) == _by_name(event["fullDocument"])


def _by_name(document: Document) -> str:
    return json.dumps(json.loads(text(document)), sort_keys=True)


def _applied(old: Document, description: Document) -> Document:
    document = deepcopy(old)

    def place(path: str) -> tuple[Any, Any]:
        *parents, last = description.get("disambiguatedPaths", {}).get(path) or path.split(".")
        parent: Any = document
        for name in parents:
            parent = parent[int(name) if isinstance(parent, list) else name]
        return parent, int(last) if isinstance(parent, list) else last

    for truncated in description["truncatedArrays"]:
        parent, key = place(truncated["field"])
        del parent[key][truncated["newSize"] :]
    for path in description["removedFields"]:
        parent, key = place(path)
        del parent[key]
    for path, value in description["updatedFields"].items():
        parent, key = place(path)
        if isinstance(parent, list):
            parent.extend([None] * (key + 1 - len(parent)))
        parent[key] = value
    return document
