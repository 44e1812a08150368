"""Applications that go on working while the shop moves."""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import islice
from random import Random
from threading import Event

from bson import DatetimeMS
from pymongo.client_session import ClientSession
from pymongo.errors import PyMongoError

from generate.measurements import measurements
from moving.sets import ReplicaSet, wait_for
from moving.shop import ACCOUNTS, SEATS, USER_PASSWORD, order

# Of each thread, so that the servers have time left on a small machine.
PAUSE_SECONDS = 0.01


class Writers:
    def __init__(self, source: ReplicaSet, orders: int) -> None:
        self._client, self._shop, self._orders, self._random = (
            source.client,
            source.client.shop,
            orders,
            Random(2),
        )
        self._series = [measurements(self._random, -sensor) for sensor in (1, 2, 3)]
        self._stop = Event()
        self.done: Counter[str] = Counter()

    def _order(self) -> None:
        number, orders = self._random.randrange(self._orders + 100), self._shop.orders
        orders.update_one(
            {"_id": number}, {"$inc": {"items.1.count": 1}, "$push": {"tags": number}, "$unset": {"note": 1}}
        )
        orders.update_one({"_id": 0}, {"$push": {"recent": {"$each": [number], "$slice": -3}}})
        orders.delete_many({"_id": {"$in": [number + 1, number + 2]}})
        orders.insert_one(order(number + 1))

    def _transaction(self) -> None:
        """Two seats swap their unique holders, and one pays the other in another database."""
        pair, seats = self._random.sample(range(min(SEATS, ACCOUNTS)), 2), self._shop.seats

        def swap(session: ClientSession) -> None:
            before = [
                seats.find_one_and_update({"_id": one}, {"$unset": {"holder": 1}}, session=session)
                for one in pair
            ]
            for one, other, amount in zip(pair, reversed(before), (-5, 5), strict=True):
                assert other
                seats.update_one({"_id": one}, {"$set": {"holder": other["holder"]}}, session=session)
                self._client.bank.accounts.update_one(
                    {"_id": one}, {"$inc": {"balance": amount}}, session=session
                )

        with self._client.start_session() as session:
            session.with_transaction(swap)

    def _others(self) -> None:
        self._shop.log.insert_one({"_id": self._random.random()})
        self._shop.readings.insert_many(islice(self._random.choice(self._series), 3))
        self._shop.odd.update_one({"_id": {"a": 1}}, {"$inc": {"n": 1}})
        gone = self._shop.people.find_one_and_delete({"_id": "bo"}) or {"_id": "bo"}
        self._shop.people.insert_one({"_id": gone["_id"].swapcase()})

    def _repeat(self, *works: Callable[[], None]) -> None:
        while not self._stop.wait(PAUSE_SECONDS):
            for work in works:
                try:
                    work()
                    self.done[work.__name__.strip("_")] += 1
                except PyMongoError:
                    # In an election. Whatever the outcome, the target must get the same.
                    self.done["failed"] += 1

    @contextmanager
    def running(self) -> Iterator["Writers"]:
        with ThreadPoolExecutor() as pool:
            threads = [
                pool.submit(self._repeat, self._order, self._others),
                pool.submit(self._repeat, self._transaction),
            ]
            try:
                self.wait(3)
                yield self
            finally:
                self._stop.set()
        for thread in threads:
            thread.result()

    def wait(self, rounds: int) -> None:
        goal = Counter({work: self.done[work] + rounds for work in ("order", "others", "transaction")})
        wait_for("the writers", lambda: self.done >= goal, 300)


def add_expiring(source: ReplicaSet) -> None:
    """One session that is over, and one that is not."""
    source.client.shop.sessions.insert_many(
        {"until": DatetimeMS(int(time.time() * 1000) + shift)} for shift in (-1000, 10**9)
    )


def change_definitions(source: ReplicaSet, mark: str, *, renames: bool = True) -> None:
    """Every kind of change other than of single documents, on names with `mark`."""
    shop, new = source.client.shop, source.client.shop[f"new {mark}"]
    new.insert_many({"_id": number, "a": number} for number in range(5))
    new.create_index("a", unique=True)
    new.drop_index(new.create_index("b"))
    shop.command("collMod", new.name, validator={"a": {"$gte": 0}}, validationAction="warn")
    shop.command("collMod", "people", validator={mark: None})
    shop.command("collMod", "large orders", viewOn="people", pipeline=[{"$set": {"mark": mark}}])
    shop.command("create", f"view {mark}", viewOn=new.name, pipeline=[])
    shop.command(
        "create", f"series {mark}", timeseries={"timeField": "at", "metaField": "of", "granularity": "hours"}
    )
    shop[f"series {mark}"].insert_many(islice(measurements(Random(3), 0), 9))
    shop[f"series {mark}"].create_index([("level", -1)])
    shop.readings.update_many({"of.sensor": 0}, {"$set": {"of.mark": mark}})
    shop.readings.delete_many({"of.sensor": 1, "_id": {"$lt": len(mark)}})
    shop.system.js.insert_one({"_id": mark})
    shop.drop_collection("empty")
    source.client.scratch.rows.insert_one({})
    source.client.drop_database("scratch")
    if renames:
        shop.people.aggregate([{"$out": "report"}])
        new.rename("renamed", dropTarget=True)
        new.insert_one({"_id": "after the rename"})
        shop.command("createUser", mark, pwd=USER_PASSWORD, roles=["read"])
        shop.command(
            "grantPrivilegesToRole",
            "clerk",
            privileges=[{"resource": {"db": "shop", "collection": mark}, "actions": ["find"]}],
        )
