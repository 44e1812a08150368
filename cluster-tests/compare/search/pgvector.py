"""PostgreSQL with pgvector on loopback: the peer of the vector benchmarks."""

import os
import secrets
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from moving.sets import wait_for
from search.embeddings import Vectors
from search.vector_data import LIMIT, SHELVES
from servers import reserve_port

# All data and the whole graph fit into memory, also while it is built, and the build may use every processor.
SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "shared_buffers": "3GB",
    "maintenance_work_mem": "3GB",
    "max_wal_size": "8GB",
    "max_parallel_maintenance_workers": (os.cpu_count() or 1) - 1,
    "jit": "off",
}
# Adding 0 to an expression keeps the planner from using its index, so each statement has one possible index.
STATEMENTS = {
    "graph": f"SELECT id FROM items ORDER BY embedding <=> $1 LIMIT {LIMIT}",
    "filtered_graph": f"SELECT id FROM items WHERE shelf + 0 = $2 ORDER BY embedding <=> $1 LIMIT {LIMIT}",
    "filtered_tree": f"SELECT id FROM items WHERE shelf = $2 ORDER BY (embedding <=> $1) + 0 LIMIT {LIMIT}",
}
BINARY = 1


def _binary(vector: Vectors) -> bytes:
    return struct.pack(">hh", len(vector), 0) + bytes(vector.astype(">f4").tobytes())


def parameters(query: Vectors, shelf: int | None) -> list[bytes]:
    return [_binary(query), *([] if shelf is None else [struct.pack(">i", shelf)])]


def ids(result: psycopg.pq.abc.PGresult) -> list[int]:
    if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
        raise RuntimeError(f"a search failed: {result.error_message}")
    return [int(result.get_value(row, 0)) for row in range(result.ntuples)]


class Postgres:
    def __init__(self, pid: int, connection: psycopg.Connection) -> None:
        self.pid = pid
        self._connection = connection
        connection.execute("CREATE EXTENSION IF NOT EXISTS vector")

    def version(self) -> str:
        extension = "SELECT extversion FROM pg_extension WHERE extname = 'vector'"
        query = f"SELECT ({extension}) || ' in PostgreSQL ' || current_setting('server_version')"
        return f"pgvector {self._connection.execute(query).fetchone()[0]}"

    def load(self, vectors: Vectors) -> None:
        columns = f"id int PRIMARY KEY, shelf int, embedding vector({vectors.shape[1]})"
        self._connection.execute(f"CREATE TABLE items ({columns})")
        self.insert(vectors, 0, len(vectors))
        for statement in ("CREATE INDEX ON items (shelf)", "VACUUM ANALYZE items", "CHECKPOINT"):
            self._connection.execute(statement)

    def insert(self, vectors: Vectors, first: int, batch: int) -> None:
        """The ids of the rows begin with `first`. Each batch is a transaction."""
        for start in range(0, len(vectors), batch):
            with self._connection.cursor().copy("COPY items FROM STDIN (FORMAT BINARY)") as copy:
                copy.set_types(["int4", "int4", "bytea"])
                for number, vector in enumerate(vectors[start : start + batch], first + start):
                    copy.write_row((number, number % SHELVES, _binary(vector)))

    def build(self) -> None:
        """With pgvector's defaults: `m` is 16, and `ef_construction` 64."""
        self._connection.execute("CREATE INDEX ON items USING hnsw (embedding vector_cosine_ops)")

    def prepare(self) -> None:
        self._connection.execute("CHECKPOINT")
        self._connection.execute("SET enable_seqscan = off")
        self._connection.execute("SET plan_cache_mode = force_generic_plan")
        for name, statement in STATEMENTS.items():
            self._connection.execute(f"PREPARE {name} AS {statement}")

    def set_effort(self, ef_search: int, is_filtered: bool) -> None:
        """Without an iterative scan, the filter would only thin out the first `ef_search` rows."""
        self._connection.execute(f"SET hnsw.ef_search = {ef_search}")
        self._connection.execute(f"SET hnsw.iterative_scan = {'relaxed_order' if is_filtered else 'off'}")

    def send(self, statement: bytes, values: list[bytes]) -> psycopg.pq.abc.PGresult:
        """Calls libpq directly, which takes the client the least time."""
        return self._connection.pgconn.exec_prepared(statement, values, [BINARY] * len(values))


def _create(programs: Path, directory: Path, as_user: list[str]) -> None:
    (directory / "password").write_text(secrets.token_hex(16))
    options = ["--username=coffer", "--auth=scram-sha-256", "--pwfile=password"]
    options += ["--no-locale", "--encoding=UTF8"]
    command = [*as_user, str(programs / "initdb"), *options, "data"]
    subprocess.run(command, cwd=directory, check=True, stdout=subprocess.DEVNULL)


@contextmanager
def running(program: str) -> Iterator[Postgres]:
    if not (found := shutil.which(program)):
        sys.exit(
            f"missing: {program}. `micromamba create -p DIR -c conda-forge postgresql pgvector` installs "
            "PostgreSQL with pgvector; then pass POSTGRES=DIR/bin/postgres to make."
        )
    postgres = Path(found).resolve()
    port = reserve_port()
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        as_user = ["setpriv", "--pdeathsig=QUIT"]
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            as_user += ["--reuid=65534", "--regid=65534", "--clear-groups"]
            os.chown(directory, 65534, 65534)
        _create(postgres.parent, directory, as_user)
        options = [f"--{name}={value}" for name, value in (SETTINGS | {"port": port}).items()]
        command = [*as_user, str(postgres), "-D", "data", *options]
        password = (directory / "password").read_text()
        address = f"host=127.0.0.1 port={port} user=coffer password={password} dbname=postgres"
        with (
            (directory / "log").open("w") as log,
            subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as server,
        ):
            try:
                wait_for("PostgreSQL", lambda: psycopg.pq.PGconn.ping(address.encode()) == 0, 60)
                with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
                    yield Postgres(server.pid, connection)
            finally:
                server.send_signal(signal.SIGQUIT)
