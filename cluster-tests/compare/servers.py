"""Starts a MongoDB server and a Coffer member in a temporary directory, on loopback."""

import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pymongo import MongoClient

from case import Document


def reserve_port() -> int:
    """Until this process ends, only a server that names the port can have it."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port = int(holder.getsockname()[1])
    holder.detach()
    return port


def environment() -> dict[str, str]:
    """Without the settings of the user's own members."""
    return {name: value for name, value in os.environ.items() if not name.startswith("COFFER_")}


def _wait_writable(client: MongoClient[Document]) -> None:
    """A direct connection also selects a server that is still starting."""
    deadline = time.monotonic() + 60
    while not client.admin.command("hello")["isWritablePrimary"]:
        if time.monotonic() > deadline:
            raise TimeoutError("waited a minute for the server to become primary")
        time.sleep(0.05)


@contextmanager
def _serving(command: list[str], port: int, log: Path) -> Iterator[str]:
    uri = f"mongodb://127.0.0.1:{port}/?directConnection=true"
    with (
        log.open("w") as output,
        subprocess.Popen(command, stdout=output, stderr=output, env=environment()) as server,
    ):
        try:
            client: MongoClient[Document] = MongoClient(uri, serverSelectionTimeoutMS=60_000)
            with client:
                if "--replSet" in command:
                    client.admin.command("replSetInitiate")
                _wait_writable(client)
                client.list_database_names()
            yield uri
        finally:
            server.kill()


@contextmanager
def mongodb(program: str, directory: Path, *, replica_set: bool = False) -> Iterator[str]:
    port, data = reserve_port(), directory / ("mongodb-set" if replica_set else "mongodb")
    data.mkdir()
    place = ["--bind_ip", "127.0.0.1", "--port", str(port), "--nounixsocket", "--dbpath", str(data)]
    options = ["--wiredTigerCacheSizeGB", "0.5", *(["--replSet", "compare"] if replica_set else [])]
    with _serving([program, *place, *options], port, data.with_suffix(".log")) as uri:
        yield uri


@contextmanager
def coffer(programs: Path, directory: Path) -> Iterator[str]:
    def output(*command: object) -> str:
        return subprocess.check_output([str(part) for part in command], env=environment(), text=True)

    port, kms, cofferd = reserve_port(), directory / "kms", programs / "cofferd"
    created = output(programs / "coffer", "dev-kms", "--dir", kms, "create", "--region", "eu-central-1")
    key = next(word for word in created.split() if word.startswith("arn:"))
    output(
        cofferd,
        "init-config",
        "--members",
        f"1=127.0.0.1:{port}",
        "--out",
        directory,
        "--cmk",
        key,
        "--kms-dir",
        kms,
    )
    command = [
        str(cofferd),
        "--config",
        str(directory / "member-1.toml"),
        "--data-dir",
        str(directory / "coffer"),
    ]
    with _serving([*command, "--set", "metrics.address="], port, directory / "cofferd.log") as uri:
        yield uri
