"""What the tests ask of every store, as its owner."""

import shutil
import subprocess
import threading
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

BUCKET = "backups"
# The path of the store in its bucket. Each service has its own way to get these characters wrong.
PREFIX = "a set+1&é%/"
# How often the store is listed again because a member has deleted a listed object.
MAX_LISTINGS = 10


class Store:
    """A method that the tests call takes one argument. `part` selects the objects whose names contain it."""

    # Which of "conditions", "versions", "locks" and "faults" the store has.
    features: tuple[str, ...] = ()
    url = ""
    endpoint = ""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.mutex = threading.Lock()
        # The sections below [encryption] with which a member logs in.
        self.options: dict[str, Any] = {}
        self.process: subprocess.Popen[str] | None = None

    def start(self) -> None:
        """Starts the service, with an empty bucket."""

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def describe(self, _: None) -> dict[str, Any]:
        return {name: getattr(self, name) for name in ("url", "endpoint", "options", "features")}

    def recoverable(self) -> list[tuple[str, bytes]]:
        """The key and the bytes of every version and snapshot. Older versions of a key come first."""
        raise NotImplementedError

    def is_missing(self, error: Exception) -> bool:
        """Whether a read has failed because the object doesn't exist."""
        is_not_found = isinstance(error, HTTPError) and error.code == HTTPStatus.NOT_FOUND
        return is_not_found or isinstance(error, FileNotFoundError)

    def recoverable_now(self) -> list[tuple[str, bytes]]:
        """Like `recoverable`, but lists the store again if a member has deleted a listed object."""
        for _ in range(MAX_LISTINGS - 1):
            try:
                return self.recoverable()
            except Exception as error:
                if not self.is_missing(error):
                    raise
        return self.recoverable()

    def count(self, part: str) -> int:
        """How many versions and snapshots the owner could recover."""
        return sum(part in key for key, _ in self.recoverable_now())

    def export(self, target: str) -> None:
        """Makes `target` a store with the oldest recoverable version of every object."""
        shutil.rmtree(target, ignore_errors=True)
        for key, data in reversed(self.recoverable_now()):
            path = Path(target, key.removeprefix(PREFIX))
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)

    def duplicate(self, part: str) -> None:
        """Leaves the same bytes in further versions and snapshots, if the service has any."""

    def write_aws_credentials(self, key: str, secret: str) -> None:
        profile = f"[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n"
        (self.folder / "credentials").write_text(profile)


class Directory(Store):
    features = ("conditions",)

    def start(self) -> None:
        self.root = self.folder / "store"
        self.root.mkdir()
        self.url = str(self.root)

    def recoverable(self) -> list[tuple[str, bytes]]:
        files = [path for path in self.root.rglob("*") if path.is_file() and path.suffix != ".partial"]
        return [(str(path.relative_to(self.root)), path.read_bytes()) for path in files]
