"""Schedules against what the manual promises of `check`, of `finish`, and of the time after it."""

import signal
from collections.abc import Callable
from datetime import UTC, datetime

import bson
from bson.raw_bson import RawBSONDocument

from case import Document
from moving.live import READER, Migration
from moving.sets import MOVER, PASSWORD, ReplicaSet, wait_for

# More than `finish` compares whole.
MANY = 20_001


def _move(migration: Migration, *arguments: str) -> None:
    migration.run(*arguments)
    migration.wait("following")
    migration.step("finish", says="applications can switch")
    assert migration.process and migration.process.wait(120) == 0


def _users(side: ReplicaSet) -> dict[str, list[str]]:
    users = side.client.admin.system.users.find({"user": {"$nin": [MOVER, READER]}})
    return {user["user"]: [role["role"] for role in user["roles"]] for user in users}


def _options(side: ReplicaSet) -> dict[str, object]:
    app = side.client.app
    listed = app.list_collections(filter={"name": {"$not": {"$regex": "^system"}}})
    return {
        one["name"]: (
            [one["options"].get(option) for option in ("size", "max", "expireAfterSeconds")],
            {index["name"]: index.get("expireAfterSeconds") for index in app[one["name"]].list_indexes()},
        )
        for one in listed
    }


def repeated_run(migration: Migration) -> None:
    """What was handed over stays, and other databases can still follow."""
    source, target = migration.source.client, migration.target.client
    for database in (source.app, source.other):
        database.orders.insert_one({"_id": "old"})
    source.admin.command("createUser", "gone", pwd=PASSWORD, roles=[])
    _move(migration, "--drop", "--yes", "--include=app")
    target.app.orders.insert_one({"_id": "new"})
    target.admin.command("dropUser", "gone")
    for arguments in (["--include=app"], ["--restart"]):
        migration.refuse_run("--drop", "--yes", *arguments, says="it was finished at")
    migration.step("finish", status=1, says="no migration in progress")
    _move(migration, "--drop", "--yes", "--include=other")
    assert target.app.orders.count_documents({}) == 2 and target.other.orders.find_one()
    assert not _users(migration.target)
    target.app.orders.drop()
    migration.refuse_run("--include=app", says="drop the target's database coffer_migration")
    target.drop_database("coffer_migration")
    _move(migration, "--include=app")
    assert list(target.app.orders.find()) == [{"_id": "old"}]


def missing_right(migration: Migration) -> None:
    """A login that may read, but not watch."""
    admin, orders = migration.source.client.admin, migration.source.client.app.orders
    orders.insert_one({})
    migration.run("--skip-users")
    migration.wait("following")
    migration.step("verify", says="no differences")
    migration.kill()
    actions = ["find", "listCollections", "listIndexes", "collStats"]
    privilege = {"resource": {"db": "", "collection": ""}, "actions": actions}
    admin.command("createRole", "finder", privileges=[privilege], roles=[])
    admin.command("updateUser", READER, roles=["finder", "clusterMonitor"])
    orders.insert_many({} for _ in range(99))
    for step in ("finish", "verify", "check"):
        migration.step(step, "--skip-users", status=1, says="lacks changeStream on all databases")
    migration.refuse_run(says="lacks changeStream on all databases")
    admin.command("grantRolesToUser", READER, roles=["readAnyDatabase"])
    migration.step("finish")
    assert migration.target.client.app.orders.count_documents({}) == 100


