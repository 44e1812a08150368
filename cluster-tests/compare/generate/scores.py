"""Scores and distances on their way through a pipeline, and the fusions of rankings."""

from random import Random

from case import Document
from generate.values import Values

_WORDS = ["tea", "cup", "pot", "milk", "sugar", "spoon"]
_NORMALIZATIONS = ["none", "sigmoid", "minMaxScaler"]
_SCORE: Document = {"$meta": "score"}

Stages = list[Document]


class Scores(Values):
    def __init__(self, random: Random) -> None:
        super().__init__(random)
        # Other threads read a long scan, and the bulk of wide documents is fetched after a limit.
        self._count, self._width = self.pick([(30, 0), (30, 9000), (200, 9000), (1500, 0)])

    def _document(self, number: int) -> Document:
        # On one line, both servers compute the same distances, and so the same ties.
        at = [self.random.randint(-40, 40), 0]
        body = " ".join(self.several(lambda: self.pick(_WORDS), 1, 5))
        numbers = {"a": self.small(), "b": self.random.randint(0, 400) / 4, "list": self.several(self.small)}
        return {"_id": number, **numbers, "at": at, "body": body, "bulk": "x" * self._width}

    def setup(self) -> list[Document]:
        keys: list[Document] = [{"body": "text"}, {"at": "2d"}]
        keys += self.some([{"a": 1}, {"b": -1, "_id": 1}], 0, 2)
        indexes = [{"key": key, "name": f"index{number}"} for number, key in enumerate(keys)]
        commands: list[Document] = []
        for name, numbers in [("c", range(self._count)), ("other", range(-20, 0))]:
            commands.append({"insert": name, "documents": [self._document(number) for number in numbers]})
            commands.append({"createIndexes": name, "indexes": indexes})
        return commands

    def command(self) -> Document:
        if self.chance(0.1):
            return self._find()
        stages, value = self.one(
            self._searched, self._searched, self._nearest, self._scored, self._fused, self._fused
        )
        for _ in range(self.pick([0, 1, 2, 3])):
            stages += self._middle(value)
        page = [{"$sort": {self.pick(["a", "b"]): -1, "_id": 1}}, {"$limit": self.pick([3, 20])}]
        shown: Document = {"value": value, "size": {"$strLenBytes": "$bulk"}, "id": "$_id"}
        if any(options.get("scoreDetails") for options in stages[0].values()):
            shown["details"] = {"$meta": "scoreDetails"}
        elif self.chance(0.15):
            # MongoDB can lose metadata in a `$redact`, so a field takes the value first.
            descending = {"$redact": {"$cond": [{"$gte": ["$a", 1]}, "$$DESCEND", "$$PRUNE"]}}
            stages += [{"$set": {"value": value}}, descending]
            shown["value"] = "$value"
        # One row keeps the order of the results.
        ending = [*page, {"$group": {"_id": 0, "rows": {"$push": shown}}}]
        if self.chance(0.2):
            ending = [{"$facet": {"page": ending, "all": [{"$count": "n"}]}}, {"$set": {"_id": 0}}]
        return {"aggregate": "c", "pipeline": stages + ending, "cursor": {}}

    def _text(self) -> Document:
        # The sum of more terms would depend on their order.
        return {"$text": {"$search": " ".join(self.some(_WORDS, 1, 2))}}

    def _find(self) -> Document:
        score = {"$meta": "textScore"}
        order: Document = self.pick([{"b": -1}, {"s": score}, {"a": 1, "s": score}])
        projection = {"score": score, "size": {"$strLenBytes": "$bulk"}}
        find = {"find": "c", "filter": self._text(), "projection": projection}
        return {**find, "sort": {**order, "_id": 1}, "limit": self.pick([3, 20])}

    def _searched(self) -> tuple[Stages, Document]:
        """Like the next three: the first stages, and the expression for the metadata of their rows."""
        stages: Stages = [{"$match": self._text()}]
        if self.chance(0.4):
            # MongoDB loses the scores of a union unless its own pipeline uses them.
            other = [{"$match": self._text()}, {"$set": {"b": {"$meta": "textScore"}}}]
            stages.append({"$unionWith": {"coll": "other", "pipeline": other}})
        return stages, {"$meta": "textScore"}

    def _near(self) -> Document:
        return {"$geoNear": {"near": [self.small(), 0]}}

    def _nearest(self) -> tuple[Stages, Document]:
        return [self._near()], {"$meta": "geoNearDistance"}

    def _scored(self) -> tuple[Stages, Document]:
        return [*self._scoring(), self._score(_SCORE)], _SCORE

    def _score(self, expression: object) -> Document:
        options = self.some([("normalization", self.pick(_NORMALIZATIONS)), ("weight", 0.25)], 0, 2)
        return {"$score": {"score": expression, **dict(options)}}

    def _scoring(self) -> Stages:
        stages: Stages = self.one(
            lambda: [{"$match": self._text()}],
            lambda: [self._score(self.pick(["$a", {"$divide": ["$b", 64]}, {"$size": "$list"}]))],
            lambda: [self._near(), self._score({"$divide": [{"$meta": "geoNearDistance"}, 8]})],
        )
        return stages + self.pick([[], [], [{"$sort": {"s": _SCORE, "_id": 1}}, {"$limit": 9}]])

    def _ranking(self) -> Stages:
        stages: Stages = self.one(
            lambda: [{"$match": self._text()}, {"$sort": {"s": {"$meta": "textScore"}}}],
            lambda: [{"$sort": {self.pick(["a", "list", "absent"]): self.pick([1, -1])}}],
            lambda: [{"$sort": {"b": -1, "_id": 1}}, {"$skip": self.pick([0, 2])}, {"$limit": 9}],
            lambda: [self._near()],
        )
        return stages + self.pick([[], [], [{"$match": {"a": {"$gt": 1}}}]])

    def _fused(self) -> tuple[Stages, Document]:
        names = self.some(["x", "y", "z"])
        weights = {name: self.pick([0, 0.5, 3]) for name in self.some(names, 0, len(names))}
        has_details = self.chance(0.3)
        if self.chance(0.5):
            stage = "$rankFusion"
            inputs: Document = {"pipelines": {name: self._ranking() for name in names}}
            combination: Document = {"weights": weights}
        else:
            stage = "$scoreFusion"
            normalization = self.pick(_NORMALIZATIONS)
            inputs = {"pipelines": {name: self._scoring() for name in names}, "normalization": normalization}
            formula = {"method": "expression", "expression": {"$add": [f"$${self.pick(names)}", "$a"]}}
            # MongoDB scales after it has weighted, which undoes the weights.
            combination = self.pick(
                [formula, {} if normalization == "minMaxScaler" else {"weights": weights}]
            )
        fusion = {stage: {"input": inputs, "combination": combination, "scoreDetails": has_details}}
        best: Stages = self.pick([[], [{"$limit": 10}]])
        return [fusion, *best], _SCORE

    def _middle(self, value: Document) -> Stages:
        """Stages that must keep the metadata `value` of a row, and must not take it for a field."""
        join = {"from": "other", "localField": "a", "foreignField": "a", "as": "joined"}
        window = {"sortBy": {"_id": 1}, "output": {"b": {"$max": value, "window": {"documents": [-1, 0]}}}}
        stages: Stages = self.one(
            lambda: [{"$sort": {"s": value, "_id": 1}}, {"$limit": self.pick([5, 50])}],
            lambda: [{"$sort": {"b": 1, "_id": 1}}, {"$skip": 1}],
            lambda: [{"$unwind": "$list"}, {"$match": {"list": {"$gt": 1}}}],
            lambda: [{"$lookup": join}, {"$unwind": "$joined"}, {"$unset": "joined"}],
            lambda: [{"$replaceWith": {"_id": "$_id", "a": "$a", "b": "$b", "bulk": "$bulk"}}],
            lambda: [{"$match": {"$jsonSchema": {"maxProperties": 7}}}],
            lambda: [{"$set": {"a": {"$size": {"$objectToArray": "$$ROOT"}}}}],
            lambda: [{"$set": {"b": value}}, {"$match": {"b": {"$gt": 0.6}}}],
            lambda: [{"$setWindowFields": window}],
        )
        return stages
