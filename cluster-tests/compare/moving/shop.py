"""A shop with every kind of collection, index and user, and what must be equal after it has moved."""

from collections.abc import Iterable
from hashlib import sha256
from itertools import islice
from random import Random

import bson
from bson import Code, DatetimeMS, DBRef, Decimal128, Timestamp
from bson.raw_bson import DEFAULT_RAW_BSON_OPTIONS
from gridfs import GridFSBucket
from pymongo.errors import OperationFailure

from case import Document, text
from generate.measurements import START_MS, measurements
from moving.sets import MOVER, ReplicaSet

GERMAN = {"locale": "de", "strength": 2}
WIRED_TIGER = {"wiredTiger": {"configString": "block_compressor=zlib"}}
SEATS = ACCOUNTS = 20
USER_PASSWORD = "old p@ssword"
NEVER = 1_500_000_000

COLLECTIONS: dict[str, Document] = {
    "orders": {
        "validator": {"total": {"$gte": 0}},
        "validationLevel": "moderate",
        "storageEngine": WIRED_TIGER,
    },
    "people": {"collation": GERMAN, "changeStreamPreAndPostImages": {"enabled": True}},
    "log": {"capped": True, "size": 65536, "max": 50},
    "readings": {"timeseries": {"timeField": "at", "metaField": "of"}, "expireAfterSeconds": NEVER},
    "places": {"clusteredIndex": {"key": {"_id": 1}, "unique": True}},
    "large orders": {
        "viewOn": "orders",
        "pipeline": [{"$match": {"_id": {"$lt": 50}, "total": {"$gt": 20}}}],
    },
    "empty": {"indexOptionDefaults": {"storageEngine": WIRED_TIGER}},
}
INDEXES: list[tuple[str, Document]] = [
    ("orders", {"key": {"customer": 1, "placed": -1}, "storageEngine": WIRED_TIGER, "background": True}),
    ("people", {"key": {"name": 1}, "unique": True, "partialFilterExpression": {"age": {"$gt": 17}}}),
    ("people", {"key": {"name": "hashed"}, "collation": {"locale": "simple"}, "hidden": True}),
    ("places", {"key": {"text": "text", "name": "text"}, "weights": {"name": 3}, "default_language": "de"}),
    ("places", {"key": {"at": "2dsphere"}}),
    ("places", {"key": {"at": "2d"}, "bits": 20}),
    ("places", {"key": {"$**": 1}, "wildcardProjection": {"text": 0}}),
    ("readings", {"key": {"of.sensor": 1, "at": -1}}),
    ("seats", {"key": {"holder": 1}, "unique": True, "sparse": True}),
    ("sessions", {"key": {"until": 1}, "expireAfterSeconds": 0}),
]


def order(number: int) -> Document:
    items = [{"sku": f"sku-{number * factor % 5003}", "count": factor} for factor in (1, 2, 7)]
    note, placed = sha256(str(number).encode()).hexdigest(), DatetimeMS(START_MS + number)
    return {
        "_id": number,
        "customer": number * 7919 % 30_011,
        "placed": placed,
        "total": number % 500,
        "items": items,
        "note": note,
    }


def insert_orders(source: ReplicaSet, numbers: range) -> None:
    for first in range(0, len(numbers), 10_000):
        source.client.shop.orders.insert_many(map(order, numbers[first : first + 10_000]))


def fill(source: ReplicaSet, orders: int, sensors: int) -> None:
    shop, random = source.client.shop, Random(1)
    for name, options in COLLECTIONS.items():
        shop.command("create", name, **options)
    insert_orders(source, range(orders))
    shop.orders.insert_one({"_id": "older than the validator", "total": -1}, bypass_document_validation=True)
    for number, (name, index) in enumerate(INDEXES):
        shop.command("createIndexes", name, indexes=[{"name": f"index {number}", **index}])
    shop.people.insert_many({"_id": name, "name": name, "age": 30} for name in ("Zoë", "ädam", "Bo", "adam"))
    shop.log.insert_many({"_id": random.random()} for _ in range(80))
    shop.places.insert_many({"_id": f"p{n}", "text": "Häuser am Fluss", "at": [n, 52.5]} for n in range(9))
    shop.seats.insert_many({"_id": number, "holder": number} for number in range(SEATS))
    shop.system.js.insert_one({"_id": "double", "value": Code("function (x) { return 2 * x; }")})
    odd = [
        {"_id": {"a": 1}, "$price": Decimal128("1.50"), "a.b": float("nan"), "at": Timestamp(0, 0)},
        {"_id": None},
    ]
    shop.command("insert", "odd", documents=odd, bypassEmptyTsReplacement=True)
    for sensor in range(sensors):
        shop.readings.insert_many(
            islice(measurements(random, sensor), random.choice([1, 40, 1100])), ordered=False
        )
    # Large enough to be copied in the order of `_id`.
    GridFSBucket(shop).upload_from_stream("manual.pdf", random.randbytes(40 << 20))
    source.client.bank.accounts.insert_many({"_id": number, "balance": 0} for number in range(ACCOUNTS))
    _create_users(source)


