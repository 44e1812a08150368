"""Pipelines whose results have a defined order."""

from typing import Any

from case import Document
from generate.queries import Queries
from generate.values import ARRAYS, NUMBERS, SINGLE

BY_ID: Document = {"$sort": {"_id": 1}}


class Pipelines(Queries):
    def pipeline(self) -> list[Document]:
        stages = [{"$match": self.filter()}] if self.chance(0.5) else []
        stages.append(BY_ID)
        stages += self.several(self._reshaping, 0, 2)
        ending: list[Document] = self.one(
            lambda: [{"$project": {"result": self.expression()}}],
            lambda: [{"$project": {"result": self.expression()}}],
            lambda: [{"$project": {"result": self.expression(3)}}],
            lambda: [{"$project": self.projection(of_find=False)}],
            self._grouping,
            self._grouping,
            lambda: [self._unwinding(), *self._grouping()],
            lambda: [self._unwinding()],
            self._windows,
            self._joining,
            self._summary,
        )
        return stages + ending

    def _reshaping(self) -> Document:
        stage: Document = self.one(
            lambda: {"$match": self.filter()},
            lambda: {
                "$addFields": {self.pick(["total", "qty", "address.zip", "items.note"]): self.numeric(1)}
            },
            lambda: {"$unset": self.some(["name", "items.qty", "address.city", "tags"])},
            lambda: {"$sort": self.sort()},
            lambda: {self.pick(["$skip", "$limit"]): self.pick([1, 3, 8])},
        )
        return stage

    def _unwinding(self) -> Document:
        options = self.some([("preserveNullAndEmptyArrays", True), ("includeArrayIndex", "position")], 0, 2)
        return {"$unwind": {"path": self.field(ARRAYS), **dict(options)}}

    def _accumulator(self) -> Document:
        ranked = {"sortBy": {self.pick(NUMBERS): self.pick([1, -1]), "_id": 1}, "output": "$_id"}
        accumulator: Document = self.one(
            lambda: {self.pick(["$sum", "$sum", "$avg"]): self.numeric(self.pick([0, 0, 1]))},
            lambda: {self.pick(["$min", "$max", "$first", "$last", "$push"]): self.mixed(0)},
            lambda: {"$count": {}},
            lambda: {self.pick(["$firstN", "$lastN"]): {"input": self.mixed(0), "n": 2}},
            lambda: {self.pick(["$minN", "$maxN"]): {"input": self.field(["qty", "name", "at"]), "n": 2}},
            lambda: {self.pick(["$top", "$bottom"]): ranked},
            lambda: {self.pick(["$topN", "$bottomN"]): {**ranked, "n": 2}},
        )
        return accumulator

    def _grouping(self) -> list[Document]:
        key = self.one(
            lambda: None,
            lambda: self.field(SINGLE + ARRAYS),
            lambda: self.field(SINGLE + ARRAYS),
            lambda: {"a": self.field(SINGLE), "b": self.expression(1)},
        )
        fields = {f"field{number}": self._accumulator() for number in range(self.pick([1, 1, 2]))}
        if self.chance(0.15):
            distinct = {"$addToSet": self.field(["status", "qty", "tags", "address"])}
            ordered = {"$set": {"distinct": {"$sortArray": {"input": "$distinct", "sortBy": 1}}}}
            return [{"$group": {"_id": key, "distinct": distinct}}, ordered, BY_ID]
        return [{"$group": {"_id": key, **fields}}, BY_ID]

    def _windows(self) -> list[Document]:
        bounds: list[Any] = self.pick([["unbounded", "current"], [-1, 1], [-2, -1], ["current", "unbounded"]])
        function = self.one(
            lambda: {
                self.pick(["$sum", "$avg", "$min", "$max", "$push"]): self.field(NUMBERS),
                "window": {"documents": bounds},
            },
            lambda: {self.pick(["$sum", "$first", "$last"]): "$qty", "window": {"range": [-2, 0]}},
            lambda: {self.pick(["$rank", "$denseRank", "$documentNumber"]): {}},
            lambda: {"$shift": {"output": self.field(SINGLE), "by": self.pick([-1, 2]), "default": "none"}},
            lambda: {"$locf": self.field(SINGLE)},
        )
        partition = {"partitionBy": self.field(["status", "paid"])} if self.chance(0.5) else {}
        window = {**partition, "sortBy": {"_id": self.pick([1, 1, -1])}, "output": {"result": function}}
        return [{"$setWindowFields": window}, {"$project": {"result": 1}}, BY_ID]

    def _joining(self) -> list[Document]:
        local, foreign = self.pick(
            [("customer", "_id"), ("tags", "tags"), ("items.qty", "qty"), ("name", "name")]
        )
        equal = {"localField": local, "foreignField": foreign}
        same = {"$match": {"$expr": {self.pick(["$eq", "$lt"]): [f"${foreign}", "$$wanted"]}}}
        graph = {
            "startWith": "$customer",
            "connectFromField": "customer",
            "connectToField": "_id",
            "depthField": "depth",
        }
        stage = self.one(
            lambda: {"$lookup": {"from": "customers", **equal, "as": "joined"}},
            lambda: {
                "$lookup": {
                    "from": "customers",
                    "let": {"wanted": f"${local}"},
                    "pipeline": [same],
                    "as": "joined",
                }
            },
            lambda: {
                "$graphLookup": {"from": "customers", **graph, "maxDepth": self.pick([0, 5]), "as": "joined"}
            },
        )
        return [stage, {"$project": {"joined": {"$sortArray": {"input": "$joined", "sortBy": {"_id": 1}}}}}]

    def _summary(self) -> list[Document]:
        value = self.field(NUMBERS)
        stages: list[Document] = self.one(
            lambda: [{"$count": "orders"}],
            lambda: [{"$sortByCount": self.field(SINGLE)}, BY_ID],
            lambda: [{"$bucket": {"groupBy": value, "boundaries": [0, 2, 5], "default": "other"}}],
            lambda: [{"$bucketAuto": {"groupBy": "$qty", "buckets": self.pick([2, 3, 20])}}],
            lambda: [{"$facet": {"page": [{"$skip": 1}, {"$limit": 2}], "groups": self._grouping()}}],
            lambda: [{"$replaceRoot": {"newRoot": {"$ifNull": ["$address", {}]}}}],
            lambda: [{"$unionWith": {"coll": "customers", "pipeline": [{"$match": self.filter()}, BY_ID]}}],
            lambda: [{"$fill": {"output": {self.pick(SINGLE): {"value": 0}}}}],
        )
        return stages
