"""Short forms of common stages."""

from case import Document


def match(conditions: Document) -> Document:
    return {"$match": conditions}


def group(key: object, **accumulators: Document) -> Document:
    return {"$group": {"_id": key, **accumulators}}


def sort(*paths: str) -> Document:
    """A path with a minus descends."""
    return {"$sort": {path.lstrip("-"): -1 if path.startswith("-") else 1 for path in paths}}


def show(*paths: str, **computed: object) -> Document:
    return {"$project": {**dict.fromkeys(paths, 1), **computed}}


def lookup(collection: str, local: str, foreign: str, name: str, *stages: Document, **let: str) -> Document:
    options: Document = {"from": collection, "localField": local, "foreignField": foreign, "as": name}
    if stages:
        options["pipeline"] = list(stages)
    if let:
        options["let"] = let
    return {"$lookup": options}


def join(
    collection: str, local: str, foreign: str, name: str, *stages: Document, **let: str
) -> list[Document]:
    """An inner join."""
    return [lookup(collection, local, foreign, name, *stages, **let), {"$unwind": f"${name}"}]
