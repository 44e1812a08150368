"""The data of a round, and its commands."""

from case import Case, Document
from generate.pipelines import Pipelines
from generate.updates import Updates
from generate.values import PATHS

ORDERS = "orders"


class Commands(Updates, Pipelines):
    def setup(self) -> list[Document]:
        """The first command inserts the orders by ascending `_id`, the order of both servers' scans."""
        orders = [self.order(number) for number in range(self.pick([3, 6, 12]))]
        indexes = [
            {"createIndexes": ORDERS, "indexes": [self.index(number)]}
            for number in range(self.pick([0, 2, 5]))
        ]
        customers = [self.customer(number) for number in range(5)]
        return [
            {"insert": ORDERS, "documents": orders},
            {"insert": "customers", "documents": customers},
            *indexes,
        ]

    def case(self) -> Case:
        makers = [
            self._find,
            self._aggregate,
            self._count,
            self._distinct,
            self._update,
            self._find_and_modify,
            self._delete,
        ]
        command = self.random.choices(makers, weights=[30, 36, 5, 4, 18, 5, 2])[0]()
        return Case([], command, unordered="find" in command and "sort" not in command)

    def _collated(self) -> Document:
        return {"collation": self.collation()} if self.chance(0.08) else {}

    def _find(self) -> Document:
        command: Document = {"find": ORDERS, "filter": self.filter(), **self._collated()}
        if self.chance(0.3):
            command["projection"] = self.projection()
        if self.chance(0.5):
            command |= {
                "sort": self.sort(),
                **dict(self.some([("skip", 1), ("limit", 3), ("batchSize", 2)], 0, 2)),
            }
        return command

    def _aggregate(self) -> Document:
        return {"aggregate": ORDERS, "pipeline": self.pipeline(), "cursor": {}}

    def _count(self) -> Document:
        return {"count": ORDERS, "query": self.filter(), **self._collated()}

    def _distinct(self) -> Document:
        return {"distinct": ORDERS, "key": self.pick(PATHS), "query": self.filter()}

    def _update(self) -> Document:
        statement = self.statement()
        is_replacement = isinstance(statement["u"], dict) and not next(iter(statement["u"])).startswith("$")
        statement |= {"sort": {"_id": 1}} if is_replacement or self.chance(0.5) else {"multi": True}
        if self.chance(0.2):
            # A generated `_id` would differ.
            statement |= {"q": {**statement["q"], "_id": self.pick([0, 1, 99])}, "upsert": True}
        return {"update": ORDERS, "updates": [{**statement, **self._collated()}]}

    def _find_and_modify(self) -> Document:
        statement = self.statement()
        command: Document = {"findAndModify": ORDERS, "query": statement.pop("q"), "sort": self.sort()}
        if self.chance(0.3):
            command["fields"] = self.projection()
        if self.chance(0.15):
            return {**command, "remove": True}
        return {**command, "update": statement.pop("u"), **statement, "new": self.chance(0.5)}

    def _delete(self) -> Document:
        return {"delete": ORDERS, "deletes": [{"q": self.filter(), "limit": 0, **self._collated()}]}
