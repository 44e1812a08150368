"""With `coffer migrate`, under writes and kills."""

import subprocess
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from moving.sets import MOVER, PASSWORD, ReplicaSet, start, wait_for
from moving.shop import check_equal, check_logins, describe
from moving.writers import Writers, add_expiring, change_definitions
from servers import environment

# It has only the roles that the manual asks for, and moves like other users.
READER = "reader"

# A copy that can be continued, unless it was complete before anybody looked.
BEGUN = {"$or": [{"last": {"$ne": None}}, {"_id.coll": "fs.chunks", "stage": "Complete"}]}


def create_reader(source: ReplicaSet) -> None:
    source.client.admin.command("createUser", READER, pwd=PASSWORD, roles=["backup", "readAnyDatabase"])


class Migration:
    def __init__(
        self, programs: Path, source: ReplicaSet, target: ReplicaSet, *, is_back: bool = False
    ) -> None:
        self.source, self.target, self._programs, self._is_back = source, target, programs, is_back
        self._passwords = {f"COFFER_{side}PASSWORD": PASSWORD for side in ("SOURCE_", "TARGET_", "")}
        self._log, self._start = target.directory / "migrate.log", 0
        self.process: subprocess.Popen[bytes] | None = None

    def reversed(self) -> "Migration":
        return Migration(self._programs, self.target, self.source, is_back=not self._is_back)

    def reset(self) -> None:
        """Both sides are as new."""
        self.kill()
        self.source.clear()
        self.target.clear()
        create_reader(self.source)

    def _command(self, step: str, *arguments: str, to: str = "") -> list[str]:
        # Each way of naming the target.
        own = [f"--endpoint={self.target.hosts}", f"--ca-file={self.target.ca}", f"--user={MOVER}"]
        target = [f"--to={to or self.target.uri()}"] if to or self._is_back else own
        source = [] if step == "promote" else [self.source.uri(READER)]
        return [str(self._programs / "coffer"), "migrate", step, *arguments, *source, *target]

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._command(*arguments),
            env=environment() | self._passwords,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )

    def step(self, *arguments: str, status: int = 0, says: str = "") -> str:
        done = self.attempt(*arguments)
        said = done.stdout + done.stderr
        assert done.returncode == status and says in said and PASSWORD not in said, (
            f"{arguments}: {done.returncode}\n{said}"
        )
        return done.stdout

    def start(self, *arguments: str, to: str = "") -> subprocess.Popen[bytes]:
        return start(self._command(*arguments, to=to), self._log, self._passwords)

    def run(self, *arguments: str, to: str = "") -> subprocess.Popen[bytes]:
        """Kills the `run` that there is, and starts another."""
        self.kill()
        self._start = len(self._log.read_text()) if self._log.exists() else 0
        self.process = self.start("run", *arguments, to=to)
        return self.process

    def refuse_run(self, *arguments: str, says: str) -> None:
        """One that is not refused would never end."""
        run = self.run(*arguments)
        wait_for("its refusal", lambda: run.poll() is not None or "following" in self.said())
        assert run.poll() == 1 and says in self.said(), f"{arguments}: {run.poll()}\n{self.said()}"

    def said(self) -> str:
        """The output since the last `run` began."""
        return self._log.read_text()[self._start :]

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def wait(self, what: str, condition: Callable[[], object] | None = None) -> None:
        """Without a condition, until `run` says `what`."""

        def is_met() -> object:
            said = self.said()
            assert self.process and self.process.poll() is None and PASSWORD not in said, said[-3000:]
            return condition() if condition else what in said

        wait_for(what, is_met)

    def catch_up(self) -> None:
        self.wait("following")
        mark = self.source.client.bank.marks.insert_one({}).inserted_id
        self.wait("a write to arrive", lambda: self.target.client.bank.marks.find_one(mark))

    def peak_mib(self) -> int:
        assert self.process
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10


def check_refusals(migration: Migration) -> None:
    """What can't move is found before anything is changed."""
    migration.step("check", says="shop.places: index 3")
    migration.step("finish", status=1, says="no migration in progress")
    migration.step("run", "--include=shpo", status=1, says="no collection matches")
    migration.target.client.bank.accounts.insert_one({})
    migration.step("run", status=1, says="bank.accounts: the target has it already")
    migration.step("run", "--drop", status=2, says="--yes")
    assert migration.target.databases() == ["bank"]


def move(migration: Migration, orders: int, mark: str) -> float:
    """Returns for how many seconds the writers had to stop."""
    source, target = migration.source, migration.target
    with Writers(source, orders).running() as writers:
        migration.run("--drop", "--yes")
        migration.wait(
            "a saved part of a copy", lambda: target.client.coffer_migration.collections.find_one(BEGUN)
        )
        migration.run()
        source.kill_leader()
        writers.wait(3)
        target.kill_leader()
        migration.catch_up()
        add_expiring(source)
        migration.kill()
        change_definitions(source, mark)
        migration.run()
        migration.catch_up()
        source.kill_leader()
        target.kill_leader()
        writers.wait(10)
        migration.catch_up()

        target.client.shop.places.update_one({"_id": "p3"}, {"$set": {"at.0": 3.0}})
        assert "1 difference" in migration.step("verify", status=1, says='shop.places: _id "p3" differs')
        migration.run("--recopy=shop.places")
        migration.catch_up()
        verified = migration.step("verify", says="no differences").splitlines()[-1]
        source.client.shop.sessions.delete_many({"until": {"$lt": datetime.now(UTC)}})
        stopped = time.monotonic()
    migration.step("finish", says="applications can switch")
    pause = time.monotonic() - stopped
    assert migration.process and migration.process.wait() == 0
    check_equal(describe(source), describe(target))
    check_logins(target)
    print(f"live, {mark}: {verified}; {dict(writers.done)}; writers stopped for {pause:.1f} s", flush=True)
    return pause


def check_endings(migration: Migration) -> None:
    """`finish` refuses running writers and late differences, and lost history has a way out."""
    source, accounts = migration.source, migration.target.client.bank.accounts
    migration.target.client.bank.own.insert_one({})
    migration.run("--drop", "--yes", "--include=bank", "--skip-users")
    migration.catch_up()
    with Writers(source, 100).running():
        migration.step("finish", status=1, says="still being written, in bank.accounts")
    migration.step("verify")
    accounts.insert_one({"_id": "planted"})
    migration.step("finish", status=1, says='"planted" is only in the target')
    migration.kill()
    for seconds in (0, 86_400):
        source.client.admin.command("setClusterParameter", {"changeStreamRetention": {"seconds": seconds}})
        source.client.bank.accounts.insert_one({"_id": f"with retention {seconds}"})
    migration.step("run", status=1, says="--restart")
    migration.run("--restart")
    migration.catch_up()
    migration.step("finish")
    assert migration.target.client.bank.own.find_one()
    assert list(accounts.find()) == list(source.client.bank.accounts.find())
