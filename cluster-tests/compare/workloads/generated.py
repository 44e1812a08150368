"""Finds and pipelines that are put together from a seed, so that nobody has tuned for them.

Each has one right answer: what depends on an order sorts by `_id` too, or by the unique `at`.
"""

from collections.abc import Callable, Iterator
from datetime import timedelta
from random import Random

from case import Document
from workloads.shapes import OWNERS, SHAPES, START, WORDS, load_shapes
from workloads.stages import group, join, lookup, match, show, sort
from workloads.turns import ONE_BATCH, Query, Sides, Timing, aggregate, measure

QUERIES = 100

Stages = list[Document]


def run(sides: Sides, scale: float, seed: int) -> Iterator[Timing]:
    load_shapes(sides, scale)
    for number in range(QUERIES):
        yield measure(sides, Builder(f"{seed}.{number}").query())


class Builder:
    """Makes one query. Later parts prefer the fields that earlier ones have computed."""

    def __init__(self, name: str) -> None:
        self._random = Random(name)
        self._shape = self._random.choice(SHAPES)
        self._words = [name, self._shape.name]
        self._numbers, self._labels = list(self._shape.numbers), list(self._shape.labels)
        self._collection = self._shape.name
        if self._random.random() < 0.15:
            self._collection += "_view"
            self._words.append("view")
            self._numbers.append("gross")

    def query(self) -> Query:
        make = self._random.choices([self._find, self._distinct, self._count, self._pipeline], [4, 1, 1, 14])[
            0
        ]
        command = make()
        return Query(" ".join(self._words), command, "find" not in command or "sort" in command)

    def _pick(self, *choices: Document) -> Document:
        return self._random.choice(choices)

    def _number(self) -> str:
        return self._random.choice(self._numbers)

    def _label(self) -> str:
        return self._random.choice(self._labels)

    def _new_number(self) -> str:
        name = f"value{len(self._numbers)}"
        self._numbers += [name] * 3
        return name

    def _expression(self) -> Document:
        """Gives a number."""
        shape, bound = self._shape, self._random.randrange(1000)
        a, b, word = f"${self._number()}", f"${self._number()}", self._random.choice(WORDS)
        choices: Stages = [
            {"$add": [{"$multiply": [a, 0.5]}, {"$divide": [b, 4]}]},
            {"$abs": {"$subtract": [a, b]}},
            {"$cond": [{"$eq": [f"${self._label()}", word]}, a, {"$mod": [{"$toInt": b}, 7]}]},
            {"$switch": {"branches": [{"case": {"$lt": [a, bound]}, "then": b}], "default": {"$round": a}}},
            {"$strLenCP": {"$concat": [{"$toUpper": "$text"}, "-", {"$toString": "$rank"}]}},
            {"$indexOfArray": [{"$split": ["$text", " "]}, word]},
            {"$dateDiff": {"startDate": START, "endDate": "$at", "unit": "day"}},
            {"$size": {"$setIntersection": ["$tags", self._random.sample(WORDS, 5)]}},
            {
                "$cond": [
                    {"$regexMatch": {"input": "$text", "regex": f"{word}$"}},
                    a,
                    {"$ifNull": ["$none", b]},
                ]
            },
        ]
        if series := shape.series and f"${shape.series}":
            choices += [
                {self._random.choice(["$sum", "$max", "$last", "$size"]): series},
                {"$sum": {"$slice": [series, self._random.choice([5, -5])]}},
                {"$reduce": {"input": series, "initialValue": 0, "in": {"$max": ["$$value", "$$this"]}}},
                {"$size": {"$filter": {"input": series, "cond": {"$gt": ["$$this", bound]}}}},
            ]
        if items := shape.items and f"${shape.items}":
            dearest = {"$first": {"$sortArray": {"input": items, "sortBy": {"price": -1}}}}
            choices += [
                {"$sum": {"$map": {"input": items, "in": {"$multiply": ["$$this.count", "$$this.price"]}}}},
                {"$let": {"vars": {"item": dearest}, "in": "$$item.price"}},
                {"$size": {"$setUnion": f"{items}.sku"}},
            ]
        if shape.mapping:
            pairs = {"$objectToArray": f"${shape.mapping}"}
            high = {"$arrayToObject": {"$filter": {"input": pairs, "cond": {"$gt": ["$$this.v", bound]}}}}
            choices += [
                {"$sum": {"$map": {"input": pairs, "in": "$$this.v"}}},
                {"$size": {"$objectToArray": {"$mergeObjects": [high, {word: 1}]}}},
            ]
        return self._pick(*choices)

    def _condition(self) -> Document:
        """One that no index answers."""
        random = self._random
        bound, word = random.randrange(20, 1000), random.choice(WORDS)
        choices: Stages = [
            {self._number(): {"$lt": bound}},
            {self._number(): {"$gte": bound, "$lt": bound + 50}},
            {self._label(): {random.choice(["$in", "$nin"]): random.sample(WORDS, 4)}},
            {"$or": [{self._label(): word}, {self._number(): {"$gt": 950}}]},
            {"text": {"$regex": f"{word} [a-c]", "$options": random.choice(["", "i"])}},
            {"$expr": {"$gt": [f"${self._number()}", self._expression()]}},
        ]
        if self._shape.items:
            choices.append({self._shape.items: {"$elemMatch": {"sku": word, "price": {"$gt": bound}}}})
        if self._shape.series:
            choices.append({self._shape.series: bound})
        return self._pick(*choices)

    def _filter(self) -> Document:
        random = self._random
        since = START + timedelta(random.randrange(900))
        indexed = self._pick(
            {},
            {},
            {},
            {"owner": {"$in": random.sample(range(OWNERS), random.choice([1, 50]))}},
            {"at": {"$gte": since, "$lt": since + timedelta(random.choice([10, 100]))}},
            {"tags": random.choice(WORDS)},
        )
        self._words += [f"by-{name}" for name in indexed]
        return indexed | (self._condition() if random.random() < 0.6 else {})

    def _order(self) -> Document:
        return self._pick(sort("-at"), sort(f"-{self._number()}", "_id"), sort(self._label(), "at"))

    def _find(self) -> Document:
        projection = dict(show(self._number(), self._label())["$project"])
        array, length = self._shape.series or "tags", self._random.choice([3, -3])
        # In a view, MongoDB knows `$slice` only as an expression.
        sliced = {array: {"$slice": [f"${array}", length] if "view" in self._words else length}}
        projection |= self._pick({}, sliced, {"value": self._expression()})
        command = {"find": self._collection, "filter": self._filter(), "batchSize": ONE_BATCH}
        if self._random.random() < 0.4:
            self._words.append("find-all")
            return command | {"projection": projection}
        self._words.append("find-page")
        page = {"sort": self._order()["$sort"], "skip": self._random.choice([0, 0, 100]), "limit": 20}
        return command | page | self._pick({}, {"projection": projection})

    def _distinct(self) -> Document:
        self._words.append("distinct")
        key = self._random.choice(
            ["tags", self._label(), f"{self._shape.items}.sku" if self._shape.items else "owner"]
        )
        return {"distinct": self._collection, "key": key, "query": self._filter()}

    def _count(self) -> Document:
        self._words.append("count")
        return {"count": self._collection, "query": self._filter() | self._condition()}

    def _pipeline(self) -> Document:
        stages = [match(self._filter())]
        steps = [
            self._compute,
            self._compute,
            self._select,
            self._join,
            self._correlate,
            self._window,
            self._union,
        ]
        ends = [self._page, self._page, self._totals, self._totals, self._best, self._unwind, self._buckets]
        ends += [self._facets, self._sample, self._graph, self._top]
        chosen = self._random.sample(steps, self._random.choice([0, 1, 1, 2]))
        # The other side of a union has no computed fields.
        chosen.sort(key=lambda step: step != self._union)
        for step in [*chosen, self._random.choice(ends)]:
            stages += self._take(step)
        return aggregate(self._collection, stages)

    def _take(self, step: Callable[[], Stages]) -> Stages:
        self._words.append(step.__name__.lstrip("_"))
        return step()

    def _compute(self) -> Stages:
        expression = self._expression()
        return [{"$addFields": {self._new_number(): expression}}]

    def _select(self) -> Stages:
        return [match(self._condition())]

    def _join(self) -> Stages:
        self._labels += ["joined.team"] * 2
        if self._random.random() < 0.5:
            return [match({"rank": {"$lt": 100}}), *join("owners", "owner", "_id", "joined")]
        return [lookup("owners", "owner", "_id", "joined"), {"$set": {"joined": {"$first": "$joined"}}}]

    def _correlate(self) -> Stages:
        same = {"$and": [{"$eq": ["$owner", "$$owner"]}, {"$lt": ["$at", "$$at"]}]}
        last = self._random.choice([[sort("-at"), {"$limit": 1}], [group(None, amount={"$sum": "$amount"})]])
        inner = {"let": {"owner": "$owner", "at": "$at"}, "pipeline": [match({"$expr": same}), *last]}
        return [
            match({"rank": {"$gte": 50, "$lt": 70}}),
            {"$lookup": {"from": self._shape.name, **inner, "as": "earlier"}},
            {"$set": {self._new_number(): {"$sum": "$earlier.amount"}}},
        ]

    def _window(self) -> Stages:
        value = f"${self._number()}"
        function = self._pick(
            {"$rank": {}},
            {"$sum": value, "window": {"documents": ["unbounded", "current"]}},
            {"$max": value, "window": {"documents": [-5, 0]}},
            {"$shift": {"output": value, "by": -1, "default": 0}},
            {"$sum": value, "window": {"range": [-7, 0], "unit": "day"}},
        )
        partition = self._random.choice(["$owner", f"${self._label()}"])
        return [
            {
                "$setWindowFields": {
                    "partitionBy": partition,
                    "sortBy": {"at": 1},
                    "output": {self._new_number(): function},
                }
            }
        ]

    def _union(self) -> Stages:
        """No document is on both sides, where it would be a tie in every order."""
        other = [match(self._filter()), match({"rank": {"$mod": [2, 1]}})]
        return [
            match({"rank": {"$mod": [2, 0]}}),
            {"$unionWith": {"coll": self._collection, "pipeline": other}},
        ]

    def _page(self) -> Stages:
        return [
            self._order(),
            {"$limit": 20},
            self._pick(show(self._number(), self._label()), {"$unset": "text"}),
        ]

    def _key(self) -> object:
        month = {"$dateToString": {"date": "$at", "format": "%Y-%m"}}
        week = {"$dateTrunc": {"date": "$at", "unit": "week"}}
        label = f"${self._label()}"
        return self._random.choice(
            [None, label, label, "$owner", month, week, {"a": label, "b": {"$year": "$at"}}]
        )

    def _accumulator(self) -> Document:
        operator = self._random.choice(["$sum", "$avg", "$min", "$max", "$stdDevPop"])
        return self._pick({"$sum": 1}, {operator: f"${self._number()}"}, {operator: self._expression()})

    def _totals(self) -> Stages:
        totals = {f"total{number}": self._accumulator() for number in range(self._random.randint(1, 4))}
        if self._random.random() < 0.8:
            return [group(self._key(), **totals), sort("_id")]
        return [
            group(self._key(), **totals, all={"$addToSet": "$owner"}),
            {"$set": {"all": {"$size": "$all"}}},
            sort("_id"),
        ]

    def _best(self) -> Stages:
        """Whole documents travel through a sort and a group."""
        rows = {self._random.choice(["$push", "$push", "$first", "$last"]): "$$ROOT"}
        return [
            self._order(),
            group("$owner", rows=rows),
            show(value={"$max": f"$rows.{self._number()}"}),
            sort("_id"),
        ]

    def _top(self) -> Stages:
        top = {"$topN": {"n": 3, "sortBy": self._order()["$sort"], "output": ["$_id", f"${self._number()}"]}}
        return [group(self._key(), top=top), sort("_id")]

    def _unwind(self) -> Stages:
        items = self._shape.items
        path, key = (items, f"{items}.sku") if items and self._random.random() < 0.6 else ("tags", "tags")
        return [{"$unwind": f"${path}"}, group(f"${key}", total={"$sum": f"${self._number()}"}), sort("_id")]

    def _buckets(self) -> Stages:
        common = {"groupBy": f"${self._number()}", "output": {"total": self._accumulator()}}
        fixed = {"boundaries": [0, 10, 100, 500], "default": "more"}
        return [self._pick({"$bucketAuto": common | {"buckets": 8}}, {"$bucket": common | fixed})]

    def _facets(self) -> Stages:
        parts = self._random.sample([self._page, self._totals, self._unwind, self._buckets], 2)
        return [{"$facet": {"all": [{"$count": "rows"}], "one": parts[0](), "other": parts[1]()}}]

    def _sample(self) -> Stages:
        return [{"$sample": {"size": self._random.choice([10, 300])}}, show(_id=0, type={"$type": "$at"})]

    def _graph(self) -> Stages:
        outgoing, incoming = self._random.sample(["_id", "boss"], 2)
        start = {"$mod": ["$owner", 50]} if incoming == "boss" else "$owner"
        edges = {"startWith": start, "connectFromField": outgoing, "connectToField": incoming}
        return [
            self._order(),
            {"$limit": 100},
            {"$graphLookup": {"from": "owners", **edges, "depthField": "depth", "as": "reached"}},
            show(size={"$size": "$reached"}, depth={"$max": "$reached.depth"}),
        ]
