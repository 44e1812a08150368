"""A `run` that is paused, wherever that is, changes nothing once applications have switched."""

import re
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from random import Random
from threading import Event, Thread

from bson import ObjectId
from pymongo.errors import ExecutionTimeout, OperationFailure

from case import Document
from moving.live import Migration
from moving.sets import ReplicaSet, wait_for

Process = subprocess.Popen[bytes]

DOCUMENTS = 50
PAUSES_PER_FINISH = 10

# Only a write with such a value sends this much at once.
LARGE, LARGE_BYTES = "x" * 100_000, 8000

KINDS: dict[str, Document] = {
    "plain": {},
    "capped": {"capped": True, "size": 1 << 20},
    "series": {"timeseries": {"timeField": "at", "metaField": "of"}},
}


class Delay:
    """A way to a leader that holds up the first large message, as if its sender had been paused."""

    def __init__(self, target: ReplicaSet) -> None:
        host, port = target.client.admin.command("hello")["me"].split(":")
        self._leader, self.listener = (host, int(port)), socket.create_server((host, 0))
        self.uri = target.uri().replace(target.hosts, f"{host}:{self.listener.getsockname()[1]}")
        self.uri += "&directConnection=true"
        self.holds, self.goes_on, self.is_answered = Event(), Event(), Event()
        self._held: socket.socket | None = None
        Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with suppress(OSError):
            while client := self.listener.accept()[0]:
                server = socket.create_connection(self._leader)
                for ends in ((client, server, True), (server, client, False)):
                    Thread(target=self._pass, args=ends, daemon=True).start()

    def _pass(self, sender: socket.socket, receiver: socket.socket, is_request: bool) -> None:
        with suppress(OSError), sender:
            while data := sender.recv(1 << 20):
                if is_request and len(data) >= LARGE_BYTES and not self._held:
                    self._held = receiver
                    self.holds.set()
                    self.goes_on.wait()
                receiver.sendall(data)
                if sender is self._held:
                    self.is_answered.set()
            receiver.shutdown(socket.SHUT_WR)


def _contents(side: ReplicaSet) -> dict[str, list[Document]]:
    app = side.client.app
    return {name: list(app[name].find()) for name in KINDS}


def _finish(migration: Migration, resume: Callable[[int], None]) -> int:
    """Resumes each process that `finish` names, which only MongoDB makes it do. Returns their number."""
    named = set[int]()
    while (done := migration.attempt("finish")).returncode:
        found = re.search(r"\(process (\d+) .*in the middle of a write", done.stderr)
        if named and not found and "app.capped" in done.stdout:
            # The late write has brought back what the source has evicted since.
            migration.process = None
            migration.run("--recopy=app.capped")
            migration.wait("following")
            migration.step("finish")
            break
        assert found and not migration.target.is_coffer and int(found[1]) not in named, done.stderr
        named.add(int(found[1]))
        resume(int(found[1]))
    assert _contents(migration.target) == _contents(migration.source)
    return len(named)


def _held_write(kind: str, migration: Migration, *, is_update: bool = False) -> None:
    source, target = migration.source.client.app, migration.target.client.app
    source.command("create", kind, **KINDS[kind])
    source[kind].insert_one({"_id": 1, "at": datetime.now(UTC), "of": 1, "text": "" if is_update else LARGE})
    delay = Delay(migration.target)
    with delay.listener:
        run = migration.run(to=delay.uri)
        if is_update:
            migration.wait("following")
            source[kind].update_one({}, {"$set": {"text": LARGE}})
        migration.wait("its write", delay.holds.is_set)
        run.send_signal(signal.SIGSTOP)

        def resume(_: int) -> None:
            delay.goes_on.set()
            wait_for("the answer to the write", delay.is_answered.is_set, 120)
            run.send_signal(signal.SIGCONT)

        is_refusable = migration.target.is_coffer or kind == "plain"
        assert _finish(migration, resume) == (0 if is_refusable else 1)
        target[kind].delete_many({"of": 1})
        resume(run.pid)
        assert run.wait(120) == 0
        assert not target[kind].find_one(), "a document that was deleted after the switch is back"


HELD_WRITES: dict[str, Callable[[Migration], None]] = {
    "held_update": partial(_held_write, "plain", is_update=True),
    **{f"held_{kind}_copy": partial(_held_write, kind) for kind in KINDS},
}


