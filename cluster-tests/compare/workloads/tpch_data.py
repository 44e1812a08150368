"""Tables like those of TPC-H, one collection each, with indexes on their keys.

They have its columns, proportions and ranges, but other random numbers and texts, and doubles for its
decimals. So results can't be compared with published ones.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from itertools import product
from random import Random

from case import Document
from workloads.turns import Sides, load

NATIONS = {
    "AFRICA": ["ALGERIA", "ETHIOPIA", "KENYA", "MOROCCO", "MOZAMBIQUE"],
    "AMERICA": ["ARGENTINA", "BRAZIL", "CANADA", "PERU", "UNITED STATES"],
    "ASIA": ["CHINA", "INDIA", "INDONESIA", "JAPAN", "VIETNAM"],
    "EUROPE": ["FRANCE", "GERMANY", "ROMANIA", "RUSSIA", "UNITED KINGDOM"],
    "MIDDLE EAST": ["EGYPT", "IRAN", "IRAQ", "JORDAN", "SAUDI ARABIA"],
}
COLOURS = ["green", "forest", *(f"shade{number}" for number in range(90))]
WORDS = ["special", "requests", "Customer", "Complaints", *(f"word{number}" for number in range(36))]
TODAY = datetime(1995, 6, 17)


def _combined(*parts: str) -> list[str]:
    return [" ".join(words) for words in product(*(part.split() for part in parts))]


TYPES = _combined(
    "STANDARD SMALL MEDIUM LARGE ECONOMY PROMO",
    "ANODIZED BURNISHED PLATED POLISHED BRUSHED",
    "TIN NICKEL BRASS STEEL COPPER",
)
CONTAINERS = _combined("SM LG MED JUMBO WRAP", "CASE BOX BAG JAR PKG PACK CAN DRUM")


class Tables:
    def __init__(self, factor: float) -> None:
        self._random = Random(1)
        self._suppliers = max(25, round(10_000 * factor))
        self._parts = 20 * self._suppliers
        self._customers = 15 * self._suppliers

    def load(self, sides: Sides) -> None:
        if all("lineitem" in side.list_collection_names() for side in sides):
            return
        load(sides, "region", ({"_id": key, "name": name} for key, name in enumerate(NATIONS)))
        nations = enumerate(name for names in NATIONS.values() for name in names)
        load(sides, "nation", ({"_id": key, "name": name, "regionkey": key // 5} for key, name in nations))
        load(
            sides,
            "supplier",
            (self._company("Supplier", key) for key in range(self._suppliers)),
            ["nationkey"],
        )
        load(sides, "customer", map(self._customer, range(self._customers)), ["nationkey"])
        load(sides, "part", map(self._part, range(self._parts)))
        load(sides, "partsupp", map(self._offer, range(4 * self._parts)), ["partkey suppkey", "suppkey"])
        orders = [self._order(key) for key in range(10 * self._customers)]
        load(sides, "orders", (order for order, _ in orders), ["custkey"])
        load(
            sides,
            "lineitem",
            (line for _, lines in orders for line in lines),
            ["orderkey", "partkey suppkey"],
        )

    def _comment(self, words: int) -> str:
        return " ".join(self._random.choices(WORDS, k=words))

    def _company(self, kind: str, key: int) -> Document:
        nation = self._random.randrange(25)
        return {
            "_id": key,
            "name": f"{kind}#{key:09}",
            "address": self._random.randbytes(12).hex(),
            "nationkey": nation,
            "phone": f"{nation + 10}-{self._random.randrange(10**10):010}",
            "acctbal": self._random.randint(-99_999, 999_999) / 100,
            "comment": self._comment(9),
        }

    def _customer(self, key: int) -> Document:
        segment = self._random.choice(["AUTOMOBILE", "BUILDING", "FURNITURE", "HOUSEHOLD", "MACHINERY"])
        return self._company("Customer", key) | {"mktsegment": segment}

    def _part(self, key: int) -> Document:
        random = self._random
        maker = random.randint(1, 5)
        return {
            "_id": key,
            "name": " ".join(random.sample(COLOURS, 5)),
            "mfgr": f"Manufacturer#{maker}",
            "brand": f"Brand#{maker}{random.randint(1, 5)}",
            "type": random.choice(TYPES),
            "size": random.randint(1, 50),
            "container": random.choice(CONTAINERS),
            "retailprice": _price(key),
            "comment": self._comment(2),
        }

    def _keys_of(self, offer: int) -> Document:
        part, number = divmod(offer, 4)
        return {"partkey": part, "suppkey": (part + number * (self._suppliers // 4)) % self._suppliers}

    def _offer(self, key: int) -> Document:
        return {
            "_id": key,
            **self._keys_of(key),
            "availqty": self._random.randint(1, 9999),
            "supplycost": self._random.randint(100, 100_000) / 100,
            "comment": self._comment(18),
        }

    def _order(self, key: int) -> tuple[Document, list[Document]]:
        random = self._random
        date = datetime(1992, 1, 1) + timedelta(random.randrange(2406))
        lines = list(self._lines(key, date))
        states = {line["linestatus"] for line in lines}
        order = {
            "_id": key,
            # A third of the customers have no orders.
            "custkey": 3 * random.randrange(self._customers // 3) + random.randint(1, 2),
            "orderstatus": states.pop() if len(states) == 1 else "P",
            "totalprice": round(sum(line["extendedprice"] for line in lines), 2),
            "orderdate": date,
            "orderpriority": random.choice(["1-URGENT", "2-HIGH", "3-MEDIUM", "4-NOT SPECIFIED", "5-LOW"]),
            "clerk": f"Clerk#{random.randrange(1000):09}",
            "shippriority": 0,
            "comment": self._comment(7),
        }
        return order, lines

    def _lines(self, order: int, date: datetime) -> Iterator[Document]:
        random = self._random
        for number in range(random.randint(1, 7)):
            keys = self._keys_of(random.randrange(4 * self._parts))
            quantity = random.randint(1, 50)
            shipped = date + timedelta(random.randint(1, 121))
            received = shipped + timedelta(random.randint(1, 30))
            yield {
                "_id": 8 * order + number,
                "orderkey": order,
                **keys,
                "linenumber": number + 1,
                "quantity": quantity,
                "extendedprice": round(quantity * _price(keys["partkey"]), 2),
                "discount": random.randint(0, 10) / 100,
                "tax": random.randint(0, 8) / 100,
                "returnflag": random.choice("RA") if received <= TODAY else "N",
                "linestatus": "O" if shipped > TODAY else "F",
                "shipdate": shipped,
                "commitdate": date + timedelta(random.randint(30, 90)),
                "receiptdate": received,
                "shipinstruct": random.choice(
                    ["DELIVER IN PERSON", "COLLECT COD", "NONE", "TAKE BACK RETURN"]
                ),
                "shipmode": random.choice(["REG AIR", "AIR", "RAIL", "SHIP", "TRUCK", "MAIL", "FOB"]),
                "comment": self._comment(4),
            }


def _price(part: int) -> float:
    return (90_000 + part // 10 % 20_001 + 100 * (part % 1000)) / 100
