"""Joins with variables, random draws and guarded expressions, on collections of several sizes."""

from random import Random

from case import Document
from generate.values import Values

_ROWS = 40
_INSERTED = 500

Stages = list[Document]


class Joins(Values):
    def __init__(self, random: Random) -> None:
        super().__init__(random)
        # Many events lead to a hash table. The widest make the first row's join exceed 32 MiB.
        self._count, self._width = self.pick([(80, 0), (80, 9000), (3000, 0), (2000, 20_000)])

    def _event(self, number: int) -> Document:
        row = 0 if self.chance(0.9) else self.random.randrange(_ROWS)
        parts = self.random.randint(0, 3)
        return {"_id": number, "of": row, "sum": self.small(), "parts": parts, "bulk": "x" * self._width}

    def setup(self) -> list[Document]:
        rows = [
            {"_id": n, "most": self.random.randint(1, 3), "boss": n // 3, "name": n} for n in range(_ROWS)
        ]
        events = [self._event(number) for number in range(self._count)]
        commands: list[Document] = [{"insert": "c", "documents": rows}]
        for start in range(0, len(events), _INSERTED):
            commands.append({"insert": "events", "documents": events[start : start + _INSERTED]})
        if self._width or self.chance(0.5):
            commands.append({"createIndexes": "events", "indexes": [{"key": {"of": 1}, "name": "of"}]})
        for name, hidden in [("without_id", "_id"), ("with_id", "most")]:
            commands.append({"create": name, "viewOn": "c", "pipeline": [{"$unset": hidden}]})
        return commands

    def command(self) -> Document:
        if self.chance(0.15):
            return self._guarded_command()
        stages = self.one(
            self._drawing,
            self._unwound,
            self._with_variables,
            self._with_variables,
            self._guarded_join,
            self._graph,
        )
        return {"aggregate": "c", "pipeline": stages, "cursor": {}}

    def _drawing(self) -> Stages:
        """Draws differ between the servers, so the result is only whether they differ between rows."""
        draw: Stages = self.pick(
            [
                [{"$sample": {"size": 1}}],
                [{"$match": {"$sampleRate": 0.5}}],
                [{"$set": {"_id": {"$rand": {}}}}, {"$limit": 1}],
            ]
        )
        equal = {"$replaceWith": {"equal": True}}
        stages: Stages = self.one(
            # With a variable, MongoDB caches no part of the result.
            lambda: [
                self._joined("c", [{"$match": {"$expr": {"$gte": ["$$most", 0]}}}, *draw]),
                {"$set": {"drawn": "$joined._id"}},
            ],
            lambda: [equal, {"$set": {"drawn": {"$rand": {}}}}],
            lambda: [
                equal,
                {"$set": {"drawn": {"$range": [0, 2]}}},
                {"$unwind": "$drawn"},
                {"$match": {"$sampleRate": 0.5}},
            ],
        )
        values = {"$group": {"_id": 0, "values": {"$addToSet": "$drawn"}, "rows": {"$sum": 1}}}
        summary = {"differ": {"$gt": [{"$size": "$values"}, 1]}, "some": {"$lt": ["$rows", 2 * _ROWS]}}
        return [*stages, values, {"$project": summary}]

    def _unwound(self) -> Stages:
        equal = {"from": "events", "localField": "_id", "foreignField": "of", "as": "joined"}
        options = self.some([("preserveNullAndEmptyArrays", True), ("includeArrayIndex", "position")], 0, 2)
        join = self.pick([{"$lookup": equal}, self._joined("events", [self._own_events()])])
        stages = [join, {"$unwind": {"path": "$joined", **dict(options)}}]
        if not options and self.chance(0.5):
            stages.append({"$match": {"joined.sum": {"$gt": self.small()}}})
        size = {"$strLenBytes": {"$ifNull": ["$joined.bulk", ""]}}
        totals = {"events": {"$sum": 1}, "size": {"$sum": size}, "last": {"$max": "$position"}}
        return [*stages, {"$group": {"_id": "$_id", **totals}}]

    def _joined(self, collection: str, stages: Stages) -> Document:
        variables = {"id": "$_id", "most": "$most"}
        return {"$lookup": {"from": collection, "let": variables, "pipeline": stages, "as": "joined"}}

    def _own_events(self) -> Document:
        return {"$match": {"$expr": {"$eq": ["$of", "$$id"]}}}

    def _with_variables(self) -> Stages:
        most = self.pick(["$$most", {"$ifNull": ["$$most", 5]}, {"$add": ["$$most", 1]}])
        accumulator = self.pick(
            [
                {self.pick(["$minN", "$maxN", "$firstN", "$lastN"]): {"n": most, "input": "$sum"}},
                {self.pick(["$topN", "$bottomN"]): {"n": most, "sortBy": {"_id": -1}, "output": "$sum"}},
            ]
        )
        # Only the last of these may have a variable.
        function = self.pick(
            [
                {"$sum": "$sum", "window": {self.pick(["documents", "range"]): [0, most]}},
                {"$shift": {"output": "$sum", "by": 1, "default": most}},
                {"$shift": {"output": most, "by": 1}},
            ]
        )
        window: Document = {"$setWindowFields": {"sortBy": {"_id": 1}, "output": {"value": function}}}
        grouped: Stages = [{"$sort": {"_id": 1}}, {"$group": {"_id": 0, "value": accumulator}}]
        ending: Stages = self.pick([grouped, grouped, [window, {"$limit": 2}]])
        stages = [self._own_events(), *ending, {"$project": {"value": 1}}]
        return [self._joined("events", stages)]

    def _guarded_join(self) -> Stages:
        """Within a join, MongoDB keeps the order of conditions only inside one expression."""
        conditions = [{"$eq": ["$of", "$$id"]}, {"$gt": ["$parts", 0]}, self._guarded()["$expr"]]
        return [self._joined("events", [{"$match": {"$expr": {"$and": conditions}}}, {"$count": "events"}])]

    def _guarded(self) -> Document:
        """A division that fails for the documents that the other condition rejects."""
        conditions = [("$expr", {"$gt": [{"$divide": ["$sum", "$parts"]}, 1]}), ("parts", {"$gt": 0})]
        return dict(self.some(conditions, 2, 2))

    def _guarded_command(self) -> Document:
        change = {"$set": {"mark": self.small()}}
        commands: list[Document] = [
            {"count": "events", "query": self._guarded()},
            {"update": "events", "updates": [{"q": self._guarded(), "u": change, "multi": True}]},
        ]
        return self.pick(commands)

    def _graph(self) -> Stages:
        source = self.pick(["c", "with_id", "without_id"])
        edges = {"startWith": "$boss", "connectFromField": "boss", "connectToField": "name"}
        names = {"$sortArray": {"input": "$joined.name", "sortBy": 1}}
        return [{"$graphLookup": {"from": source, **edges, "as": "joined"}}, {"$project": {"names": names}}]
