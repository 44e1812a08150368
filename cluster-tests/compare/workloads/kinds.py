"""One example of each kind of work that an engine is easily slow at."""

from collections.abc import Iterator
from datetime import timedelta
from itertools import count

import bson
from bson.raw_bson import RawBSONDocument
from pymongo.database import Database

from case import Document
from workloads.shapes import START, WORDS, load_shapes
from workloads.stages import group, lookup, match, show, sort
from workloads.turns import ONE_BATCH, Query, Sides, Timing, aggregate, in_turns, measure, seconds_of

MAJORITY = {"w": "majority", "j": True}


def run(sides: Sides, scale: float, _seed: int) -> Iterator[Timing]:
    load_shapes(sides, scale)
    for query in [*queries(), *rarer_queries()]:
        yield measure(sides, query)
    times = in_turns(sides, lambda side: seconds_of(lambda: side.narrow.find_one(7), 0.3))
    yield Timing(
        "find by _id, default read concern",
        *times,
        sides[0].narrow.find_one(7) == sides[1].narrow.find_one(7),
    )
    yield _build(sides, "build an index", {"key": {"amount": 1}})
    partial = {"unique": True, "partialFilterExpression": {"rank": {"$lt": 500}}}
    yield _build(sides, "build a unique, partial index", {"key": {"text": 1, "at": 1}, **partial})
    yield _readings(sides)
    yield _update(sides, "update a number in large documents", "large", {"$inc": {"score": 1}})
    yield _update(sides, "an update that changes no wide document", "wide", {"$max": {"rank": 0}})


def queries() -> list[Query]:
    page: list[Document] = [sort("-at"), {"$limit": 20}]
    total = group(None, total={"$sum": "$value"})
    values = {"$map": {"input": {"$objectToArray": "$traits"}, "in": "$$this.v"}}
    added = {"$reduce": {"input": values, "initialValue": 0, "in": {"$add": ["$$value", "$$this"]}}}
    moving = {"value": {"$avg": "$amount", "window": {"documents": [-3, 0]}}}
    downwards = {"startWith": "$_id", "connectFromField": "_id", "connectToField": "boss"}
    own = {"let": {"key": "$_id"}, "pipeline": [match({"$expr": {"$eq": ["$owner", "$$key"]}})]}
    pipelines: dict[str, tuple[str, list[Document]]] = {
        "join, then a page by a local field": (
            "narrow",
            [lookup("owners", "owner", "_id", "o"), sort("amount", "_id"), {"$limit": 20}],
        ),
        "whole documents through a group": (
            "nested",
            [
                sort("amount", "_id"),
                group("$owner", all={"$push": "$$ROOT"}),
                show(value={"$first": "$all.rank"}),
                total,
            ],
        ),
        "expressions over objects and arrays": ("nested", [show(value=added), total]),
        "window": (
            "narrow",
            [{"$setWindowFields": {"partitionBy": "$kind", "sortBy": {"at": 1}, "output": moving}}, total],
        ),
        "$bucketAuto": ("narrow", [{"$bucketAuto": {"groupBy": "$amount", "buckets": 10}}]),
        "$facet": (
            "nested",
            [{"$facet": {"page": page, "kinds": [group("$kind", n={"$sum": 1}), sort("_id")]}}],
        ),
        "$sample": ("narrow", [{"$sample": {"size": 100}}, {"$count": "rows"}]),
        "$graphLookup downwards": (
            "owners",
            [
                match({"_id": 0}),
                {"$graphLookup": {"from": "owners", **downwards, "as": "all"}},
                show(n={"$size": "$all"}),
            ],
        ),
        "page of a view": ("nested_view", page),
        "page behind $addFields": ("nested", [{"$addFields": {"value": added}}, *page]),
        "page behind $unionWith": ("narrow", [{"$unionWith": "nested"}, *page]),
        "page of an $in of 50": ("narrow", [match({"owner": {"$in": list(range(0, 500, 10))}}), *page]),
        "scan with $expr": ("nested", [match({"$expr": {"$gt": ["$amount", "$rank"]}}), {"$count": "rows"}]),
        "$lookup with let": (
            "owners",
            [{"$lookup": {"from": "nested", **own, "as": "o"}}, show(value={"$sum": "$o.amount"}), total],
        ),
    }
    sliced = {"find": "large", "projection": {"score": 1, "samples": {"$slice": 5}}, "batchSize": ONE_BATCH}
    return [
        *(Query(name, aggregate(*pipeline)) for name, pipeline in pipelines.items()),
        Query("a few fields of large documents", sliced),
        Query("distinct of an array", {"distinct": "nested", "key": "tags", "query": {"rank": {"$lt": 500}}}),
    ]