def running_write(migration: Migration) -> None:
    """Coffer lets a new owner begin only when the command of the earlier one has ended."""
    client, earlier, later = migration.target.client, ObjectId(), ObjectId()
    client.app.plain.insert_one({"_id": 1})
    client.coffer_migration.state.insert_one({"_id": 1, "owner": earlier})

    def write(owner: object) -> int | None:
        """Returns the code of its refusal."""
        try:
            client.app.command(
                "update", "plain", updates=[{"q": {}, "u": {"at": ObjectId()}}], migrationOwner=owner
            )
        except OperationFailure as error:
            return error.code
        return None

    assert [write(owner) for owner in (earlier, later, "text")] == [None, 20, 14]
    with ThreadPoolExecutor() as pool, client.start_session() as session:
        with session.start_transaction():
            client.app.plain.update_one({}, {"$set": {"is_held": True}}, session=session)
            running = pool.submit(write, earlier)
            wait_for("the write", lambda: client.admin.command("currentOp", op="update")["inprog"], 120)
            client.coffer_migration.state.update_one({}, {"$set": {"owner": later}})
            with suppress(ExecutionTimeout):
                client.app.command("count", "plain", migrationOwner=later, maxTimeMS=200)
                assert running.result(120) == 20, "the later owner has not waited"
        client.app.command("count", "plain", migrationOwner=later)
        assert running.result(120) in (None, 20) and write(earlier) == 20


@contextmanager
def _writing(source: ReplicaSet) -> Iterator[Callable[[int], None]]:
    """Yields a function that waits for a number of writes."""
    app, stop, count = source.client.app, Event(), 0

    def write() -> None:
        nonlocal count
        while not stop.wait(0.005):
            app.plain.update_many({}, {"$inc": {"version": 1}})
            if count % 10 == 0:
                app.capped.insert_one({"_id": count})
            count += 1

    def wait(writes: int) -> None:
        goal = count + writes
        wait_for("the writer", lambda: count >= goal or writer.done(), 120)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield wait
        finally:
            stop.set()
    writer.result()


def _pause_runs(migration: Migration, runs: dict[int, Process], count: int, random: Random) -> None:
    """Each takes over from the one before it, unless it is paused even earlier."""

    def owner() -> object:
        return (migration.target.client.coffer_migration.state.find_one() or {}).get("owner")

    with _writing(migration.source) as wait_for_writes:
        for number in range(count):
            previous = owner()
            migration.process = None
            run = migration.run("--drop", "--yes", *(["--recopy=app"] if random.random() < 0.2 else []))
            runs[run.pid] = run
            if number == 0 or random.random() < 0.9:
                migration.wait("a new owner", lambda: owner() != previous)  # noqa: B023
            wait_for_writes(random.randrange(40))
            run.send_signal(signal.SIGSTOP)


def _paused_round(migration: Migration, count: int, random: Random) -> int:
    source, target, runs = migration.source.client.app, migration.target.client.app, dict[int, Process]()
    source.plain.insert_many({"_id": number, "version": 0} for number in range(DOCUMENTS))
    source.command("create", "capped", capped=True, size=1 << 20, max=5)
    try:
        _pause_runs(migration, runs, count, random)
        waited = _finish(migration, lambda pid: runs[pid].send_signal(signal.SIGCONT))
        target.plain.update_many({}, {"$set": {"version": "after the switch"}})
        target.capped.insert_many({"_id": f"new {number}"} for number in range(5))
        expected = _contents(migration.target)
        for run in runs.values():
            run.send_signal(signal.SIGCONT)
        statuses = {run.wait(120) for run in runs.values()}
        # One that had not begun is refused, or has been connecting for too long.
        assert statuses <= {0, 1, 3}, statuses
        assert _contents(migration.target) == expected, "writes after the switch are lost"
        return waited
    finally:
        for run in runs.values():
            run.kill()
            run.wait()


def at_random(pauses: int, seed: int, migration: Migration) -> None:
    random, waited = Random(seed), 0
    for done in range(0, pauses, PAUSES_PER_FINISH):
        migration.reset()
        waited += _paused_round(migration, min(PAUSES_PER_FINISH, pauses - done), random)
    print(f"  {pauses} pauses with seed {seed} lost nothing; `finish` had to wait for {waited}", flush=True)
