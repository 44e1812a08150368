"""Readings in a time series, a clustered collection or one with a wildcard index, behind a view."""

from random import Random

from bson import DatetimeMS

from case import Document


class Readings:
    def __init__(self, random: Random) -> None:
        self._random = random

    def _value(self, depth: int = 2) -> object:
        forms: list[object] = [None, "on", *(self._random.randrange(6) for _ in range(4))]
        if depth:
            forms += [
                {"v": self._value(depth - 1)},
                [self._value(0) for _ in range(self._random.randrange(3))],
            ]
        return self._random.choice(forms)

    def _sensor(self) -> Document:
        return {"floor": self._random.randrange(3), "room": self._random.randrange(4)}

    def _time(self) -> DatetimeMS:
        return DatetimeMS(self._random.randrange(10_000_000))

    def setup(self) -> list[Document]:
        keys: list[Document] = [{"$**": 1}, {"v.$**": 1}, {"sensor.floor": 1, "v.$**": 1}]
        kinds: list[Document] = [
            {"create": "c", "timeseries": {"timeField": "at", "metaField": "sensor"}},
            {"create": "c", "clusteredIndex": {"key": {"_id": 1}, "unique": True}},
            {"createIndexes": "c", "indexes": [{"key": self._random.choice(keys), "name": "any"}]},
        ]
        documents = [
            {"_id": n, "at": self._time(), "sensor": self._sensor(), "v": self._value()} for n in range(200)
        ]
        stages = [{"$match": self._condition()}, {"$set": {"next": {"$add": ["$_id", 1]}}}]
        view: Document = {"create": "view", "viewOn": "c", "pipeline": stages}
        return [self._random.choice(kinds), {"insert": "c", "documents": documents}, view]

    def _condition(self) -> Document:
        choice = self._random.choice
        operator, path = choice(["$eq", "$ne", "$gt", "$lte"]), choice(["v", "v.v"])
        conditions: list[Document] = [
            {"sensor": self._sensor()},
            {choice(["sensor.floor", "sensor.room", "_id"]): {operator: self._random.randrange(3)}},
            {"at": {choice(["$gte", "$lt"]): self._time()}},
            {path: {operator: self._value(1 if operator == "$eq" else 0)}},
            {
                path: choice(
                    [{"$exists": True}, {"$gt": 1, "$lt": 4}, {"$elemMatch": {"$gt": 2}}, {"$size": 0}]
                )
            },
        ]
        return choice(conditions)

    def command(self) -> Document:
        random, name = self._random, self._random.choice(["c", "view"])
        query = {
            random.choice(["$and", "$and", "$or"]): [self._condition() for _ in range(random.randint(1, 3))]
        }
        find = {"find": name, "filter": query, "projection": {"_id": 1}, "batchSize": 9}
        join = {"$lookup": {"from": "view", "localField": "_id", "foreignField": "next", "as": "last"}}
        first = [{"$match": query}, {"$sort": {"_id": 1}}, {"$limit": 5}]
        move = {"q": {"sensor": self._sensor()}, "u": {"$set": {"sensor": self._sensor()}}, "multi": True}
        commands: list[Document] = [
            find,
            find | {"sort": {"at": -1, "_id": 1}, "limit": 5},
            {"count": name, "query": query},
            {"aggregate": name, "pipeline": [*first, join, {"$project": {"last._id": 1}}], "cursor": {}},
            {"update": "c", "updates": [move]},
            {
                "delete": "c",
                "deletes": [{"q": query | {"_id": {"$mod": [7, random.randrange(7)]}}, "limit": 0}],
            },
        ]
        return random.choices(commands, [6, 2, 2, 1, 1, 1])[0]