def rarer_queries() -> list[Query]:
    """What the generator doesn't write."""
    counted: Document = {"$count": "rows"}
    decision = {"$cond": [{"$gt": ["$amount", "$rank"]}, "$$PRUNE", "$$KEEP"]}
    best = group("$kind", best={"$max": {"at": "$at", "row": "$$ROOT"}})
    dear: list[Document] = [{"$unwind": "$lines"}, match({"lines.price": {"$gt": 995}}), sort("-at", "lines")]
    paged = {"$facet": {"all": [counted], "page": [{"$limit": 3}]}}
    pairs = [{"owner": number, "kind": WORDS[number % len(WORDS)]} for number in range(200)]
    schema = {"required": ["at"], "properties": {"rank": {"maximum": 500}}}
    matched = {"filter": {"lines.sku": WORDS[0]}, "projection": {"lines.$": 1}, "batchSize": ONE_BATCH}
    commands: dict[str, Document] = {
        "$redact": aggregate("wide", [{"$redact": decision}, counted]),
        "$max of documents": aggregate("nested", [best, sort("_id")]),
        "page of unwound large documents": aggregate("large", [*dear, {"$limit": 5}]),
        "page and count of large documents": aggregate("large", [sort("amount", "_id"), paged]),
        "count by an $in of an array": {"count": "narrow", "query": {"tags": {"$in": WORDS[:6]}}},
        "$or of 200 pairs": {"count": "narrow", "query": {"$or": pairs}},
        "$jsonSchema": {"count": "wide", "query": {"$jsonSchema": schema}},
        "the matched element of large documents": {"find": "large", **matched},
    }
    return [Query(name, command) for name, command in commands.items()]


def _update(sides: Sides, name: str, shape: str, update: Document) -> Timing:
    """In a copy of the collection, which later queries don't see."""
    statement = {"q": {"rank": {"$lt": 200}}, "u": update, "multi": True}
    command = {"update": "copy", "updates": [statement], "writeConcern": MAJORITY}
    for side in sides:
        side[shape].aggregate([{"$out": "copy"}])
    times = in_turns(sides, lambda side: seconds_of(lambda: side.command(command)))
    ours, theirs = (list(side["copy"].find(sort=[("_id", 1)], limit=100)) for side in sides)
    for side in sides:
        side.drop_collection("copy")
    return Timing(name, *times, ours == theirs)


def _build(sides: Sides, name: str, index: Document) -> Timing:
    command = {"createIndexes": "narrow", "indexes": [index | {"name": "new"}], "writeConcern": MAJORITY}
    entries = set()

    def turn(side: Database[Document]) -> float:
        seconds = seconds_of(lambda: side.command(command))
        entries.add(side.narrow.count_documents(index.get("partialFilterExpression", {}), hint="new"))
        side.narrow.drop_index("new")
        return seconds

    return Timing(name, *in_turns(sides, turn), len(entries) == 1)


def _readings(sides: Sides) -> Timing:
    numbers = {id(side): count() for side in sides}

    def turn(side: Database[Document]) -> float:
        keys = (next(numbers[id(side)]) for _ in range(10_000))
        readings = ({"at": START + timedelta(seconds=n // 50), "of": n % 50, "value": n % 97} for n in keys)
        encoded = [RawBSONDocument(bson.encode(reading)) for reading in readings]
        return seconds_of(
            lambda: side.command("insert", "readings", documents=encoded, writeConcern=MAJORITY)
        )

    for side in sides:
        side.drop_collection("readings")
        side.create_collection("readings", timeseries={"timeField": "at", "metaField": "of"})
    times = in_turns(sides, turn)
    ours, theirs = (list(side.readings.aggregate([group(None, all={"$sum": "$value"})])) for side in sides)
    return Timing("insert 10,000 into a time series", *times, ours == theirs)
