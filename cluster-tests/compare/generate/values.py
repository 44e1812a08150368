"""Documents and their values. Most have the usual type; some are missing, null, or of another one."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, TypeVar

from bson import Binary, DatetimeMS, Decimal128, Int64, ObjectId, Regex

from case import Document

T = TypeVar("T")

NAMES = [
    "Ada",
    "ada",
    "Bob",
    "Émile",
    "emile",
    "Zoë",
    "de la Cruz",
    " Li ",
    "",
    "O'Neil",
    "item 10",
    "item 9",
]
STATUSES = ["new", "paid", "sent", "Paid"]
TAGS = ["red", "sale", "gift", "big", "Sale"]
SKUS = ["tea", "cup", "pot"]
PATTERNS = [
    "^a",
    "a$",
    "e.*l",
    "^(new|paid)$",
    r"\d+",
    r"\bl",
    "[A-Z]",
    "^.{3}$",
    "é",
    r"^\s|\s$",
    "(?=a)",
    "^sa",
]
DAY = 86_400_000

# The paths of an order, by the type that they usually have.
NUMBERS = ["qty", "price", "rating", "address.zip"]
TEXTS = ["name", "status", "address.city"]
DATES = ["at"]
ARRAYS = ["tags", "scores", "items", "route"]
ELEMENTS = [
    "items.sku",
    "items.qty",
    "items.price",
    "items.0.qty",
    "scores.0",
    "scores.1",
    "tags.0",
    "route.0",
]
OTHERS = ["paid", "customer", "address", "ref", "absent"]
SINGLE = NUMBERS + TEXTS + DATES + OTHERS
PATHS = SINGLE + ARRAYS + ELEMENTS


class Values:
    def __init__(self, random: Random) -> None:
        self.random = random

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, choices: Sequence[T]) -> T:
        return self.random.choice(choices)

    def one(self, *makers: Callable[[], Any]) -> Any:
        return self.pick(makers)()

    def several(self, make: Callable[[], T], least: int = 0, most: int = 3) -> list[T]:
        return [make() for _ in range(self.random.randint(least, most))]

    def some(self, choices: Sequence[T], least: int = 1, most: int = 3) -> list[T]:
        return self.random.sample(choices, self.random.randint(least, most))

    def small(self) -> int:
        return self.random.randint(-1, 6)

    def number(self) -> Any:
        if self.chance(0.03):
            return self.pick(
                [2**31 - 1, Int64(2**53 + 1), Int64(2**62), -0.0, 1e18, float("nan"), float("inf")]
            )
        return self.one(
            self.small,
            self.small,
            self.small,
            lambda: Int64(self.small()),
            lambda: self.small() / 2,
            lambda: self.pick([0.1, 19.99, 2.675, 1234.5]),
            lambda: Decimal128(self.pick(["19.99", "2.50", "0.1", "5", "-3.005", "0.00"])),
        )

    def date(self) -> DatetimeMS:
        day = self.pick([-400, 0, 18_321, 19_722, 19_723, 19_782, 19_813, 20_023, 20_088])
        return DatetimeMS(day * DAY + self.pick([0, 3_600_000, 45_296_789, DAY - 1]))

    def object_id(self) -> ObjectId:
        return ObjectId(f"{self.pick(['5f', '65'])}{self.random.randint(0, 3):022x}")

    def regex(self) -> Regex[str]:
        return Regex(self.pick(PATTERNS), self.pick(["", "", "i"]))

    def anything(self) -> Any:
        constants: list[Any] = [
            None,
            None,
            True,
            False,
            "5",
            "",
            [],
            [None],
            [1, 2],
            {},
            {"qty": 1},
            Binary(b"ab", 128),
        ]
        return self.one(lambda: self.pick(constants), lambda: self.pick(constants), self.number, self.date)

    def item(self) -> Document:
        return self._record("items.", ["sku", "qty", "price"])

    def of(self, path: str) -> Any:
        """A value that `path` may have."""
        if self.chance(0.04):
            return self.anything()
        match path:
            case "name":
                return self.pick(NAMES)
            case "status":
                return self.pick(STATUSES)
            case "address.city":
                return self.pick(["Oslo", "oslo", "Köln", "Lyon"])
            case "items.sku":
                return self.pick(SKUS)
            case "tags.0":
                return self.pick(TAGS)
            case "at":
                return self.date()
            case "paid":
                return self.chance(0.5)
            case "ref":
                return self.object_id()
            case "qty" | "items.qty" | "items.0.qty" | "customer" | "_id" | "address.zip" | "route.0.0":
                return self.small()
            case "address":
                return self._record("address.", ["city", "zip"])
            case "items.0":
                return self.item()
            case "route.0":
                return [self.small(), self.small()]
            case "tags" | "scores" | "items" | "route":
                return self.several(lambda: self.of(f"{path}.0"))
        return self.number()

    def operand(self, path: str) -> Any:
        """What a filter compares `path` with: for an array, mostly an element."""
        return self.of(f"{path}.0" if path in ARRAYS and self.chance(0.8) else path)

    def order(self, number: int) -> Document:
        names = [
            "name",
            "status",
            "qty",
            "price",
            "rating",
            "at",
            "paid",
            "customer",
            "ref",
            "address",
            *ARRAYS,
        ]
        return {"_id": number, **self._record("", names)}

    def customer(self, number: int) -> Document:
        return {"_id": number, **self._record("", ["name", "tags", "customer", "qty"])}

    def _record(self, prefix: str, names: list[str]) -> Document:
        return {name: self.of(prefix + name) for name in names if self.chance(0.9)}
