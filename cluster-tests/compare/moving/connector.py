"""PipelineWise's `tap-mongodb`, a source of Meltano, copies a collection and follows it across a failover."""

import json
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

from case import Document
from moving.sets import ReplicaSet
from servers import environment

USER, PASSWORD = "tap", "only-reads-the-shop"
ORDERS = 1000


class Tap:
    def __init__(self, program: Path, source: ReplicaSet, directory: Path) -> None:
        self._program, self._directory = program, directory
        self._environment = environment() | {"SSL_CERT_FILE": str(source.ca)}
        hosts, _, port = source.hosts.rpartition(":")
        config: Document = {"host": hosts, "port": port, "ssl": "true", "database": "shop"}
        # It ends after so long without an event.
        config |= {"user": USER, "password": PASSWORD, "auth_database": "admin", "await_time_ms": 15_000}
        self._files = {"config": config}
        catalog = json.loads(self.start("--discover").communicate()[0])
        catalog["streams"][0]["metadata"][0]["metadata"] |= {"selected": True}
        self._files |= {"catalog": catalog, "state": {}}
        self.copy: dict[int, Document] = {}

    def use(self, method: str) -> None:
        self._files["catalog"]["streams"][0]["metadata"][0]["metadata"]["replication-method"] = method

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        for name, content in self._files.items():
            (self._directory / name).write_text(json.dumps(content))
        files = [f"--{name}={self._directory / name}" for name in self._files]
        with (self._directory / "tap.log").open("a") as log:
            return subprocess.Popen(
                [str(self._program), *files, *arguments],
                stdout=subprocess.PIPE,
                stderr=log,
                env=self._environment,
                text=True,
            )

    def take(self, run: subprocess.Popen[str], until: int | None = None) -> bool:
        """Applies its messages up to the document `until`. Returns whether that came before the end."""
        for message in map(json.loads, run.stdout or ()):
            if message["type"] == "STATE":
                self._files["state"] = message["value"]
            elif message["type"] == "RECORD":
                document, deleted = message["record"]["document"], message["record"]["_sdc_deleted_at"]
                self.copy[document["_id"]] = document
                if deleted:
                    assert abs(datetime.now(UTC) - datetime.fromisoformat(deleted)) < timedelta(minutes=10), (
                        deleted
                    )
                    del self.copy[document["_id"]]
                if document["_id"] == until:
                    return True
        assert run.wait() == 0, (self._directory / "tap.log").read_text()[-2000:]
        return False


def follow(program: Path, source: ReplicaSet, directory: Path) -> None:
    source.client.admin.command("createUser", USER, pwd=PASSWORD, roles=[{"role": "read", "db": "shop"}])
    orders = source.client.shop.orders
    orders.insert_many({"_id": number, "paid": 0} for number in range(ORDERS))
    tap = Tap(program, source, directory)
    for method in ("FULL_TABLE", "LOG_BASED"):
        tap.use(method)
        tap.take(tap.start())
    run = tap.start()
    for number in range(3):
        orders.insert_one({"_id": ORDERS + number, "paid": 0})
        # It also ends when its driver resumes without an event. A scheduler restarts it from its bookmark.
        if not tap.take(run, until=ORDERS + number):
            run = tap.start()
            assert tap.take(run, until=ORDERS + number)
        source.kill_leader()
        orders.update_one({"_id": 100 + number}, {"$inc": {"paid": 1}})
        orders.delete_one({"_id": number})
    tap.take(run)
    tap.take(tap.start())
    assert tap.copy == {order["_id"]: order for order in orders.find()}
    print(f"tap-mongodb has copied {ORDERS} documents, and followed them across 3 failovers")
