"""`coffer migrate --split-by`, under writes, pauses and kills."""

import hashlib
import re
import signal
import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from bson import Binary, ObjectId, encode
from pymongo.errors import DuplicateKeyError

from case import Document
from moving.live import Migration
from moving.sets import ReplicaSet, wait_for

SPLIT = ["--include=app", "--split-by=tenantId", "--into=t_{tenant}"]
COLLECTIONS = ["orders", "people", "plans"]

# Values that are no names as they are, or no strings.
ODD: list[object] = [
    "Acme Inc.",
    "acme inc",
    "x" * 80,
    "日本",
    17,
    ObjectId(b"twelve bytes"),
    Binary.from_uuid(uuid.UUID(int=5)),
]
NO_TENANT: list[object] = [None, "", ["c1"], 1.5]


def database_of(value: object) -> str:
    """Written from the manual, as an application would."""
    if value in NO_TENANT:
        return "app"
    text = str(value.as_uuid() if isinstance(value, Binary) else value)
    if re.fullmatch(r"[a-z0-9_][a-z0-9_-]{0,60}", text) and "--" not in text:
        return f"t_{text}"
    stem = (
        "-".join(re.findall("[a-z0-9]+", re.sub("[A-Z]", lambda letter: letter[0].lower(), text))) or "tenant"
    )
    return f"t_{stem[:43].rstrip('-')}--{hashlib.sha256(text.encode()).hexdigest()[:16]}"


