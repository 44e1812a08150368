"""Change streams, capped collections and tailable cursors with PyMongo."""

import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pymongo import CursorType, ReadPreference, monitoring
from pymongo.change_stream import ChangeStream

from support import MIB, Case, Document, ids, readings, wait_for

IMAGES = {"changeStreamPreAndPostImages": {"enabled": True}}


class Commands(monitoring.CommandListener):
    def __init__(self) -> None:
        self.sent: list[monitoring.CommandStartedEvent] = []

    def started(self, event: monitoring.CommandStartedEvent) -> None:
        self.sent.append(event)

    def succeeded(self, event: monitoring.CommandSucceededEvent) -> None:
        pass

    def failed(self, event: monitoring.CommandFailedEvent) -> None:
        pass

    def named(self, name: str) -> list[monitoring.CommandStartedEvent]:
        return [event for event in self.sent if event.command_name == name]


def take(stream: ChangeStream[Document], count: int) -> list[Document]:
    return [wait_for("an event", stream.try_next) for _ in range(count)]


def keys(events: list[Document]) -> list[Any]:
    return ids(event["documentKey"] for event in events)


def kinds(events: list[Document]) -> list[str]:
    return [event["operationType"] for event in events]


class Watched(Case):
    def setUp(self) -> None:
        super().setUp()
        self.commands = Commands()
        self.client = self.connect(event_listeners=[self.commands])
        self.db = self.client[self.db.name]
        self.collection = self.db[self.collection.name]
        self.collection.drop()


