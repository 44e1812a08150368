"""Transactions and snapshot sessions with PyMongo. The fail point `failCommand` needs a chaos build."""

import unittest
from concurrent.futures import ThreadPoolExecutor

from pymongo import DeleteOne, InsertOne, UpdateOne
from pymongo.client_session import ClientSession

from support import Case, Document, ids, readings


class Transactions(Case):
    def setUp(self) -> None:
        super().setUp()
        # After a failed command, the driver waits for its next heartbeat.
        self.client = self.connect(heartbeatFrequencyMS=500)
        self.db = self.client[self.db.name]
        self.collection = self.db[self.collection.name]
        self.collection.drop()
        self.collection.insert_one({"_id": "counter", "n": 0})
        self.session = self.enterContext(self.client.start_session())

    def add(self, session: ClientSession | None = None) -> None:
        self.collection.update_one({"_id": "counter"}, {"$inc": {"n": 1}}, session=session)

    def counter(self, session: ClientSession | None = None) -> int:
        return self.collection.find({"_id": "counter"}, session=session).next()["n"]

    def attempts_despite(self, command: str, **failure: object) -> int:
        """Adds 1 in a transaction while `command` fails once. Returns how often the callback ran."""
        data: Document = {"failCommands": [command], **failure}
        before = self.client.admin.command("configureFailPoint", "failCommand", mode={"times": 1}, data=data)
        attempts = []
        try:
            self.session.with_transaction(lambda session: (attempts.append(1), self.add(session)))
        finally:
            after = self.client.admin.command("configureFailPoint", "failCommand", mode="off")
        self.assertEqual(after["count"] - before["count"], 1)
        self.assertEqual(self.counter(), 1)
        return len(attempts)

    def test_the_fail_point_gives_the_name_and_labels_of_a_real_error(self) -> None:
        data = {"failCommands": ["find"], "errorCode": 112}
        self.client.admin.command("configureFailPoint", "failCommand", mode={"times": 1}, data=data)
        with self.refused(112) as error, self.session.start_transaction():
            self.counter(self.session)
        self.assert_has(error, codeName="WriteConflict", errorLabels=["TransientTransactionError"])

    def test_writes_are_private_until_the_commit(self) -> None:
        with self.session.start_transaction():
            self.add(self.session)
            self.assertEqual((self.counter(self.session), self.counter()), (1, 0))
        self.assertEqual(self.counter(), 1)

    def test_an_exception_aborts(self) -> None:
        with self.refused(11000), self.session.start_transaction():
            self.add(self.session)
            self.collection.insert_one({"_id": "counter"}, session=self.session)
        self.assertEqual(self.counter(), 0)

    def test_cursors_see_the_transactions_writes(self) -> None:
        with self.session.start_transaction():
            self.collection.insert_many(readings(500), session=self.session)
            found = self.collection.find({"sensor": {"$gte": 0}}, session=self.session, batch_size=50)
            self.assertEqual(list(found.sort("_id")), readings(500))
            self.assertEqual(self.collection.count_documents({}, session=self.session), 501)

    def test_a_bulk_write_spans_databases(self) -> None:
        own, other = self.collection.full_name, self.client.transactions_other.orders
        other.drop()
        writes = [
            InsertOne({"_id": 1}, namespace=other.full_name),
            InsertOne({"_id": 2}, namespace=other.full_name),
            UpdateOne({"_id": "counter"}, {"$inc": {"n": 1}}, namespace=own),
            DeleteOne({"_id": 1}, namespace=other.full_name),
        ]
        self.session.with_transaction(lambda session: self.client.bulk_write(writes, session=session))
        self.assertEqual((self.counter(), ids(other.find())), (1, [2]))

    def test_a_hot_document_loses_no_update(self) -> None:
        def read_and_write(session: ClientSession) -> None:
            counted = {"$set": {"n": self.counter(session) + 1}}
            self.collection.update_one({"_id": "counter"}, counted, session=session)

        def work(_: int) -> None:
            with self.client.start_session() as session:
                session.with_transaction(read_and_write)
                session.with_transaction(self.add)
            self.add()

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(work, range(20)))
        self.assertEqual(self.counter(), 60)

    def test_a_killed_session_releases_its_documents(self) -> None:
        self.session.start_transaction()
        self.add(self.session)
        self.client.admin.command("killSessions", [self.session.session_id])
        self.add()
        with self.refused(251):
            self.session.commit_transaction()
        self.assertEqual(self.counter(), 1)

    def test_a_snapshot_session_keeps_its_moment(self) -> None:
        with self.client.start_session(snapshot=True) as session:
            self.assertEqual(self.counter(session), 0)
            self.add()
            self.assertEqual(self.counter(session), 0)
            self.assertEqual(self.collection.distinct("n", session=session), [0])
            self.assertEqual(self.collection.count_documents({"n": 0}, session=session), 1)
        self.assertEqual(self.counter(), 1)

    def test_a_commit_is_retried_on_a_new_connection(self) -> None:
        self.assertEqual(self.attempts_despite("commitTransaction", closeConnection=True), 1)

    def test_a_commit_is_retried_after_a_step_down(self) -> None:
        self.assertEqual(self.attempts_despite("commitTransaction", errorCode=189), 1)

    def test_a_repeated_commit_takes_effect_once(self) -> None:
        error = {"code": 91, "errmsg": "shutting down"}
        self.assertEqual(self.attempts_despite("commitTransaction", writeConcernError=error), 1)

    def test_an_unknown_transaction_is_run_again(self) -> None:
        self.assertEqual(self.attempts_despite("commitTransaction", errorCode=251), 2)

    def test_a_conflict_is_run_again(self) -> None:
        self.assertEqual(self.attempts_despite("update", errorCode=112), 2)


if __name__ == "__main__":
    unittest.main(verbosity=2)