def _create_users(source: ReplicaSet) -> None:
    shop, admin = source.client.shop, source.client.admin
    privilege = {"resource": {"db": "shop", "collection": "people"}, "actions": ["find", "planCacheRead"]}
    shop.command(
        "createRole",
        "clerk",
        privileges=[privilege],
        roles=[],
        authenticationRestrictions=[{"clientSource": ["127.0.0.0/8"]}],
    )
    admin.command(
        "createRole",
        "staff",
        privileges=[{"resource": {"cluster": True}, "actions": ["top"]}],
        roles=[{"role": "clerk", "db": "shop"}],
    )
    shop.command("createUser", "ada", pwd=USER_PASSWORD, roles=["clerk"], customData={"desk": 7})
    admin.command("createUser", "old", pwd=USER_PASSWORD, roles=["staff"], mechanisms=["SCRAM-SHA-1"])
    admin.command(
        "createUser",
        "far",
        pwd=USER_PASSWORD,
        roles=["root"],
        authenticationRestrictions=[{"clientSource": ["192.0.2.1"]}],
    )
    source.client["$external"].command("createUser", "CN=app", roles=[{"role": "read", "db": "bank"}])


def check_logins(target: ReplicaSet) -> None:
    """With their old passwords, users have their old rights."""
    sha1 = "&authMechanism=SCRAM-SHA-1"
    for user, database, options, expected in [
        ("ada", "shop", "", [0, 13]),
        ("ada", "shop", sha1, [0, 13]),
        ("old", "admin", "", [0, 13]),
        ("far", "admin", "", [18]),
    ]:
        with target.connect(user, USER_PASSWORD, database, options) as client:
            codes = []
            try:
                for name in ("people", "orders"):
                    assert client.shop[name].find_one()
                    codes.append(0)
            except OperationFailure as error:
                codes.append(error.code or 0)
        assert codes == expected, (user, options, codes)


def _digest(documents: Iterable[bytes | memoryview]) -> str:
    hashes = [int.from_bytes(sha256(document).digest()[:8]) for document in documents]
    return f"{len(hashes)} documents, {sum(hashes):x}"


def _sorted(value: object) -> object:
    if isinstance(value, DBRef):
        value = value.as_doc()
    if isinstance(value, dict):
        return {name: _sorted(value[name]) for name in sorted(value)}
    return [*map(_sorted, value)] if isinstance(value, list) else value


def _measurement(fields: Document) -> bytes:
    """The order of its fields, and of those of its meta value, has no meaning."""
    return bson.encode({"": _sorted(fields)})


def _meaning(options: Document) -> Document:
    """Without how a server stores it, and without defaults."""
    # PyMongo decodes the dates of a listing's first batch to another type than those of later ones.
    options = bson.decode(bson.encode(options))
    defaults = {
        "collation": {"locale": "simple"},
        "validationAction": "error",
        "validationLevel": "strict",
        "max": 2**31 - 1,
    }
    if "collation" in options:
        # mongorestore shuffles its fields, and each build of MongoDB has its own version.
        options["collation"] = {
            name: value for name, value in options["collation"].items() if name != "version"
        }
    ignored = ("storageEngine", "indexOptionDefaults", "background", "v")
    return {
        name: value for name, value in options.items() if name not in ignored and defaults.get(name) != value
    }


def describe(replica_set: ReplicaSet, *, uuids: bool = False, reads_views: bool = True) -> dict[str, object]:
    """Everything that it has, read without `coffer migrate`."""
    client, found = replica_set.client, dict[str, object]()
    for database in (client[name] for name in replica_set.databases() if name != "coffer_migration"):
        for entry in database.list_collections(filter={"name": {"$not": {"$regex": r"^system\.(?!js)"}}}):
            collection, name = database[entry["name"]], f"{database.name}.{entry['name']}"
            found[f"options of {name}"] = _meaning(entry["options"])
            if entry["type"] != "view":
                found |= {
                    f"{index['name']} of {name}": _meaning(dict(index)) for index in collection.list_indexes()
                }
            if entry["type"] == "collection" and uuids:
                found[f"UUID of {name}"] = entry["info"]["uuid"]
            if entry["type"] == "timeseries":
                found[name] = _digest(map(_measurement, collection.find()))
            elif "capped" in entry["options"]:
                found[name] = text(list(collection.find()))
            elif reads_views or entry["type"] != "view":
                found[name] = _digest(
                    one.raw for one in collection.with_options(DEFAULT_RAW_BSON_OPTIONS).find()
                )
    for kind in ("users", "roles"):
        for one in client.admin.system[kind].find({"user": {"$ne": MOVER}}):
            found[one["_id"]] = one | {"roles": sorted(one["roles"], key=text)}
    return found


def check_equal(expected: dict[str, object], found: dict[str, object]) -> None:
    differing = [name for name in expected | found if expected.get(name) != found.get(name)]
    assert not differing, "".join(
        f"\n{name}:\n  {expected.get(name)}\n  {found.get(name)}" for name in differing
    )
