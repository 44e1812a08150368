"""The commands that drivers, shells, GUIs and monitors send around their work, and the fields they read."""

import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Any

import bson
from pymongo import MongoClient
from pymongo.errors import NotPrimaryError

from support import URI, Case, Document, readings, wait_for

HOSTS = URI.removeprefix("mongodb://").rstrip("/").split(",")


class Administration(Case):
    def setUp(self) -> None:
        super().setUp()
        self.admin = self.client.admin

    def member(self, host: str) -> MongoClient[Document]:
        return self.connect(host, directConnection=True, retryWrites=False)

    def test_any_member_leads_to_the_whole_replica_set(self) -> None:
        hello = self.admin.command("hello")
        self.assertCountEqual(hello["hosts"], HOSTS)
        for host in HOSTS:
            client = self.connect(host, replicaSet=hello["setName"])
            self.assert_has(client.admin.command("hello"), isWritablePrimary=True, me=hello["primary"])

    def test_a_secondary_serves_reads_and_refuses_writes(self) -> None:
        self.collection.insert_one({"_id": 1})
        host = min(set(HOSTS) - {self.admin.command("hello")["primary"]})
        collection = self.member(host)[self.db.name][self.collection.name]
        wait_for("the document", collection.find_one)
        self.assertRaises(NotPrimaryError, collection.insert_one, {"_id": 2})

    def test_status_and_configuration_of_the_replica_set(self) -> None:
        status = self.admin.command("replSetGetStatus")
        self.assert_has(status, set=self.admin.command("hello")["setName"], myState=1)
        self.assertCountEqual([member["name"] for member in status["members"]], HOSTS)
        states = [member["stateStr"] for member in status["members"]]
        self.assertCountEqual(states, ["PRIMARY", "SECONDARY", "SECONDARY"])
        config = self.admin.command("replSetGetConfig")["config"]
        self.assertEqual(config["_id"], status["set"])
        self.assertCountEqual([member["host"] for member in config["members"]], HOSTS)

    def test_statistics_of_use(self) -> None:
        self.collection.insert_many([{"_id": 1, "a": 1}, {"_id": 2, "a": 2}])
        self.collection.create_index("a", background=True)
        for query in ({"_id": 1}, {"_id": 2}, {"a": 1}, {"b": 1}):
            self.collection.find_one(query)
        uses = {
            row["name"]: row["accesses"]["ops"] for row in self.collection.aggregate([{"$indexStats": {}}])
        }
        self.assertEqual(uses, {"_id_": 2, "a_1": 1})
        asked = {"latencyStats": {"histograms": True}, "queryExecStats": {}}
        stats = self.collection.aggregate([{"$collStats": asked}]).next()
        reads = stats["latencyStats"]["reads"]
        self.assertGreaterEqual(reads["ops"], 4)
        self.assertEqual(sum(bucket["count"] for bucket in reads["histogram"]), reads["ops"])
        self.assertGreaterEqual(stats["queryExecStats"]["collectionScans"]["total"], 1)
        self.assertIs(self.collection.index_information()["a_1"]["background"], True)
        listed = self.db.list_collections(filter={"name": self.collection.name}).next()
        self.assertEqual(bytes(listed["info"]["uuid"])[6] >> 4, 4)

    def test_server_status(self) -> None:
        before = self.admin.command("serverStatus")
        self.assertEqual(before["version"], self.client.server_info()["version"])
        self.assertIsInstance(before["localTime"], datetime)
        self.assertGreaterEqual(before["uptime"], 0)
        self.assertGreater(before["connections"]["current"], 0)
        self.collection.insert_one({})
        self.assertGreater(
            self.admin.command("serverStatus")["opcounters"]["insert"], before["opcounters"]["insert"]
        )

    def test_every_member_describes_itself(self) -> None:
        for host in HOSTS:
            run = self.member(host).admin.command
            self.assertEqual(
                run("connectionStatus", showPrivileges=True)["authInfo"]["authenticatedUsers"], []
            )
            self.assertGreater(run("hostInfo")["system"]["numCores"], 0)
            parameters = run("getParameter", featureCompatibilityVersion=1)
            self.assertRegex(parameters["featureCompatibilityVersion"]["version"], r"^\d+\.\d+$")
            self.assertIsInstance(run("getCmdLineOpts")["parsed"], dict)
            self.assertIsInstance(run("getLog", "startupWarnings")["log"], list)
            self.assertRegex(run("whatsmyuri")["you"], r"^127\.0\.0\.1:\d+$")
            self.assertLessEqual({"find", "hello", "killOp"}, set(run("listCommands")["commands"]))
            self.assertEqual(run("usersInfo")["users"], [])
            self.assertIsInstance(run("top")["totals"], dict)

    def test_replies_contain_the_cluster_time(self) -> None:
        with self.refused(2) as error:
            self.collection.find_one({"n": {"$unknown": 1}})
        for reply in [error, self.admin.command("ping"), self.db.command("insert", "c", documents=[{}])]:
            self.assertLessEqual(reply["operationTime"], reply["$clusterTime"]["clusterTime"])

    def test_sessions(self) -> None:
        started = self.admin.command("startSession")
        self.assert_has(started, timeoutMinutes=30)
        self.admin.command("refreshSessions", [started["id"]])
        self.admin.command("endSessions", [started["id"]])
        self.collection.insert_many(readings(10))
        with self.client.start_session() as session:
            cursor = self.collection.find(batch_size=2, session=session)
            next(cursor)
            self.admin.command("killSessions", [session.session_id])
            with self.refused(43):
                list(cursor)

    def test_a_running_operation_is_listed_and_can_be_killed(self) -> None:
        self.collection.insert_many(readings(20_000))
        # Compares every pair of documents, which would take minutes.
        never = {"$match": {"$expr": {"$lt": [{"$add": ["$sensor", "$$own"]}, 0]}}}
        join = {"from": self.collection.name, "let": {"own": "$_id"}, "pipeline": [never], "as": "pairs"}
        pipeline: list[Document] = [{"$lookup": join}, {"$match": {"pairs": {"$ne": []}}}]
        with ThreadPoolExecutor() as threads:
            slow = threads.submit(self.collection.aggregate, pipeline, maxTimeMS=60_000)
            [running] = wait_for(
                "the operation",
                lambda: self.admin.command("currentOp", ns=self.collection.full_name)["inprog"],
            )
            self.admin.command("killOp", op=running["opid"])
            with self.refused(11601):
                slow.result()
        with self.refused(50):
            self.collection.aggregate(pipeline, maxTimeMS=50)

    def test_sizes(self) -> None:
        self.collection.insert_many(readings(100))
        size = sum(len(bson.encode(reading)) for reading in readings(100))
        self.assert_has(self.db.command("dataSize", self.collection.full_name), numObjects=100, size=size)
        self.assert_has(self.db.command("collStats", self.collection.name), count=100, size=size)
        self.assertGreaterEqual(self.db.command("dbStats")["objects"], 100)

    def test_hashes(self) -> None:
        for name, count in [("original", 10), ("copy", 10), ("shorter", 9)]:
            self.client.hashes[name].insert_many(readings(count))
        hashes = self.client.hashes.command("dbHash")["collections"]
        self.assertEqual(hashes["original"], hashes["copy"])
        self.assertNotEqual(hashes["original"], hashes["shorter"])

    def test_system_databases_can_be_read(self) -> None:
        for name, collection in [("admin", "system.users"), ("config", "shards"), ("local", "sources")]:
            with self.subTest(name):
                database = self.client[name]
                self.assertNotIn(collection, database.list_collection_names())
                self.assertIsNone(database[collection].find_one())
                self.assertEqual(database[collection].count_documents({}), 0)
                self.assert_has(database.command("dbStats"), db=name)

    def test_every_member_tells_the_date_of_the_last_write(self) -> None:
        before = int(time.time())
        written = self.db.command("insert", self.collection.name, documents=[{}])["operationTime"]
        self.assertTrue(before <= written.time <= time.time(), written)
        members = [self.member(host).admin for host in HOSTS]
        wait_for("its time", lambda: all(one.command("hello")["operationTime"] >= written for one in members))
        self.assertGreaterEqual(self.admin.command("hello")["$clusterTime"]["clusterTime"], written)
        status = self.admin.command("replSetGetStatus")
        self.assertGreaterEqual(status["optimes"]["appliedOpTime"]["ts"], written)
        for member in status["members"]:
            self.assertIsInstance(member["optimeDate"], datetime)

    def test_counters_for_monitors_follow_the_work(self) -> None:
        before = self.admin.command("serverStatus")
        self.collection.insert_many(readings(3))
        with self.refused(2):
            self.collection.find_one({"$unknown": 1})
        after = self.admin.command("serverStatus")
        for path, least in {
            "metrics.document.inserted": 3,
            "metrics.commands.find.failed": 1,
            "asserts.user": 1,
            "opLatencies.writes.ops": 1,
        }.items():
            old: Any = before
            new: Any = after
            for name in path.split("."):
                old, new = old[name], new[name]
            self.assertGreaterEqual(new - old, least, path)
        self.assertEqual(self.admin.command("connPoolStats")["totalInUse"], len(HOSTS) - 1)

    def test_the_log_level_is_the_only_parameter_to_set(self) -> None:
        before = self.admin.command("setParameter", logLevel=1)["was"]
        self.assert_has(self.admin.command("getParameter", logLevel=1), logLevel=1)
        self.assert_has(self.admin.command("setParameter", logLevel=before), was=1)
        with self.refused(72):
            self.admin.command("setParameter", notablescan=True)

    def test_durability_cannot_be_weakened_or_writes_locked(self) -> None:
        concern = self.admin.command("getDefaultRWConcern")["defaultWriteConcern"]
        self.assertEqual(concern["w"], "majority")
        self.assert_has(
            self.admin.command("setDefaultRWConcern", defaultWriteConcern=concern),
            defaultWriteConcern=concern,
        )
        with self.refused(72):
            self.admin.command("setDefaultRWConcern", defaultWriteConcern={"w": 1})
        self.assert_has(self.admin.command("fsync"), numFiles=1)
        with self.refused(72):
            self.admin.command("fsync", lock=True)

    def test_definitions_outside_the_stable_api_are_listed(self) -> None:
        self.collection.create_index("a")
        self.collection.create_index("b", sparse=True)
        api = {"version": "1", "strict": True}
        reply = self.db.command(
            "validateDBMetadata", db=self.db.name, collection=self.collection.name, apiParameters=api
        )
        (finding,) = reply["apiVersionErrors"]
        self.assertIn("b_1", finding["errmsg"])

    def test_commands_without_a_meaning_name_what_to_use(self) -> None:
        for command, code, advice in [
            ("logRotate", 115, "journald"),
            ("replSetFreeze", 115, "transfer-leader"),
        ]:
            with self.refused(code) as error:
                self.admin.command(command)
            self.assertIn(advice, error["errmsg"])

    def test_probes_for_features_are_refused(self) -> None:
        for command in ["atlasVersion", "isdbgrid"]:
            with self.refused(59):
                self.admin.command(command)


if __name__ == "__main__":
    unittest.main(verbosity=2)
