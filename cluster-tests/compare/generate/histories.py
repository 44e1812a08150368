"""Writes of all kinds, and change streams that are read to their end after each of them."""

from dataclasses import dataclass, replace
from random import Random

from case import DATABASE, Document
from generate.commands import ORDERS, Commands
from interleaving import Interleaving, Step

# The session of the writes to the orders, which can meet the differences in `known.py`.
ORDERS_SESSION = "O"
_LOG = "log"
# Otherwise the order of the events of a command would depend on its plan.
_BY_ID = {"hint": {"_id": 1}}
_WRITES = 20


@dataclass(frozen=True)
class History:
    name: str
    orders: list[Document]
    images: bool
    streams: list[Step]
    # The steps of each are sent without a read in between.
    writes: list[list[Step]]

    def interleaving(self) -> Interleaving:
        setup: list[Document] = [
            {"create": ORDERS, "changeStreamPreAndPostImages": {"enabled": self.images}},
            {"insert": ORDERS, "documents": self.orders},
            {"create": _LOG, "capped": True, "size": 300, "max": 5},
        ]
        # The contents come first, so that a different result doesn't count as a different event.
        reads = [
            Step(session=ORDERS_SESSION, command={"find": ORDERS, "sort": {"_id": 1}}),
            *map(_read, self.streams),
        ]
        steps = [*self.streams, *(step for write in self.writes for step in [*write, *reads])]
        return Interleaving(self.name, [Step(command=command) for command in setup], steps)


def _read(stream: Step) -> Step:
    target = stream.command["aggregate"]
    collection = "$cmd.aggregate" if target == 1 else target
    command = {"getMore": f"$cursor{stream.session}", "collection": collection, "maxTimeMS": 1}
    return replace(stream, command=command, drain=True)


