"""Filters, projections, sorts and indexes."""

from typing import Any

from case import Document
from generate.expressions import Expressions
from generate.values import ARRAYS, ELEMENTS, NUMBERS, PATHS, SINGLE, TEXTS

TYPES = ["number", "string", "array", "object", "null", "int", "double", "decimal", "date", "bool"]


class Queries(Expressions):
    def filter(self, depth: int = 1) -> Document:
        conditions: Document = {}
        for _ in range(self.pick([1, 1, 1, 2, 2, 0])):
            if depth and self.chance(0.2):
                conditions[self.pick(["$or", "$or", "$and", "$nor"])] = self.several(
                    lambda: self.filter(depth - 1), 1
                )
            elif self.chance(0.06):
                conditions["$expr"] = self.boolean(0)
            else:
                path = self.pick([*PATHS, "_id"])
                conditions[path] = self.condition(path)
        return conditions

    def condition(self, path: str) -> Any:
        if self.chance(0.25):
            return self.operand(path)
        if path in [*TEXTS, "tags"] and self.chance(0.2):
            return self.one(
                self.regex,
                lambda: {"$not": self.regex()},
                lambda: {"$in": [self.regex(), self.operand(path)]},
            )
        if path in ARRAYS and self.chance(0.5):
            return self.one(
                lambda: {"$size": self.pick([0, 1, 2])},
                lambda: {"$all": self.several(lambda: self.operand(path), 0, 2)},
                lambda: {"$elemMatch": self.element(path)},
                lambda: {"$not": {"$elemMatch": self.element(path)}},
                lambda: {"$all": [{"$elemMatch": self.element(path)}, {"$elemMatch": self.element(path)}]},
            )
        return {"$not": self.operators(path)} if self.chance(0.1) else self.operators(path)

    def element(self, array: str) -> Document:
        """A condition on one element of `array`."""
        if array == "items":
            return {
                name: self.condition(f"items.{name}") for name in self.some(["sku", "qty", "price"], 1, 2)
            }
        return self.operators(f"{array}.0")

    def operators(self, path: str) -> Document:
        makers = [
            lambda: {self.pick(["$eq", "$ne"]): self.operand(path)},
            lambda: {self.pick(["$gt", "$gte", "$lt", "$lte"]): self.operand(path)},
            lambda: {
                self.pick(["$gt", "$gte"]): self.operand(path),
                self.pick(["$lt", "$lte"]): self.operand(path),
            },
            lambda: {self.pick(["$in", "$in", "$nin"]): self.several(lambda: self.operand(path))},
            lambda: {"$exists": self.chance(0.5)},
            lambda: {self.pick(["$eq", "$ne", "$gte"]): None},
            lambda: {"$type": self.pick(TYPES)},
        ]
        if path in NUMBERS:
            makers.append(
                lambda: self.pick([{"$mod": [2, 1]}, {"$bitsAllSet": 1}, {"$bitsAnyClear": [0, 2]}])
            )
        operators: Document = self.one(*makers)
        return operators

    def projection(self, of_find: bool = True) -> Document:
        roots = self.some(["name", "qty", "price", "address", "items", "tags", "scores", "route"])
        parts = {"address": ["address", "address.city"], "items": ["items", "items.sku", "items.qty"]}
        shown = self.pick([1, 1, 0])
        projection: Document = {self.pick(parts.get(root, [root])): shown for root in roots}
        array = self.pick(ARRAYS)
        if of_find and array not in roots and self.chance(0.3):
            slices = [{"$slice": self.pick([1, -2, [1, 1], [-2, 5]])}, {"$elemMatch": self.element(array)}]
            projection[array] = self.pick(slices)
        if shown and self.chance(0.2):
            projection["computed"] = {"$ifNull": [self.expression(1), None]}
        return {"_id": 0, **projection} if self.chance(0.2) else projection

    def sort(self) -> Document:
        """Ends with `_id`, so that the order is defined."""
        paths = self.some(SINGLE, 0, 2) if self.chance(0.7) else [self.pick(ARRAYS + ELEMENTS)]
        return {path: self.pick([1, -1]) for path in [*paths, "_id"]}

    def collation(self) -> Document:
        options: Document = self.pick(
            [{"strength": 1}, {"strength": 2}, {"numericOrdering": True}, {"caseFirst": "upper"}, {}]
        )
        return {"locale": self.pick(["en", "en", "de", "sv"]), **options}

    def index(self, number: int) -> Document:
        """With at most one array, and none that it could refuse."""
        paths = [self.pick(PATHS)] if self.chance(0.6) else self.some(SINGLE, 2, 2)
        options = self.one(
            dict,
            dict,
            dict,
            lambda: {"sparse": True},
            lambda: {
                "partialFilterExpression": self.pick(
                    [{"qty": {"$gt": 2}}, {"status": "paid"}, {"at": {"$exists": True}}]
                )
            },
            lambda: {"collation": self.collation()},
        )
        return {"key": {path: self.pick([1, 1, -1]) for path in paths}, "name": f"index{number}", **options}
