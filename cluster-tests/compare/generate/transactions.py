"""Transactions on so few documents and unique keys that they often meet."""

from dataclasses import replace
from random import Random

from case import DATABASE, Document
from interleaving import ENDS, OTHER_DATABASE, Interleaving, Step

# The field `key` is unique in the collections called `accounts`.
_COLLECTIONS = [(DATABASE, "accounts"), (DATABASE, "notes"), (OTHER_DATABASE, "accounts")]
_READS = ("find", "distinct", "aggregate")
_BY_ID = {"_id": 1}
_VALUES = 6


def may_block(steps: list[Step]) -> bool:
    """Whether a plain write goes to a collection that an open transaction has written to."""
    written: dict[str, set[tuple[str, str]]] = {}
    for step in steps:
        if step.mode == "start" or step.verb in ENDS:
            written.pop(step.session, None)
        if step.verb in (*_READS, *ENDS):
            continue
        collection = (step.database, step.command[step.verb])
        if step.session:
            written.setdefault(step.session, set()).add(collection)
        elif any(collection in collections for collections in written.values()):
            return True
    return False


class Transactions:
    """No answer depends on a plan or on the order of a scan: that is left to `Commands`."""

    def __init__(self, name: str) -> None:
        self._name, self._random = name, Random(name)
        self._weights = self._random.choice([(1, 0, 0), (4, 1, 1), (1, 0, 1), (1, 1, 1)])

    def interleaving(self) -> Interleaving:
        random = self._random
        setup = self._setup()
        waiting = [self._session(name) for name in "ABC"[: random.randint(2, 3)]]
        steps: list[Step] = []
        while waiting := [session for session in waiting if session]:
            steps.append(random.choice(waiting).pop(0))
            if random.random() < 0.25 and not may_block([*steps, plain := self._statement()]):
                steps.append(plain)
        return Interleaving(self._name, setup, steps)

    def _setup(self) -> list[Step]:
        steps = []
        for (database, collection), weight in zip(_COLLECTIONS, self._weights, strict=True):
            if not weight:
                continue
            if collection == "accounts":
                index = {"key": {"key": 1}, "name": "key", "unique": True}
                steps.append(
                    Step(database=database, command={"createIndexes": collection, "indexes": [index]})
                )
            documents = [{"_id": number, "key": number, "n": number} for number in range(3)]
            steps.append(Step(database=database, command={"insert": collection, "documents": documents}))
        return steps

    def _session(self, name: str) -> list[Step]:
        random, steps = self._random, []
        for number in range(1, random.choice([1, 1, 1, 2]) + 1):
            first, *others = (self._statement() for _ in range(random.randint(1, 5)))
            if level := random.choice([None, "local", "majority", "snapshot"]):
                first = replace(first, command={**first.command, "readConcern": {"level": level}})
            # A transaction without an end is replaced by the next one, or stays invisible.
            ends = random.choices(ENDS, [4, 1], k=random.choices([0, 1, 2], [1, 12, 2])[0])
            others += [Step(database="admin", command={end: 1}) for end in ends]
            steps.append(replace(first, session=name, number=number, mode="start"))
            steps += [replace(step, session=name, number=number, mode="continue") for step in others]
        return steps

    def _statement(self) -> Step:
        database, collection = self._random.choices(_COLLECTIONS, self._weights)[0]
        makers = [self._read, self._insert, self._update, self._delete, self._find_and_modify]
        maker = self._random.choices(makers, [6, 2, 5, 2, 2])[0]
        return Step(database=database, command=maker(collection))

    def _value(self) -> int:
        return self._random.randrange(_VALUES)

    def _new_value(self) -> int:
        """Mostly one that the setup has left free, because a duplicate ends the transaction."""
        return self._random.randrange(3, _VALUES) if self._random.random() < 0.8 else self._value()

    def _one(self) -> Document:
        return {"_id": self._random.choice([self._value(), self._random.randrange(3)])}

    def _many(self) -> Document:
        return {
            self._random.choice(["_id", "key", "n"]): {self._random.choice(["$gte", "$lt"]): self._value()}
        }

    def _change(self) -> Document:
        changes: list[Document] = [
            {"$inc": {"n": 1}},
            # These often change nothing, and then lock nothing.
            {"$set": {"n": self._random.randrange(3)}},
            {"$max": {"n": self._value()}},
            {"$set": {"key": self._new_value()}},
            {"key": self._new_value(), "n": self._value()},
        ]
        return self._random.choice(changes)

    def _read(self, collection: str) -> Document:
        query = self._random.choice([{}, self._one(), {"key": self._value()}, self._many()])
        source = self._random.choice(["accounts", "notes"])
        join = {"from": source, "localField": "n", "foreignField": "key", "as": "joined"}
        joined = {"$set": {"joined": {"$sortArray": {"input": "$joined", "sortBy": _BY_ID}}}}
        total = {"$group": {"_id": None, "count": {"$sum": 1}, "total": {"$sum": "$n"}}}
        pipelines: list[list[Document]] = [[total], [{"$lookup": join}, joined, {"$sort": _BY_ID}]]
        pipeline = self._random.choice(pipelines)
        reads: list[Document] = [
            {"find": collection, "filter": query, "sort": _BY_ID},
            {"find": collection, "filter": query, "sort": {"key": -1, **_BY_ID}, "limit": 2},
            {"distinct": collection, "key": "key", "query": query},
            {"aggregate": collection, "pipeline": [{"$match": query}, *pipeline], "cursor": {}},
        ]
        return self._random.choices(reads, [3, 1, 1, 3])[0]

    def _insert(self, collection: str) -> Document:
        documents = [
            {"_id": self._new_value(), "key": self._new_value(), "n": self._value()}
            for _ in range(self._random.choice([1, 1, 1, 2]))
        ]
        return {"insert": collection, "documents": documents, "ordered": self._random.random() < 0.7}

    def _update(self, collection: str) -> Document:
        upsert = {"$inc": {"n": 1}, "$setOnInsert": {"key": self._new_value()}}
        statements: list[Document] = [
            {"q": self._one(), "u": self._change()},
            {"q": self._one(), "u": self._change()},
            {"q": {"_id": self._value()}, "u": upsert, "upsert": True},
            {"q": self._many(), "u": {"$inc": {"n": 1}}, "multi": True},
        ]
        updates = self._random.sample(statements, self._random.choice([1, 1, 1, 2]))
        return {"update": collection, "updates": updates}

    def _delete(self, collection: str) -> Document:
        query, limit = self._random.choices([(self._one(), 1), (self._many(), 0)], [3, 1])[0]
        return {"delete": collection, "deletes": [{"q": query, "limit": limit}]}

    def _find_and_modify(self, collection: str) -> Document:
        change = {"update": self._change(), "new": self._random.random() < 0.5}
        upsert = {"update": {"$set": {"key": self._new_value(), "n": 0}}, "upsert": True, "new": True}
        arguments: list[Document] = [
            {"query": self._one(), **change},
            {"query": self._many(), "sort": {"n": -1, **_BY_ID}, **change},
            {"query": self._many(), "sort": _BY_ID, "remove": True},
            {"query": {"_id": self._value()}, **upsert},
        ]
        return {"findAndModify": collection, **self._random.choice(arguments)}