def silent_stream(migration: Migration) -> None:
    """`finish` finds changes of which no stream has told."""
    source = migration.source.client.app
    source.small.insert_one({"_id": "changed"})
    source.large.insert_many({"_id": number} for number in range(MANY))
    migration.run()
    migration.wait("following")
    migration.kill()

    def pass_over_changes() -> None:
        sides = {"source": migration.source, "target": migration.target}
        now = {name: side.client.app.command("find", "none")["operationTime"] for name, side in sides.items()}
        skipped = {"position": now["source"], "verified": now}
        migration.target.client.coffer_migration.state.update_one({}, {"$set": skipped})

    source.small.update_one({}, {"$set": {"a": 1}})
    source.large.insert_one({"_id": "added"})
    pass_over_changes()
    found = migration.step("finish", status=1, says="2 differences")
    assert '"changed" differs' in found and '"added" is missing' in found, found
    source.small.update_one({}, {"$unset": {"a": 1}})
    source.large.delete_one({"_id": "added"})
    source.large.update_one({"_id": 7}, {"$set": {"a": 1}})
    pass_over_changes()
    migration.step("finish", "--full", status=1, says="app.large: _id 7 differs")
    migration.step("finish", status=1, says="app.large: _id 7 differs")


def open_transaction(migration: Migration) -> None:
    """With the manual's roles, which show only that there is one, and with those that show which."""
    source = migration.source.client
    source.app.orders.insert_one({"_id": "old"})
    migration.run()
    migration.wait("following")
    with source.start_session() as session, session.start_transaction():
        source.app.orders.insert_one({"_id": "late"}, session=session)
        migration.step("finish", status=1, says="a transaction is still open in the source")
        source.admin.command("grantRolesToUser", READER, roles=["clusterMonitor"])
        migration.step("finish", status=1, says="of the session")
    migration.step("finish")
    assert migration.target.client.app.orders.find_one("late")


def users_on_the_way_back(migration: Migration) -> None:
    first, second, back = migration.source.client.admin, migration.target.client.admin, migration.reversed()
    migration.source.client.app.orders.insert_one({})
    first.command("createRole", "clerk", privileges=[], roles=[])
    for name in ("gone", "gone later", "promoted", "namesake"):
        first.command("createUser", name, pwd=PASSWORD, roles=["read"])
    second.command("createUser", "namesake", pwd=PASSWORD, roles=["root"])
    _move(migration)
    first.command("createUser", "local", pwd=PASSWORD, roles=["clerk"])
    second.command("dropUser", "gone")
    second.command("updateUser", "promoted", roles=["readWrite"])
    second.command("updateRole", "clerk", roles=["read"])
    try:
        back.run("--drop", "--yes")
        back.wait("following")
        second.command("dropUser", "gone later")
        back.step("finish")
    finally:
        back.kill()
    assert _users(migration.source) == {"promoted": ["readWrite"], "namesake": ["read"], "local": ["clerk"]}
    assert first.system.roles.find_one({"role": "clerk", "roles.role": "read"})
    for words in (
        "user admin.gone: the source no longer has it",
        "user admin.promoted: it replaces the target's, and gains the role admin.readWrite",
        "user admin.namesake: the target keeps its own",
        "user admin.local: it is only in the target",
    ):
        assert words in back.said(), back.said()


def failed_finish(migration: Migration) -> None:
    """The same `run` goes on after one that finds a difference, and after one that is killed."""
    source, target = migration.source.client, migration.target.client
    source.app.orders.insert_one({"_id": 1})
    run = migration.run()
    migration.catch_up()
    target.app.orders.insert_one({"_id": "planted"})
    migration.step("finish", status=1, says='"planted" is only in the target')
    migration.catch_up()
    run.send_signal(signal.SIGSTOP)
    source.app.orders.update_one({}, {"$set": {"a": 1}})
    earlier = (target.coffer_migration.state.find_one() or {})["owner"]
    # It can't get past this document.
    with target.start_session() as session, session.start_transaction():
        target.app.orders.delete_many({}, session=session)
        finish = migration.start("finish")
        wait_for("finish", lambda: target.coffer_migration.state.find_one({"owner": {"$ne": earlier}}), 120)
        finish.kill()
        finish.wait()
    run.send_signal(signal.SIGCONT)
    migration.catch_up()
    migration.step("finish")
    assert run.wait(120) == 0


