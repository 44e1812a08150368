"""Queries over several indexes of skewed data, on which a wrong plan is far worse than the right one."""

from random import Random

from case import Document

COLLECTION = "skewed"
DOCUMENTS = 20_000

# `era` follows `at`, so the matches of one are not spread evenly over the other.
_CATEGORIES = ("kind", "owner", "era", "tags")
_MEASURES = ("at", "size", "_id")


class Skewed:
    def __init__(self, random: Random) -> None:
        self.random = random
        fields = [*_CATEGORIES, "at", "size"]
        self.indexes = [{field: 1} for field in random.sample(fields, 4)]
        for first in random.sample(fields, 3):
            second = random.choice([field for field in fields if field != first])
            self.indexes.append({first: 1, second: random.choice([1, -1])})

    def _zipf(self, shape: float) -> int:
        return min(int(self.random.paretovariate(shape)), 10_000)

    def setup(self) -> list[Document]:
        sizes = self.random.sample(range(DOCUMENTS), DOCUMENTS)
        documents = [
            {
                "_id": number,
                "at": number,
                "size": size,
                "era": (DOCUMENTS // (number + 1)).bit_length(),
                "kind": self._zipf(2),
                "owner": self._zipf(0.5),
                "tags": [self._zipf(1) for _ in range(1 + number % 3)],
            }
            for number, size in enumerate(sizes)
        ]
        indexes = [{"key": key, "name": "_".join(key)} for key in self.indexes]
        return [
            {"insert": COLLECTION, "documents": documents},
            {"createIndexes": COLLECTION, "indexes": indexes},
        ]

    def _condition(self, field: str) -> object:
        if field in _MEASURES:
            width = self.random.choice([20, 300, 3000, 15_000])
            start = self.random.randrange(DOCUMENTS - width)
            return {"$gte": start, "$lt": start + width}
        one, other = self.random.sample([1, 1, 2, 4, 7, 30], 2)
        return self.random.choice([one, one, one, {"$in": [one, other]}, {"$gte": one}])

    def _filter(self, fields: int) -> Document:
        return {
            field: self._condition(field) for field in self.random.sample([*_CATEGORIES, *_MEASURES], fields)
        }

    def command(self) -> Document:
        """Its answer is defined but for its order, because sorted fields are unique."""
        random = self.random
        query = self._filter(random.randint(1, 3))
        if random.random() < 0.2:
            query = {"$or": [query, self._filter(2)]}
        sort = {random.choice(_MEASURES): random.choice([1, -1])}
        group = random.choice(_CATEGORIES[:3])
        ends = {"_id": f"${group}", "end": {random.choice(["$first", "$last"]): "$at"}}
        page = {"sort": sort, "skip": random.choice([0, 0, 200]), "limit": random.choice([1, 10, 100])}
        change = {"q": query, "u": {"$inc": {random.choice(["kind", "size", "seen"]): 1}}, "multi": True}
        pipelines = [
            [{"$match": query}, {"$group": {"_id": 1, "n": {"$sum": 1}}}],
            [{"$match": random.choice([{}, query])}, {"$sort": {group: 1, **sort}}, {"$group": ends}],
        ]
        commands: list[Document] = [
            {"find": COLLECTION, "filter": query, "projection": {"size": 1, "_id": 0}},
            {"find": COLLECTION, "filter": query, **page},
            {"aggregate": COLLECTION, "pipeline": random.choice(pipelines), "cursor": {}},
            {"distinct": COLLECTION, "key": group, "query": query},
            {"update": COLLECTION, "updates": [change]},
        ]
        return random.choices(commands, weights=[2, 4, 2, 1, 1])[0]