class Streams(Watched):
    def watch(self, target: Any, *stages: Document, **options: Any) -> ChangeStream[Document]:
        return self.enterContext(target.watch(list(stages), **{"max_await_time_ms": 50, **options}))

    def test_a_collection_a_database_and_the_client(self) -> None:
        sibling, stranger = self.db.sibling, self.client.streams_other.stranger
        streams = [self.watch(target) for target in (self.collection, self.db, self.client)]
        written = [target.insert_one({}).inserted_id for target in (stranger, sibling, self.collection)]
        for count, stream in enumerate(streams, 1):
            self.assertEqual(keys(take(stream, count)), written[-count:])
            self.assertIsNone(stream.try_next())

    def test_a_write_ends_the_wait(self) -> None:
        stream = self.watch(self.collection, max_await_time_ms=120_000)
        with ThreadPoolExecutor(1) as thread:
            event = thread.submit(stream.try_next)
            wait_for("a getMore", lambda: self.commands.named("getMore"))
            self.collection.insert_one({"_id": 1})
            self.assert_has(event.result(timeout=60), fullDocument={"_id": 1})

    def test_tokens_are_good_on_a_secondary(self) -> None:
        stream = self.watch(self.collection)
        self.collection.insert_many(readings(3))
        first, *others = take(stream, 3)
        secondary = self.collection.with_options(read_preference=ReadPreference.SECONDARY)
        resumed = self.watch(secondary, resume_after=first["_id"])
        self.assertIn(self.commands.named("aggregate")[-1].connection_id, self.client.secondaries)
        self.collection.delete_one({"_id": 0})
        self.assertEqual(take(resumed, 3), [*others, *take(stream, 1)])

    def test_the_driver_resumes_a_killed_cursor(self) -> None:
        stream = self.watch(self.collection, batch_size=2)
        self.collection.insert_many(readings(5))
        events = take(stream, 2)
        cursor = self.commands.named("getMore")[-1].command["getMore"]
        self.assert_has(
            self.db.command("killCursors", self.collection.name, cursors=[cursor]), cursorsKilled=[cursor]
        )
        self.assertEqual(keys(events + take(stream, 3)), list(range(5)))
        self.assertEqual(len(self.commands.named("aggregate")), 2)

    def test_the_token_of_an_idle_stream_moves_on(self) -> None:
        stream = self.watch(self.collection, {"$match": {"operationType": "delete"}})
        everything = self.watch(self.collection)
        self.collection.insert_many(readings(2))
        passed = take(everything, 2)[0]["_id"]["_data"]
        wait_for("a later token", lambda: not stream.try_next() and stream.resume_token["_data"] > passed)
        self.collection.delete_one({"_id": 1})
        self.assertEqual(take(stream, 1)[0], take(everything, 1)[0])

    def test_a_copy_catches_up_from_the_time_before_it(self) -> None:
        self.client.drop_database("streams_never_watched")
        source = self.client.streams_never_watched.readings
        source.insert_many(readings(300))
        noted = source.database.command("ping")["operationTime"]
        copy = {}
        for document in source.find(batch_size=100).sort("_id"):
            copy[document["_id"]] = document
            if document["_id"] == 150:
                source.replace_one({"_id": 1}, {"sensor": -1})
                source.delete_many({"_id": {"$in": [2, 299]}})
        source.insert_one({"_id": "last"})
        stream = self.watch(source, start_at_operation_time=noted)
        while "last" not in copy:
            (event,) = take(stream, 1)
            if event["operationType"] == "delete":
                copy.pop(event["documentKey"]["_id"], None)
            else:
                copy[event["documentKey"]["_id"]] = event["fullDocument"]
        self.assertEqual(copy, {document["_id"]: document for document in source.find()})

    def test_a_write_has_the_time_of_its_event_whatever_others_write(self) -> None:
        self.db.create_collection(self.collection.name)
        stream, items, change = self.watch(self.collection), self.collection, {"$inc": {"n": 1}}

        def write(key: int) -> list[Any]:
            own, times = {"_id": key}, []
            with self.client.start_session() as session:
                items.insert_one(own, session=session)
                times.append(session.operation_time)
                items.update_one(own, change, session=session)
                times.append(session.operation_time)
                session.with_transaction(lambda session: items.update_one(own, change, session=session))
                times.append(session.operation_time)
                items.find_one_and_delete(own, session=session)
                return [*times, session.operation_time]

        with ThreadPoolExecutor(8) as pool:
            replied = list(pool.map(write, range(40)))
        recorded: list[list[Any]] = [[] for _ in replied]
        for event in take(stream, sum(map(len, replied))):
            recorded[event["documentKey"]["_id"]].append(event["clusterTime"])
        self.assertEqual(replied, recorded)

    def test_a_write_that_searches_on_has_the_time_of_its_last_event(self) -> None:
        self.collection.insert_many({"n": n} for n in range(25_000))
        stream = self.watch(self.collection)
        with self.client.start_session() as session:
            self.collection.update_many({"n": 0}, {"$set": {"seen": True}}, session=session)
            self.assertEqual(session.operation_time, take(stream, 1)[0]["clusterTime"])
            self.collection.delete_many({"n": 0}, session=session)
            self.assertEqual(session.operation_time, take(stream, 1)[0]["clusterTime"])

    def test_the_events_of_a_transaction_stay_together(self) -> None:
        self.db.create_collection(self.collection.name)
        stream = self.watch(self.collection)
        with self.client.start_session() as session:
            with session.start_transaction():
                self.collection.insert_one({"_id": 1}, session=session)
                self.collection.insert_one({"_id": "outside"})
                self.collection.insert_one({"_id": 2}, session=session)
            outside, first, second = take(stream, 3)
            self.assertEqual(first["lsid"]["id"], session.session_id["id"])
        self.assertEqual(keys([outside, first, second]), ["outside", 1, 2])
        self.assert_has(second, **{name: first[name] for name in ("clusterTime", "lsid", "txnNumber")})

    def test_a_new_stream_starts_after_an_invalidate(self) -> None:
        self.collection.insert_one({"_id": 1})
        stream = self.watch(self.collection)
        self.collection.drop()
        self.collection.insert_one({"_id": 2})
        self.assertEqual(kinds(take(stream, 2)), ["drop", "invalidate"])
        self.assertFalse(stream.alive)
        self.assertEqual(keys(take(self.watch(self.collection, start_after=stream.resume_token), 1)), [2])

    def test_images_show_each_version(self) -> None:
        self.db.create_collection(self.collection.name, **IMAGES).insert_one({"_id": 1, "n": 0})
        stream = self.watch(self.collection, full_document="required", full_document_before_change="required")
        for _ in range(2):
            self.collection.update_one({}, {"$inc": {"n": 1}})
        self.collection.delete_one({})
        events = take(stream, 3)
        self.assertEqual([event["fullDocumentBeforeChange"]["n"] for event in events], [0, 1, 2])
        self.assertEqual([event["fullDocument"]["n"] for event in events[:2]], [1, 2])

    def test_a_large_event_is_split_or_refused(self) -> None:
        old, new = ({"_id": 1, "text": letter * 9 * MIB} for letter in "ab")
        self.db.create_collection(self.collection.name, **IMAGES).insert_one(old)
        split = {"$changeStreamSplitLargeEvent": {}}
        options = {"full_document_before_change": "required"}
        whole, stream = self.watch(self.collection, **options), self.watch(self.collection, split, **options)
        self.collection.replace_one({}, new)
        with self.refused(10334):
            take(whole, 1)
        first, second = take(stream, 2)
        self.assertEqual(
            [first["splitEvent"], second["splitEvent"]], [{"fragment": n, "of": 2} for n in (1, 2)]
        )
        event = first | second
        # A failed `assertEqual` would print the documents.
        self.assertTrue((event["fullDocumentBeforeChange"], event["fullDocument"]) == (old, new))
        resumed = self.watch(self.collection, split, resume_after=first["_id"], **options)
        self.assertTrue(take(resumed, 1) == [second])


