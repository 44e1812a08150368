"""Updates: operators, replacements and pipelines."""

from typing import Any

from case import Document
from generate.queries import Queries
from generate.values import ARRAYS, NUMBERS, SINGLE


class Updates(Queries):
    def statement(self) -> Document:
        """`q`, `u` and `arrayFilters`."""
        if self.chance(0.2):
            return self._positional()
        change = self.one(self._operators, self._operators, self._operators, self._stages, self._replacement)
        return {"q": self.filter() if self.chance(0.6) else {"_id": self.small()}, "u": change}

    def _replacement(self) -> Document:
        return {name: self.of(name) for name in self.some(["name", "qty", "tags", "address"])}

    def _stages(self) -> list[Document]:
        stage = self.one(
            lambda: {"$set": {self.pick([*SINGLE, "total"]): self.expression(1)}},
            lambda: {"$set": {self.pick([*SINGLE, "total"]): self.expression(2)}},
            lambda: {"$unset": self.some(SINGLE, 1, 1)},
            lambda: {"$replaceWith": {"$mergeObjects": [{"status": "new", "qty": 0}, "$$ROOT"]}},
        )
        return [stage]

    def _operators(self) -> Document:
        update: Document = {}
        for operator, path, argument in self.several(self._modifier, 1, 2):
            update.setdefault(operator, {})[path] = argument
        return update

    def _modifier(self) -> tuple[str, str, Any]:
        path, number, array = (
            self.pick([*SINGLE, *ARRAYS, "scores.4", "items.0.qty"]),
            self.pick(NUMBERS),
            self.pick(ARRAYS),
        )
        elements = self.several(lambda: self.of(f"{array}.0"))
        order: Any = {"qty": -1, "sku": 1} if array == "items" else self.pick([1, -1])
        options = self.some(
            [("$slice", self.pick([0, 2, -2])), ("$sort", order), ("$position", self.small())], 0, 2
        )
        modifier: tuple[str, str, Any] = self.one(
            lambda: (self.pick(["$set", "$set", "$setOnInsert", "$min", "$max"]), path, self.of(path)),
            lambda: (self.pick(["$set", "$set", "$setOnInsert", "$min", "$max"]), path, self.of(path)),
            lambda: ("$unset", path, ""),
            lambda: (self.pick(["$inc", "$inc", "$mul"]), number, self.number()),
            lambda: ("$rename", self.pick(SINGLE), self.pick(["title", "address.town", "qty"])),
            lambda: ("$bit", "qty", {self.pick(["and", "or", "xor"]): self.small()}),
            lambda: (self.pick(["$push", "$addToSet"]), array, self.of(f"{array}.0")),
            lambda: ("$push", array, {"$each": elements, **dict(options)}),
            lambda: ("$addToSet", array, {"$each": elements}),
            lambda: ("$pop", array, self.pick([1, -1])),
            lambda: ("$pull", array, self.element(array) if self.chance(0.6) else self.of(f"{array}.0")),
            lambda: ("$pullAll", array, elements),
        )
        return modifier

    def _positional(self) -> Document:
        array = self.pick(["items", "items", "scores", "tags"])
        inner = ".qty" if array == "items" else ""
        operator, argument = self.pick(
            [("$set", 9), ("$unset", ""), ("$max", 3), ("$set" if array == "tags" else "$inc", 1)]
        )
        tested = self.pick([".sku", ".qty"]) if array == "items" else ""
        condition = self.condition(array + (tested or ".0"))
        marker = self.pick(["$", "$", "$[]", "$[e]"])
        statement: Document = {
            "q": {"_id": self.small()},
            "u": {operator: {f"{array}.{marker}{inner}": argument}},
        }
        if marker == "$":
            found = {array + tested: self.of(array + (tested or ".0"))}
            statement["q"] = found if self.chance(0.5) else {array: {"$elemMatch": self.element(array)}}
        elif marker == "$[e]":
            statement["arrayFilters"] = [{f"e{tested}": condition}]
        return statement
