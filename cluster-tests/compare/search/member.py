"""One member of Coffer on loopback, which can be restarted, and whose process can be measured."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from pymongo import MongoClient

from moving.sets import Client, output, start, wait_for
from search import wire
from search.meter import Work
from servers import reserve_port


class Member:
    """It encrypts its data, and has neither TLS nor logins, like the peers beside which it is timed."""

    def __init__(self, programs: Path, directory: Path, settings: tuple[str, ...]) -> None:
        directory.mkdir(exist_ok=True)
        self.port = reserve_port()
        self._programs = programs
        self._data = directory / "data"
        self._log = directory / "cofferd.log"
        kms = directory / "kms"
        created = output(programs / "coffer", "dev-kms", "--dir", kms, "create", "--region", "eu-central-1")
        key = next(word for word in created.split() if word.startswith("arn:"))
        options = [f"--members=1=127.0.0.1:{self.port}", f"--cmk={key}", f"--kms-dir={kms}"]
        output(programs / "cofferd", "init-config", f"--out={directory}", *options)
        self._command = [
            str(programs / "cofferd"),
            f"--config={directory}/member-1.toml",
            f"--data-dir={self._data}",
            *(f"--set={setting}" for setting in ("metrics.address=", *settings)),
        ]
        self.client: Client = MongoClient("127.0.0.1", self.port, directConnection=True, connect=False)
        self.process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        process = start(self._command, self._log)
        wait_for("Coffer to lead", lambda: self.client.admin.command("hello")["isWritablePrimary"], 300)
        return process

    def restart(self, is_cold: bool = False) -> None:
        """After a cold restart, the member's files are not in the kernel's cache either."""
        self.process.terminate()
        self.process.wait()
        for path in self._data.rglob("*") if is_cold else ():
            if path.is_file():
                with path.open("rb") as file:
                    os.fsync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.process = self._start()

    def work(self, requests: list[bytes]) -> Work:
        """Sends `requests` one after another, over a new connection."""
        return Work(self.process.pid, lambda: self.send_all(requests), len(requests))

    def send_all(self, requests: list[bytes]) -> list[bytes]:
        with closing(wire.Connection(self.port)) as connection:
            return [connection.send(request) for request in requests]

    def run_cli(self, *arguments: str) -> str:
        return output(self._programs / "coffer", f"--endpoint=127.0.0.1:{self.port}", *arguments)


@contextmanager
def running(programs: Path, directory: Path, *settings: str) -> Iterator[Member]:
    member = Member(programs, directory, settings)
    try:
        yield member
    finally:
        member.client.close()
        member.process.kill()
        member.process.wait()
