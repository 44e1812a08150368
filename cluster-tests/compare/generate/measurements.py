"""Measurements whose fields drift, repeat, jump and go missing, for all of MongoDB's compressions."""

from collections.abc import Callable, Iterator
from random import Random

from bson import Binary, Code, DatetimeMS, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp

from case import Document

START_MS = 1_767_225_600_000

_TYPES: list[Callable[[int], object]] = [
    lambda n: n % 2**32 - 2**31,
    lambda n: Int64(n % 2**64 - 2**63),
    lambda n: n % 10**12 / 10 ** (n % 5),
    lambda n: n % 10**12 / -100,
    lambda n: n / 7,
    lambda n: (1, 1.5, -0.0, float("inf"), float("nan"), Int64(2), 1e-8)[n % 7],
    lambda n: Decimal128(f"{n % 10**30}E-{n // 50 % 3}"),
    lambda n: n % 2 == 0,
    lambda n: f"ü{n % 10**16}",
    lambda n: f"{n % 100:02} and its tail",
    lambda n: "abcdefghijklmnopqrs"[: n % 20],
    lambda n: Code(f"f({n % 1000})"),
    lambda n: Binary((n % 2**128).to_bytes(16), 4),
    lambda n: (n % 2**24).to_bytes(3, "little"),
    lambda n: ObjectId((n // 9 % 2**32).to_bytes(4) + b"fixed" + (n % 2**24).to_bytes(3)),
    lambda n: DatetimeMS(n % 2**45 - 2**20),
    lambda n: Timestamp(n // 5 % 2**31 + 1, n % 5),
    lambda n: (None, MinKey(), MaxKey(), Regex("^a", "i"))[n // 200 % 4],
]


def _values(random: Random, depth: int) -> Iterator[object]:
    if depth < 3 and random.random() < 0.35:
        is_array = random.random() < 0.4
        for fields in _documents(random, depth + 1, random.randrange(4)):
            yield list(fields.values())[: random.choice([1, 9, 9, 9])] if is_array else fields
    make, number = random.choice(_TYPES), random.getrandbits(random.choice([3, 40]))
    while True:
        step, spread = random.choice([0, 1]), random.choice([0, 0, 1, 2 ** random.randrange(30)])
        shift = random.choice([0, 0, 0, random.randrange(100)])
        for _ in range(random.choice([3, 30, 400])):
            number += step + random.randint(-spread, spread) << shift
            yield make(number)


def _documents(random: Random, depth: int, fields: int) -> Iterator[Document]:
    columns = {
        f"f{place}": (_values(random, depth), random.choice([1, 1, 1, 0.9, 0.002])) for place in range(fields)
    }
    while True:
        yield {name: next(values) for name, (values, share) in columns.items() if random.random() < share}


def measurements(random: Random, sensor: int) -> Iterator[Document]:
    """One series without an end, for `timeField: "at"` and `metaField: "of"`."""
    jitter = random.choice([1, 1, 5000])
    for number, fields in enumerate(_documents(random, 0, 3)):
        at = DatetimeMS(START_MS + number * 1000 + random.randrange(jitter))
        yield {"_id": number, "at": at, "of": {"sensor": sensor}, **fields}