def fill(source: ReplicaSet, tenants: list[object], orders: int) -> None:
    app = source.client.app
    app.create_collection("people", collation={"locale": "en", "strength": 2})
    app.people.create_index([("tenantId", 1), ("email", 1)], unique=True)
    app.orders.create_index("placed", expireAfterSeconds=86_400)
    app.create_collection("large", viewOn="orders", pipeline=[{"$match": {"n": {"$gt": 5}}}])
    app.plans.insert_many([{"_id": "free"}, {"_id": "paid"}])
    owners = tenants + NO_TENANT
    app.people.insert_many(
        [{"_id": n, "tenantId": owner, "email": f"{n}@example.com"} for n, owner in enumerate(owners)]
    )
    # Enough for a copy that can be continued.
    pad, now = "x" * (40_000_000 // orders), datetime.now(UTC)
    app.orders.insert_many(
        {"_id": n, "tenantId": owners[n % len(owners)], "n": 0, "placed": now, "pad": pad}
        for n in range(orders)
    )


@contextmanager
def writing(source: ReplicaSet, tenants: list[object], ids: range, seed: int) -> Iterator[Counter[str]]:
    """Changes the orders with these `ids` in every way, as long as they are of these `tenants`."""
    app, random, stop = source.client.app, Random(seed), threading.Event()
    done: Counter[str] = Counter()

    def write() -> None:
        while not stop.wait(0.002):
            order, tenant = {"_id": random.choice(ids), "tenantId": {"$in": tenants}}, random.choice(tenants)
            person = {"_id": random.randrange(50), "tenantId": {"$in": tenants}}
            kind = random.choice(["update", "update", "move", "replace", "delete", "insert", "email"])
            try:
                match kind:
                    case "update":
                        app.orders.update_one(order, {"$inc": {"n": 1}})
                    case "move":
                        app.orders.update_one(order, {"$set": {"tenantId": tenant}})
                    case "replace":
                        app.orders.replace_one(order, {"tenantId": tenant})
                    case "delete":
                        app.orders.delete_one(order)
                    case "insert":
                        app.orders.insert_one({"_id": order["_id"], "tenantId": tenant})
                    case "email":
                        app.people.update_one(
                            person, {"$set": {"tenantId": tenant, "email": f"{random.randrange(3)}@a"}}
                        )
            except DuplicateKeyError:
                continue
            done[kind] += 1

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield done
        assert thread.is_alive()
    finally:
        stop.set()
        thread.join()


def check_places(source: ReplicaSet, target: ReplicaSet, databases: set[str]) -> int:
    """Each document whose place is among `databases` is exactly there. Returns their number."""
    total = 0
    for name in COLLECTIONS:
        homes = [
            (database_of(document.get("tenantId")), document) for document in source.client.app[name].find()
        ]
        wanted = Counter((home, encode(document)) for home, document in homes if home in databases)
        present = Counter(
            (home, encode(document)) for home in databases for document in target.client[home][name].find()
        )
        assert wanted == present, (
            f"{name}: {(wanted - present).total()} missing, {(present - wanted).total()} too many"
        )
        total += wanted.total()
    for home in databases:
        for name in COLLECTIONS:
            assert indexes(target, home, name) == indexes(source, "app", name), f"{home}.{name}"
        assert target.client[home].large.options()["viewOn"] == "orders"
    return total


def indexes(side: ReplicaSet, database: str, collection: str) -> Document:
    listed = side.client[database][collection].index_information()
    return {
        name: (one["key"], one.get("unique"), one.get("expireAfterSeconds")) for name, one in listed.items()
    }


def catch_up(migration: Migration, tenant: str) -> None:
    migration.wait("following")
    mark = migration.source.client.app.orders.insert_one({"tenantId": tenant}).inserted_id
    migration.wait("a write to arrive", lambda: migration.target.client[f"t_{tenant}"].orders.find_one(mark))


def more_writes(done: Counter[str], count: int = 300) -> None:
    goal = done.total() + count
    wait_for("more writes", lambda: done.total() >= goal)


def check_refusals(migration: Migration) -> None:
    report = migration.step("check", *SPLIT, says='it is for the value "Acme Inc."')
    assert "app.plans: documents without a usable tenantId: 2" in report and database_of("日本") in report, (
        report
    )
    migration.refuse_run(
        "--include=app", "--split-by=tenantID", "--into=t_{tenant}", says="no document names a tenant"
    )
    migration.refuse_run(*SPLIT, "--tenant=nobody", says="no document has the value")
    migration.step(
        "run", "--include=app", "--split-by=tenantId", "--into={tenant}", status=2, says="could give a tenant"
    )
    migration.target.client.t_c1.orders.insert_one({})
    migration.refuse_run(*SPLIT, says="the target already has t_c1.orders")
    migration.target.client.drop_database("t_c1")


def all_tenants(programs: Path, migration: Migration, count: int, orders: int, seed: int) -> None:
    source, target = migration.source, migration.target
    tenants = ODD + [f"c{number}" for number in range(count - len(ODD))]
    fill(source, tenants, orders)
    target.as_project_owner(programs, "tenant", "rule", "t_{tenant}")
    check_refusals(migration)
    with writing(source, [*tenants, None, "late"], range(0, orders, 7), seed) as done:
        migration.run(*SPLIT)
        copies = target.client.coffer_migration.collections
        migration.wait(
            "a part",
            lambda: copies.find_one(
                {"_id.coll": "orders", "$or": [{"copied": {"$gt": 0}}, {"stage": "Complete"}]}
            ),
        )
        migration.run()
        catch_up(migration, "c0")
        # The paused process wakes up with old documents in its hands, after another one has gone on.
        paused, migration.process = migration.process, None
        assert paused
        paused.send_signal(signal.SIGSTOP)
        more_writes(done)
        migration.run(*SPLIT)
        catch_up(migration, "c1")
        paused.send_signal(signal.SIGCONT)
        assert paused.wait() == 0
        target.kill_leader()
        more_writes(done)
        migration.run()
        catch_up(migration, "newest")
        migration.step("verify", says="app.plans: documents without a usable tenantId: 2")
        migration.step("finish", status=1, says="still being written")

        stray = source.client.app.orders.find_one({"_id": len(ODD) + 1})
        assert stray and stray["tenantId"] == "c1"
        target.client.t_c2.orders.insert_one(stray)
        migration.step("verify", status=1, says="is in the database of another tenant")
        target.client.t_c2.orders.delete_one({"_id": stray["_id"]})
        migration.step("verify")
        more_writes(done)
    begun = time.monotonic()
    migration.step("finish", says="applications can switch")
    seconds = time.monotonic() - begun
    databases = set(target.databases()) - {"coffer_migration"}
    assert databases >= {database_of(value) for value in [*tenants, None, "newest"]}
    documents = check_places(source, target, databases)
    assert documents == sum(source.client.app[name].count_documents({}) for name in COLLECTIONS)
    assert target.client.t_c0.command("dbStats")["tenant"]["key"] == "managed"
    migration.step("verify", *SPLIT, says="no differences")
    migration.refuse_run(*SPLIT, "--drop", "--yes", says="it was finished at")
    print(f"{documents} documents in {len(databases)} databases, after {dict(done)}", flush=True)
    print(f"`finish` took {seconds:.1f} s", flush=True)


def one_tenant_first(migration: Migration, seed: int) -> None:
    """The others go on writing while it switches, and move later."""
    source, target = migration.source, migration.target
    tenants: list[object] = ["c0", "c1", "c2"]
    fill(source, tenants, 700)
    with writing(source, tenants[1:], range(700), seed) as others:
        with writing(source, tenants, range(700), seed + 1) as done:
            migration.run(*SPLIT, "--tenant=c0")
            catch_up(migration, "c0")
            more_writes(done)
            migration.step("finish", status=1, says="still being written")
        migration.step("finish", says="they stay only in the shared collection")
        assert [name for name in target.databases() if name.startswith("t_")] == ["t_c0"]
        assert check_places(source, target, {"t_c0"}) > 0
        target.client.t_c0.orders.delete_many({})

        migration.refuse_run(
            *SPLIT, "--tenant=c0", "--drop", "--yes", says="an earlier split has moved this tenant"
        )
        migration.run(*SPLIT)
        catch_up(migration, "c1")
        more_writes(others)
    migration.step("finish")
    assert check_places(source, target, {"t_c1", "t_c2"}) > 0
    assert target.client.t_c0.orders.count_documents({}) == 0