class Histories(Commands):
    def __init__(self, name: str) -> None:
        super().__init__(Random(name))
        self._name = name
        self._number = 0

    def history(self) -> History:
        orders = [self.order(number) for number in range(self.pick([3, 6]))]
        makers = [self._plain, self._retryable, self._transaction, self._bulk, self._capped, self._definition]
        writes = [maker() for maker in self.random.choices(makers, [10, 1, 2, 1, 3, 2], k=_WRITES)]
        return History(self._name, orders, self.chance(0.8), self._streams(), writes)

    def filter(self, depth: int = 1) -> Document:
        """Often a wide one, because a write without a match has no event."""
        return {"_id": {"$gte": self.pick([0, 1, 2])}} if self.chance(0.5) else super().filter(depth)

    def _streams(self) -> list[Step]:
        def stream(session: str, target: object, options: Document, *stages: Document) -> Step:
            options = {**options, "showExpandedEvents": self.chance(0.5)}
            command = {"aggregate": target, "pipeline": [{"$changeStream": options}, *stages], "cursor": {}}
            database = "admin" if "allChangesForCluster" in options else DATABASE
            return Step(session=session, database=database, command=command)

        images = {"fullDocument": "whenAvailable", "fullDocumentBeforeChange": "whenAvailable"}
        options = {
            "fullDocument": self.pick(["default", "updateLookup", "updateLookup", "required"]),
            "fullDocumentBeforeChange": self.pick(["off", "off", "whenAvailable", "required"]),
        }
        choices: list[Document] = [
            {"$match": {"operationType": {"$in": self.some(["insert", "update", "replace", "delete"])}}},
            {"$match": {"fullDocument.qty": {"$ne": self.small()}}},
            {"$project": {"operationType": 1, "documentKey": 1, "fullDocument.status": 1}},
            {"$unset": "updateDescription.truncatedArrays"},
        ]
        stages = self.some(choices, 0, 2)
        # A running server may have other databases.
        own = {"$match": {"ns.db": DATABASE}}
        other = self.one(
            lambda: stream("T", self.pick([ORDERS, ORDERS, _LOG, 1]), options, *stages),
            lambda: stream("T", 1, {"allChangesForCluster": True, **options}, own, *stages),
        )
        return [stream("S", 1, images), other]

    def _write(self) -> Document:
        makers = [self._insert, self._update, self._find_and_modify, self._delete]
        command = self.random.choices(makers, [3, 12, 3, 1])[0]()
        for statement in command.get("updates", command.get("deletes", [])):
            statement.update(_BY_ID)
        if "findAndModify" in command:
            command.pop("fields", None)
            command.update(_BY_ID)
        return command

    def _insert(self) -> Document:
        orders = self.several(lambda: self.order(self.random.randrange(12)), 1, 3)
        return {"insert": ORDERS, "documents": orders, "ordered": self.chance(0.5)}

    def _plain(self) -> list[Step]:
        return [Step(session=ORDERS_SESSION, command=self._write())]

    def _retryable(self) -> list[Step]:
        """Sent twice, for the events of one."""
        self._number += 1
        statement = {"q": {"_id": self.small()}, "u": {"$inc": {"version": 1}}, "upsert": True}
        command = {"update": ORDERS, "updates": [statement]}
        return [Step(session=ORDERS_SESSION, mode="retryable", number=self._number, command=command)] * 2

    def _transaction(self) -> list[Step]:
        self._number += 1
        first = Step(session=ORDERS_SESSION, mode="start", number=self._number, command=self._write())
        others = [replace(first, mode="continue", command=write) for write in self.several(self._write)]
        end = "commitTransaction" if self.chance(0.8) else "abortTransaction"
        return [first, *others, replace(first, mode="continue", database="admin", command={end: 1})]

    def _bulk(self) -> list[Step]:
        def update() -> Document:
            statement = self.statement()
            query, change = statement.pop("q"), statement.pop("u")
            return {"update": 0, "filter": query, "updateMods": change, **statement, **_BY_ID}

        def operation() -> object:
            return self.one(
                update,
                lambda: {"insert": 0, "document": self.order(self.random.randrange(12))},
                lambda: {"insert": 1, "document": self._entry()},
                lambda: {"delete": 0, "filter": {"_id": self.small()}},
            )

        command = {
            "bulkWrite": 1,
            "ops": self.several(operation, 2, 5),
            "nsInfo": [{"ns": f"{DATABASE}.{name}"} for name in (ORDERS, _LOG)],
            "ordered": self.chance(0.5),
        }
        return [Step(session=ORDERS_SESSION, database="admin", command=command)]

    def _entry(self) -> Document:
        return {"_id": self.random.randrange(15), "text": "x" * self.pick([0, 0, 30, 100, 400])}

    def _capped(self) -> list[Step]:
        entry = self._entry()
        query, change = {"_id": entry["_id"]}, {"$set": {"text": entry["text"]}}
        commands: list[Document] = [
            {"insert": _LOG, "documents": self.several(self._entry, 1, 6), "ordered": False},
            {"update": _LOG, "updates": [{"q": query, "u": change, "upsert": self.chance(0.5)}]},
            {"delete": _LOG, "deletes": [{"q": query, "limit": 1}]},
            {"collMod": _LOG, **self.pick([{"cappedMax": 2}, {"cappedMax": 0}, {"cappedSize": 150}])},
        ]
        command = self.random.choices(commands, [6, 2, 1, 1])[0]
        return [Step(command=command), Step(command={"find": _LOG})]

    def _definition(self) -> list[Step]:
        create = {"create": ORDERS, "changeStreamPreAndPostImages": {"enabled": True}}
        rename = {"renameCollection": f"{DATABASE}.{ORDERS}", "to": f"{DATABASE}.old", "dropTarget": True}
        name = self.pick(["name", "status"])
        index = {"key": {name: 1}, "name": name, **self.pick([{}, {"sparse": True}])}
        create_index = {"createIndexes": ORDERS, "indexes": [index]}
        choices: list[list[Document]] = [
            [create_index],
            [create_index, {"dropIndexes": ORDERS, "index": name}],
            [create_index, {"collMod": ORDERS, "index": {"name": name, "hidden": self.chance(0.7)}}],
            [{"collMod": ORDERS, "validator": {"status": {"$ne": "lost"}}}],
            [{"collMod": ORDERS, "changeStreamPreAndPostImages": {"enabled": self.chance(0.5)}}],
            [{"drop": ORDERS}, self._insert()],
            [rename, create, self._insert()],
        ]
        return [
            Step(database="admin" if command is rename else DATABASE, command=command)
            for command in self.pick(choices)
        ]
