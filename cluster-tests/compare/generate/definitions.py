"""Collections with unusual names, options, indexes and documents. MongoDB refuses many of them."""

from random import Random
from typing import Any

from bson import Code, DatetimeMS, DBRef, Int64, Regex, Timestamp

from case import Document
from generate.values import Values
from wrong import language
from wrong.variants import VALUES

NAMES = ["a", "b", "c", "a.b", "0", "", "$x", "ü", "two words", "language"]
PATHS = ["a", "b", "c", "a.b", "a.0", "0", "ü", "a.$id", "_id", "at", "place"]
COLLATIONS = [
    {"locale": "simple"},
    {"locale": "de", "strength": 1},
    {"locale": "en", "numericOrdering": True, "caseFirst": "upper"},
    {"locale": "fr_CA"},
    {"locale": "zh@collation=unihan"},
    {"locale": "haw"},
]
ENGINE = {"wiredTiger": {"configString": "block_compressor=zstd"}}
STAGES = [*language.uses(language.STAGES)]


class Definitions(Values):
    def __init__(self, number: int, seed: int) -> None:
        super().__init__(Random(f"{seed} {number}"))
        self.database = self.pick(["plain"] * 30 + ["shop:eu", "<a|b>", "ü-1", "why?", "all*"])
        self.name = f"c{number}" + self.pick([""] * 20 + [".x", " y", "é", "/z", "\\", "%41", "$", "n" * 200])

    def commands(self) -> list[Document]:
        options = self.one(
            dict, dict, self._validated, self._capped, self._clustered, self._series, self._view
        )
        options |= self._maybe(0.15, collation=self.pick(COLLATIONS)) | self._maybe(
            0.01, storageEngine=ENGINE
        )
        # This crashes MongoDB 8.3.7.
        if "timeseries" in options and options.get("collation") == {"locale": "simple"}:
            del options["collation"]
        indexes = [self._index() | {"name": f"i{number}"} for number in range(self.pick([0, 1, 2, 3]))]
        # So can an area in the filter of a time series' index.
        if "timeseries" in options:
            indexes = [index for index in indexes if "$geo" not in str(index.get("partialFilterExpression"))]
        documents = self.several(self._document, 1, 8)
        # As drivers send them: only a time series keeps documents without one.
        if self.chance(0.9):
            documents = [{"_id": number} | document for number, document in enumerate(documents)]
        insert = {"documents": documents, "ordered": False}
        return [
            {"create": self.name, **options},
            *({"createIndexes": self.name, "indexes": [index]} for index in indexes),
            {"insert": self.name, **insert, "bypassDocumentValidation": True},
        ]

    def _maybe(self, probability: float, **fields: object) -> Document:
        return {name: value for name, value in fields.items() if self.chance(probability)}

    def _filter(self) -> Document:
        condition = {
            self.pick(PATHS): self.pick(
                [*language.uses(language.CONDITIONS), {"$in": [Regex("a"), 1]}, *VALUES[:9]]
            )
        }
        return self.pick([condition] * 4 + [{"$or": [condition, {"b": 1}]}, self.pick(language.FILTERS)])

    def _validated(self) -> Document:
        expression = {"$expr": self.pick([*language.uses(language.EXPRESSIONS)])}
        return {"validator": self.pick([self._filter(), expression])} | self._maybe(
            0.4,
            validationLevel=self.pick(["off", "moderate", "strict"]),
            validationAction=self.pick(["warn", "error", "errorAndLog"]),
            changeStreamPreAndPostImages={"enabled": self.chance(0.8)},
        )

    def _capped(self) -> Document:
        return {"capped": True, "size": self.pick([1, 4097, 2**40])} | self._maybe(0.5, max=self.pick([0, 3]))

    def _lifetime(self) -> Document:
        # No document is older.
        return self._maybe(0.2, expireAfterSeconds=self.pick([2**31 - 1, 2.1e9, Int64(2**31 - 2), 2**33]))

    def _clustered(self) -> Document:
        index = {"key": {"_id": 1}, "unique": True} | self._maybe(0.5, name="own")
        return {"clusteredIndex": index} | self._lifetime()

    def _series(self) -> Document:
        spans: list[Document] = [
            {},
            {"granularity": "hours"},
            {"bucketMaxSpanSeconds": 7, "bucketRoundingSeconds": 7},
        ]
        series = {"timeField": "at"} | self._maybe(0.8, metaField=self.pick(["a", "ü"])) | self.pick(spans)
        return {"timeseries": series} | self._lifetime()

    def _view(self) -> Document:
        return {"viewOn": "absent", "pipeline": self.several(lambda: self.pick(STAGES), 0, 2)}

    def _index(self) -> Document:
        kinds = [1, 1, 1, -1, -1, 2.5, Int64(-3), "hashed", "text", "2dsphere", "2d"]
        key = {path: self.pick(kinds) for path in self.some(PATHS, 1, 2)}
        key = self.pick([key] * 6 + [{"$**": 1}, {"b": 1, "a.$**": -1}, {"$**": "text"}])
        index = {"key": key} | self._lifetime() | self._maybe(0.3, partialFilterExpression=self._filter())
        index |= self._maybe(0.12, unique=True, sparse=1, hidden=True, collation=self.pick(COLLATIONS))
        return index | self._maybe(
            0.03,
            v=1,
            background=True,
            bits=12,
            default_language="de",
            prepareUnique=True,
            storageEngine=ENGINE,
        )

    def _deep(self) -> Any:
        value: Any = 1
        for _ in range(self.pick([99, 100, 150, 170, 179])):
            value = {"k": value} if self.chance(0.9) else [value]
        return value

    def _value(self) -> Any:
        special = [
            DBRef("c", 1),
            DBRef("c", "x", "d", note=1),
            Code("f", {"x": 1}),
            Timestamp(0, 0),
            -0.0,
            "x" * 5000,
        ]
        if self.chance(0.02):
            return self._deep()
        return self.one(
            lambda: self.pick(VALUES),
            lambda: self.pick(VALUES),
            lambda: self.pick(special),
            self.small,
            lambda: self.several(self._value),
            lambda: {name: self._value() for name in self.some(NAMES, 0, 2)},
        )

    def _document(self) -> Document:
        places = [
            language.POINT,
            language.AREA,
            [1, 2],
            [[1, 2], [3, 4]],
            {"x": 1, "y": 2},
            {"x": 1, "y": 2} | language.POINT,
        ]
        document = self._maybe(0.7, _id=self._value(), place=self.pick(places))
        document["at"] = DatetimeMS(self.pick([1_700_000_000_000, 1_700_000_001_000, 2**42]))
        return document | {name: self._value() for name in self.some(NAMES)}