class Cursors(Watched):
    def test_a_tailable_cursor_returns_later_inserts(self) -> None:
        self.db.create_collection(self.collection.name, capped=True, size=MIB).insert_one({"_id": 2})
        cursor = self.enterContext(self.collection.find(cursor_type=CursorType.TAILABLE))
        self.assertEqual((ids(cursor), ids(cursor), cursor.alive), ([2], [], True))
        self.collection.insert_many([{"_id": 1}, {"_id": 3}])
        self.assertEqual(ids(cursor), [1, 3])

    def test_an_insert_ends_the_wait(self) -> None:
        self.db.create_collection(self.collection.name, capped=True, size=MIB).insert_one({"_id": 1})
        cursor = self.collection.find(cursor_type=CursorType.TAILABLE_AWAIT).max_await_time_ms(120_000)
        with cursor, ThreadPoolExecutor(1) as thread:
            self.assertEqual(cursor.next(), {"_id": 1})
            document = thread.submit(cursor.next)
            wait_for("a getMore", lambda: self.commands.named("getMore"))
            self.collection.insert_one({"_id": 2})
            self.assertEqual(document.result(timeout=60), {"_id": 2})

    def test_an_overtaken_cursor_fails(self) -> None:
        self.db.create_collection(self.collection.name, capped=True, size=MIB, max=3).insert_one({})
        # A driver's cursor would hide the error, and just end.
        session = self.enterContext(self.client.start_session())
        cursor = self.db.command("find", self.collection.name, tailable=True, session=session)["cursor"]
        self.collection.insert_many(readings(10))
        with self.refused(136):
            self.db.command("getMore", cursor["id"], collection=self.collection.name, session=session)
        self.assertEqual(ids(self.collection.find()), [7, 8, 9])

    def test_an_exhaust_cursor_returns_everything(self) -> None:
        self.collection.insert_many(readings(1000))
        found = self.collection.find(cursor_type=CursorType.EXHAUST, batch_size=10)
        self.assertEqual(list(found), readings(1000))

    def test_an_exhaust_cursor_can_be_left(self) -> None:
        self.collection.insert_many(readings(1000))
        with self.collection.find(cursor_type=CursorType.EXHAUST, batch_size=10) as found:
            self.assertEqual([found.next() for _ in range(35)], readings(35))
        self.assertEqual(self.collection.count_documents({}), 1000)

    def test_an_exhaust_cursor_tails(self) -> None:
        self.db.create_collection(self.collection.name, capped=True, size=MIB).insert_one({"_id": 0})
        exhaust = self.collection.find(cursor_type=CursorType.EXHAUST)
        with exhaust.add_option(CursorType.TAILABLE_AWAIT) as cursor:
            for number in range(4):
                self.assertEqual(wait_for("a document", lambda: next(cursor, None)), {"_id": number})
                self.collection.insert_one({"_id": number + 1})


if __name__ == "__main__":
    unittest.main(verbosity=2)
