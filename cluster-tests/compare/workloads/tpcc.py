"""A mix like TPC-C's: its five transactions in its proportions, on one warehouse, with one client.

It has fewer columns and no pauses, so results can't be compared with published ones. Both servers get the
same transactions in the same order, so they must read the same values and end with the same documents.
"""

import statistics
from collections.abc import Iterator
from functools import partial
from random import Random

from pymongo import UpdateOne
from pymongo.client_session import ClientSession
from pymongo.database import Database

from case import Document
from workloads.turns import Sides, Timing, load, seconds_of

DISTRICTS = 10
TRANSACTIONS = 1000
SHARES = {"new_order": 45, "payment": 43, "order_status": 4, "delivery": 4, "stock_level": 4}


def run(sides: Sides, scale: float, seed: int) -> Iterator[Timing]:
    items, customers = max(100, round(20_000 * scale)), max(10, round(600 * scale))
    for side in sides:
        side.client.drop_database(side.name)
    _load(sides, items, customers)
    kinds = Random(seed).choices(list(SHARES), list(SHARES.values()), k=TRANSACTIONS)
    terminals = [Terminal(side, items, customers) for side in sides]
    seconds = [
        [seconds_of(partial(terminal.run, kind, f"{seed}.{number}")) for terminal in terminals]
        for number, kind in enumerate(kinds)
    ]
    is_equal = terminals[0].outcome() == terminals[1].outcome()
    for name in SHARES:
        pairs = [pair for kind, pair in zip(kinds, seconds, strict=True) if kind == name]
        ours, theirs = (statistics.median(pair[side] for pair in pairs) * 1e3 for side in (0, 1))
        yield Timing(name.replace("_", " "), ours, theirs, is_equal)


def _load(sides: Sides, items: int, customers: int) -> None:
    load(sides, "warehouses", [{"_id": 0, "tax": 7, "paid": 0}])
    load(sides, "districts", ({"_id": key, "paid": 0, "orders": 0} for key in range(DISTRICTS)))
    load(sides, "items", ({"_id": key, "price": 100 + key % 9900, "data": "i" * 50} for key in range(items)))
    load(sides, "stock", ({"_id": key, "quantity": 10 + key % 91, "data": "s" * 290} for key in range(items)))
    people = (
        {
            "_id": key,
            "district": key // customers,
            "name": f"name {key // 3}",
            "balance": 0,
            "data": "c" * 500,
        }
        for key in range(DISTRICTS * customers)
    )
    load(sides, "customers", people, ["district name"])
    load(sides, "orders", [], ["district number", "customer number", "district carrier number"])
    load(sides, "history", [], ["customer"])


class Terminal:
    def __init__(self, database: Database[Document], items: int, customers: int) -> None:
        self._db, self._items, self._customers = database, items, customers
        self._answers: list[object] = []

    def run(self, kind: str, seed: str) -> None:
        def attempt(session: ClientSession) -> object:
            random = Random(seed)
            return getattr(self, f"_{kind}")(session, random, random.randrange(DISTRICTS))

        with self._db.client.start_session() as session:
            self._answers.append(session.with_transaction(attempt))

    def outcome(self) -> list[object]:
        names = sorted(self._db.list_collection_names())
        return [self._answers, *(list(self._db[name].find().sort("_id")) for name in names)]

    def _customer(self, session: ClientSession, random: Random, district: int) -> Document:
        key = district * self._customers + random.randrange(self._customers)
        wanted = {"district": district, "name": f"name {key // 3}"} if random.random() < 0.6 else {"_id": key}
        found = list(self._db.customers.find(wanted, {"balance": 1}, session=session).sort("_id"))
        return found[len(found) // 2]

    def _new_order(self, session: ClientSession, random: Random, district: int) -> object:
        db = self._db
        counts = {
            key: random.randint(1, 10) for key in random.sample(range(self._items), random.randint(5, 15))
        }
        wanted = {"_id": {"$in": list(counts)}}
        warehouse = db.warehouses.find_one(0, session=session)
        before = db.districts.find_one_and_update({"_id": district}, {"$inc": {"orders": 1}}, session=session)
        assert before is not None
        prices = {item["_id"]: item["price"] for item in db.items.find(wanted, session=session)}
        left = {
            item["_id"]: item["quantity"] - counts[item["_id"]]
            for item in db.stock.find(wanted, session=session)
        }
        updates = [
            UpdateOne({"_id": key}, {"$set": {"quantity": n + 91 * (n < 10)}}) for key, n in left.items()
        ]
        db.stock.bulk_write(updates, session=session)
        order = {
            "_id": before["orders"] * DISTRICTS + district,
            "district": district,
            "number": before["orders"],
            "customer": self._customer(session, random, district)["_id"],
            "carrier": 0,
            "lines": [{"item": key, "amount": count * prices[key]} for key, count in counts.items()],
        }
        db.orders.insert_one(order, session=session)
        return warehouse

    def _payment(self, session: ClientSession, random: Random, district: int) -> object:
        db, amount = self._db, random.randint(100, 500_000)
        customer = self._customer(session, random, district)
        db.warehouses.update_one({"_id": 0}, {"$inc": {"paid": amount}}, session=session)
        db.districts.update_one({"_id": district}, {"$inc": {"paid": amount}}, session=session)
        db.customers.update_one({"_id": customer["_id"]}, {"$inc": {"balance": -amount}}, session=session)
        db.history.insert_one(
            {"_id": len(self._answers), "customer": customer["_id"], "amount": amount}, session=session
        )
        return customer

    def _order_status(self, session: ClientSession, random: Random, district: int) -> object:
        customer = self._customer(session, random, district)["_id"]
        return self._db.orders.find_one({"customer": customer}, sort=[("number", -1)], session=session)

    def _delivery(self, session: ClientSession, random: Random, _district: int) -> None:
        taken = {"$set": {"carrier": random.randint(1, 10)}}
        for district in range(DISTRICTS):
            waiting = {"district": district, "carrier": 0}
            if order := self._db.orders.find_one_and_update(
                waiting, taken, sort=[("number", 1)], session=session
            ):
                charge = {"$inc": {"balance": sum(line["amount"] for line in order["lines"])}}
                self._db.customers.update_one({"_id": order["customer"]}, charge, session=session)

    def _stock_level(self, session: ClientSession, random: Random, district: int) -> object:
        orders = self._db.orders.find({"district": district}, session=session).sort("number", -1).limit(20)
        items = [line["item"] for order in orders for line in order["lines"]]
        low = {"_id": {"$in": items}, "quantity": {"$lt": random.randint(10, 20)}}
        return self._db.stock.count_documents(low, session=session)