def capped_collections(migration: Migration) -> None:
    """One that is above its cap, and one that gets an evicted `_id` again."""
    source, target = migration.source.client.app, migration.target.client.app
    source.command("create", "over", capped=True, size=4096, max=10)
    source.over.insert_many({"_id": number} for number in range(10))
    source.over.update_many({}, {"$set": {"text": "x" * 1000}})
    source.command("collMod", "over", cappedMax=8)
    source.command("create", "ring", capped=True, size=4096, max=3)
    source.ring.insert_many({"_id": name} for name in "abc")
    migration.run()
    migration.wait("following")
    migration.kill()
    source.ring.delete_one({"_id": "a"})
    source.ring.insert_one({"_id": "a"})
    migration.step("finish", says="applications can switch")
    assert [one["_id"] for one in target.ring.find()] == ["b", "c", "a"]
    assert target.over.find_one(9) and _options(migration.target) == _options(migration.source)


def lost_source(migration: Migration) -> None:
    source = migration.source.client.app
    source.sessions.insert_one({"_id": 1})
    source.sessions.create_index("until", expireAfterSeconds=60)
    source.command("create", "log", capped=True, size=4096, max=10)
    source.command("create", "readings", timeseries={"timeField": "at"}, expireAfterSeconds=3600)
    source.readings.insert_one({"at": datetime.now(UTC)})
    migration.run()
    migration.catch_up()
    source.command("collMod", "sessions", index={"name": "until_1", "expireAfterSeconds": 90})
    migration.catch_up()
    expected = _options(migration.source)
    assert _options(migration.target) != expected
    with migration.source.frozen():
        migration.step("promote", status=2, says="--yes")
        migration.step("promote", "--yes", says="has ended without its source")
    assert _options(migration.target) == expected
    assert migration.process and migration.process.wait(120) == 0
    migration.refuse_run("--drop", "--yes", says="it was finished at")


def _nested(levels: int) -> Document:
    return {"a": _nested(levels - 1)} if levels > 1 else {}


def unfit_documents(migration: Migration) -> None:
    """`check` names what only MongoDB stores, and all else moves."""
    orders, long = migration.source.client.app.orders, "x" * (1 << 20)
    orders.create_index("name")
    orders.insert_many(
        [
            RawBSONDocument(bson.encode({"_id": "bytes", "text": "????"}).replace(b"????", b"\xff" * 4)),
            RawBSONDocument(bson.encode({"_id": "twice", "one": 1, "two": 2}).replace(b"two", b"one")),
            {"_id": "key", "name": long},
            {"_id": long},
            {"_id": "fits", "text": long, **_nested(180)},
        ]
    )
    found = migration.step("check", status=1, says="4 objects can't move")
    assert all(f'_id "{name}' in found for name in ("bytes", "twice", "key", "xxx")), found
    migration.step("check", "--skip-documents")
    migration.refuse_run(says="`coffer migrate check` finds all")
    orders.delete_many({"_id": {"$ne": "fits"}})
    migration.step("check")
    migration.run()
    migration.wait("following")
    orders.update_one({}, {"$set": {"name": "changed"}})
    migration.step("finish", "--full", says="no differences")


def passing_errors(migration: Migration) -> None:
    """One with a code that drivers know, and one with only a label."""
    admin = migration.source.client.admin
    migration.run()
    for failure in ({"errorCode": 133}, {"errorCode": 8, "errorLabels": ["ResumableChangeStreamError"]}):
        migration.catch_up()
        data = {"failCommands": ["getMore"], "appName": "coffer migrate", **failure}
        admin.command("configureFailPoint", "failCommand", mode={"times": 1}, data=data)
        migration.wait(f"(code {failure['errorCode']}); trying again")
    migration.catch_up()


Schedule = Callable[[Migration], None]

ALWAYS: list[Schedule] = [
    repeated_run,
    missing_right,
    silent_stream,
    open_transaction,
    users_on_the_way_back,
    failed_finish,
    capped_collections,
    lost_source,
]
FROM_MONGODB: list[Schedule] = [unfit_documents, passing_errors]
