"""Aggregation expressions, by the type of their result."""

from typing import Any

from generate.values import ARRAYS, DATES, NAMES, NUMBERS, PATHS, PATTERNS, TEXTS, Values

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "+05:30"]
UNITS = ["year", "quarter", "month", "week", "day", "hour", "minute", "second"]
COMPARISONS = ["$eq", "$ne", "$gt", "$gte", "$lt", "$lte"]
DATE_PARTS = [
    "$year",
    "$month",
    "$dayOfMonth",
    "$dayOfWeek",
    "$dayOfYear",
    "$hour",
    "$week",
    "$isoWeek",
    "$isoWeekYear",
]


class Expressions(Values):
    """`depth` is the number of further levels of operators."""

    def expression(self, depth: int = 2) -> Any:
        return self.pick(
            [self.numeric, self.numeric, self.textual, self.boolean, self.dated, self.listed, self.mixed]
        )(depth)

    def field(self, paths: list[str]) -> str:
        return "$" + self.pick(paths)

    def numeric(self, depth: int) -> Any:
        if depth == 0:
            return self.field(NUMBERS) if self.chance(0.6) else self.number()
        inner = depth - 1
        return self.one(
            lambda: self.numeric(0),
            lambda: {self.pick(["$add", "$multiply"]): self.several(lambda: self.numeric(inner), 2)},
            lambda: {"$subtract": [self.numeric(inner), self.numeric(inner)]},
            lambda: {self.pick(["$divide", "$mod"]): [self.numeric(inner), self.pick([2, 3, 0.5, 100])]},
            lambda: {self.pick(["$abs", "$ceil", "$floor"]): self.numeric(inner)},
            lambda: {self.pick(["$round", "$trunc"]): [self.numeric(inner), self.pick([0, 1, 2, -1])]},
            lambda: {"$pow": [self.field(["qty"]), self.pick([0, 2, 3])]},
            lambda: {
                self.pick(["$sum", "$avg", "$min", "$max"]): self.field(
                    ["scores", "items.qty", "items.price"]
                )
            },
            lambda: {
                self.pick(["$sum", "$avg", "$min", "$max"]): self.several(lambda: self.numeric(inner), 2)
            },
            lambda: {"$size": {"$ifNull": [self.listed(inner), []]}},
            lambda: {self.pick(["$strLenCP", "$strLenBytes"]): {"$ifNull": [self.textual(inner), ""]}},
            lambda: {
                self.pick(["$indexOfCP", "$strcasecmp"]): [self.textual(inner), self.pick(["a", "ada", ""])]
            },
            lambda: {"$indexOfArray": [self.listed(inner), self.operand("scores")]},
            lambda: {self.pick(DATE_PARTS): {"date": self.dated(inner), "timezone": self.pick(ZONES)}},
            lambda: {
                "$dateDiff": {
                    "startDate": self.dated(inner),
                    "endDate": self.date(),
                    "unit": self.pick(UNITS),
                }
            },
            lambda: {"$cmp": [self.mixed(inner), self.mixed(inner)]},
            lambda: {self.pick(["$toInt", "$toLong", "$toDouble", "$toDecimal"]): self.numeric(inner)},
            lambda: {
                "$reduce": {"input": "$scores", "initialValue": 0, "in": {"$add": ["$$value", "$$this"]}}
            },
        )

    def textual(self, depth: int) -> Any:
        if depth == 0:
            return self.field(TEXTS) if self.chance(0.7) else self.pick(NAMES)
        inner = depth - 1
        formats = ["%Y-%m-%d", "%H:%M:%S.%L", "%G-W%V-%u", "%j %U %w", "%d %b %Y %z"]
        return self.one(
            lambda: self.textual(0),
            lambda: {"$concat": self.several(lambda: self.textual(inner), 2)},
            lambda: {self.pick(["$toLower", "$toUpper"]): self.textual(inner)},
            lambda: {self.pick(["$trim", "$ltrim", "$rtrim"]): {"input": self.textual(inner)}},
            lambda: {"$substrCP": [self.textual(inner), self.pick([0, 1, 5]), self.pick([0, 2, 9])]},
            lambda: {
                self.pick(["$replaceOne", "$replaceAll"]): {
                    "input": self.textual(inner),
                    "find": "a",
                    "replacement": "-",
                }
            },
            lambda: {"$toString": self.pick([self.numeric, self.dated, self.boolean])(inner)},
            lambda: {"$type": self.mixed(inner)},
            lambda: {
                "$dateToString": {
                    "date": self.dated(inner),
                    "format": self.pick(formats),
                    "timezone": self.pick(ZONES),
                }
            },
        )

    def boolean(self, depth: int) -> Any:
        inner = max(depth - 1, 0)
        path = self.pick(NUMBERS + TEXTS + DATES)
        if depth == 0:
            return {self.pick(COMPARISONS): [f"${path}", {"$literal": self.of(path)}]}
        return self.one(
            lambda: self.boolean(0),
            lambda: {self.pick(COMPARISONS): [self.numeric(inner), self.numeric(inner)]},
            lambda: {self.pick(COMPARISONS): [self.mixed(inner), self.mixed(inner)]},
            lambda: {self.pick(["$and", "$or"]): self.several(lambda: self.boolean(inner), 1)},
            lambda: {self.pick(["$not", "$isNumber", "$isArray", "$toBool"]): [self.mixed(inner)]},
            lambda: {"$in": [self.operand("tags"), {"$ifNull": [self.listed(inner), []]}]},
            lambda: {
                self.pick(["$setIsSubset", "$setEquals"]): [{"$ifNull": ["$tags", []]}, self.of("tags")]
            },
            lambda: {
                self.pick(["$anyElementTrue", "$allElementsTrue"]): [{"$ifNull": [self.listed(inner), []]}]
            },
            lambda: {"$regexMatch": {"input": self.textual(inner), "regex": self.pick(PATTERNS)}},
        )

    def dated(self, depth: int) -> Any:
        if depth == 0:
            return self.field(DATES) if self.chance(0.8) else self.date()
        start, unit, zone = self.dated(depth - 1), self.pick(UNITS), self.pick(ZONES)
        texts = ["2024-02-29", "2024-03-31T02:30:00", "2023-12-31T23:59:59.5+01:00", "July 4, 2021", "soon"]
        return self.one(
            lambda: start,
            lambda: {
                self.pick(["$dateAdd", "$dateSubtract"]): {
                    "startDate": start,
                    "unit": unit,
                    "amount": self.small(),
                    "timezone": zone,
                }
            },
            lambda: {
                "$dateTrunc": {
                    "date": start,
                    "unit": unit,
                    "binSize": self.pick([1, 1, 2, 15]),
                    "timezone": zone,
                }
            },
            lambda: {self.pick(["$add", "$subtract"]): [start, self.pick([1000, 86_400_000, 0.5, "$qty"])]},
            lambda: {
                "$dateFromParts": {
                    "year": 2024,
                    "month": self.small(),
                    "day": self.pick([1, 31, "$qty"]),
                    "timezone": zone,
                }
            },
            lambda: {"$dateFromString": {"dateString": self.pick(texts), "onError": None}},
            lambda: {"$toDate": self.field(["ref", "at"])},
        )

    def listed(self, depth: int) -> Any:
        if depth == 0:
            return self.field([*ARRAYS, "items.qty", "items.sku"])
        inner = depth - 1
        line = {"$multiply": ["$$this.qty", "$$this.price"]}
        sets = ["$setUnion", "$setIntersection", "$setDifference"]
        return self.one(
            lambda: self.listed(0),
            lambda: self.several(lambda: self.expression(inner)),
            lambda: {"$concatArrays": [self.listed(inner), self.listed(inner)]},
            lambda: {"$slice": [self.listed(inner), *self.pick([[2], [-1], [1, 2], [-5, 1]])]},
            lambda: {"$reverseArray": self.listed(inner)},
            lambda: {
                "$filter": {
                    "input": self.listed(inner),
                    "cond": {self.pick(COMPARISONS): ["$$this", self.small()]},
                }
            },
            lambda: {"$map": {"input": "$items", "in": self.pick([line, "$$this.sku"])}},
            lambda: {"$split": [self.textual(inner), self.pick([" ", "a"])]},
            lambda: {"$range": [0, self.pick([3, -2, "$qty"])]},
            lambda: {"$zip": {"inputs": ["$tags", "$scores"], "useLongestLength": self.chance(0.5)}},
            lambda: {"$sortArray": {"input": {self.pick(sets): ["$tags", self.of("tags")]}, "sortBy": 1}},
            lambda: {
                "$sortArray": {"input": "$items", "sortBy": {self.pick(["qty", "sku"]): self.pick([1, -1])}}
            },
            lambda: {
                self.pick(["$firstN", "$lastN"]): {"input": {"$ifNull": [self.listed(inner), []]}, "n": 2}
            },
            lambda: {"$objectToArray": "$address"},
            lambda: {"$regexFindAll": {"input": self.textual(inner), "regex": self.pick(PATTERNS)}},
        )

    def mixed(self, depth: int) -> Any:
        if depth == 0:
            return self.field(PATHS) if self.chance(0.8) else {"$literal": self.anything()}
        inner = depth - 1
        types = ["int", "long", "double", "decimal", "string", "bool", "date", "objectId"]
        return self.one(
            lambda: self.mixed(0),
            lambda: {
                "$cond": [self.boolean(inner), self.expression(inner), self.pick([0, None, "$$REMOVE"])]
            },
            lambda: {"$ifNull": [self.mixed(inner), self.expression(inner)]},
            lambda: {
                "$switch": {
                    "branches": [{"case": self.boolean(inner), "then": self.expression(inner)}],
                    "default": 0,
                }
            },
            lambda: {"$arrayElemAt": [self.listed(inner), self.small()]},
            lambda: {self.pick(["$first", "$last"]): [self.listed(inner)]},
            lambda: {"$mergeObjects": ["$address", {"zip": self.expression(inner)}]},
            lambda: {
                "$convert": {
                    "input": self.mixed(inner),
                    "to": self.pick(types),
                    "onError": "error",
                    "onNull": "null",
                }
            },
            lambda: {"$let": {"vars": {"v": self.expression(inner)}, "in": ["$$v", {"$type": "$$v"}]}},
            lambda: {"$getField": {"field": "city", "input": "$address"}},
            lambda: {"$dateToParts": {"date": self.dated(inner), "iso8601": self.chance(0.5)}},
            lambda: {"$regexFind": {"input": self.textual(inner), "regex": self.pick(PATTERNS)}},
        )
