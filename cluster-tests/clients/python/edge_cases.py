"""Options and error details that few programs use directly, but frameworks and tools rely on."""

import unittest
from collections.abc import Callable

import bson
from pymongo import DeleteOne, InsertOne, UpdateOne
from pymongo.server_api import ServerApi

from support import MIB, Case, Document, ids, readings


class EdgeCases(Case):
    def test_validate(self) -> None:
        self.collection.insert_many(readings(3))
        self.assert_has(
            self.db.validate_collection(self.collection, scandata=True, full=True), valid=True, nrecords=3
        )

    def test_duplicate_keys_are_described(self) -> None:
        users = self.collection
        users.create_index("name", unique=True)
        users.insert_many([{"_id": 1, "name": "ada"}, {"_id": 2, "name": "bob"}])
        rename = {"$set": {"name": "ada"}}
        writes: dict[str, Callable[[], object]] = {
            "insert": lambda: users.insert_one({"name": "ada"}),
            "update": lambda: users.update_one({"_id": 2}, rename),
            "findAndModify": lambda: users.find_one_and_update({"_id": 2}, rename),
            "$merge": lambda: users.aggregate([rename, {"$merge": users.name}]),
        }
        message = f'E11000 duplicate key error collection: {users.full_name} index: name_1 dup key: {{ name: "ada" }}'
        for name, write in writes.items():
            with self.subTest(name):
                with self.refused(11000) as error:
                    write()
                self.assert_has(error, keyPattern={"name": 1}, keyValue={"name": "ada"})
                self.assertIn(message, error["errmsg"])

    def test_stable_api(self) -> None:
        strict = self.connect(server_api=ServerApi("1", strict=True, deprecation_errors=True))[self.db.name]
        strict.stable.insert_many(readings(200))
        self.assertEqual(list(strict.stable.find().sort("_id")), readings(200))
        with self.refused(323):
            strict.command("serverStatus")
        self.connect(server_api=ServerApi("1")).admin.command("serverStatus")
        with self.refused(322):
            self.db.command("ping", apiVersion="2")

    def test_index_bounds_keys_and_record_ids(self) -> None:
        self.collection.insert_many(readings(10))
        index = self.collection.create_index("sensor")
        bounded: Document = {"hint": index, "min": {"sensor": 3}, "max": {"sensor": 5}}
        self.assertEqual(ids(self.collection.find(**bounded)), [3, 4])
        self.assertEqual(
            list(self.collection.find(**bounded, return_key=True)), [{"sensor": 3}, {"sensor": 4}]
        )
        self.assertEqual(len({found["$recordId"] for found in self.collection.find(show_record_id=True)}), 10)

    def test_names_with_dollars_and_dots(self) -> None:
        document = {"_id": 1, "$schema": "draft-07", "a.b": {"$price": 1}}
        self.collection.insert_one(document)
        self.collection.update_one({"_id": 1}, {"$set": {"seen": True}})
        named = {"$expr": {"$eq": [{"$getField": {"$literal": "$schema"}}, "draft-07"]}}
        self.assertEqual(self.collection.find_one(named), {**document, "seen": True})

    def test_bulk_write_to_several_databases(self) -> None:
        result = self.client.bulk_write(
            [
                InsertOne({"_id": 1}, namespace="shop.orders"),
                InsertOne({"_id": 1}, namespace="archive.orders"),
                UpdateOne({"_id": 1}, {"$set": {"paid": True}}, namespace="archive.orders"),
                DeleteOne({"_id": 1}, namespace="shop.orders"),
            ],
            verbose_results=True,
        )
        self.assertEqual((result.inserted_count, result.modified_count, result.deleted_count), (2, 1, 1))
        self.assertEqual(result.update_results[2].matched_count, 1)
        self.assertIsNone(self.client.shop.orders.find_one())
        self.assertEqual(self.client.archive.orders.find_one(), {"_id": 1, "paid": True})

    def test_killing_a_cursor_by_the_name_of_another_collection(self) -> None:
        self.collection.insert_many(readings(10))
        with self.client.start_session() as session:
            cursor = self.collection.find(batch_size=2, session=session)
            next(cursor)
            reply = self.db.command("killCursors", "another", cursors=[cursor.cursor_id], session=session)
            self.assert_has(reply, cursorsKilled=[cursor.cursor_id])
            with self.refused(43):
                list(cursor)

    def test_documents_of_the_maximum_size(self) -> None:
        room = 16 * MIB - len(bson.encode({"_id": 1, "text": ""}))
        # Each of these commands, and the replies with a document, are larger than a document may be.
        self.collection.insert_many({"_id": n, "text": "a" * room} for n in (1, 2))
        self.collection.replace_one({"_id": 1}, {"text": "b" * room})
        replaced = self.collection.find_one_and_replace({"_id": 2}, {"text": "c" * room})
        self.assertTrue(replaced == {"_id": 2, "text": "a" * room})
        self.assertTrue(
            [found["text"] for found in self.collection.find().sort("_id")] == ["b" * room, "c" * room]
        )

    def test_explain(self) -> None:
        self.collection.insert_many(readings(200))
        index = self.collection.create_index("sensor")
        explained = self.collection.find({"sensor": 7}).explain()
        self.assertLessEqual({"explainVersion", "command", "serverInfo"}, set(explained))
        planner, statistics = explained["queryPlanner"], explained["executionStats"]
        self.assert_has(planner, namespace=self.collection.full_name, rejectedPlans=[])
        self.assertIn("sensor", planner["parsedQuery"])
        scan = planner["winningPlan"]["inputStage"]
        self.assert_has(scan, stage="IXSCAN", indexName=index, keyPattern={"sensor": 1}, isMultiKey=False)
        self.assert_has(
            statistics, executionSuccess=True, nReturned=2, totalKeysExamined=2, totalDocsExamined=2
        )
        self.assert_has(statistics["executionStages"], stage="FETCH", nReturned=2)
        self.assertGreaterEqual(statistics["executionTimeMillis"], 0)


if __name__ == "__main__":
    unittest.main(verbosity=2)
