"""With the real `mongodump` and `mongorestore`."""

import json
import os
import subprocess
from pathlib import Path

from moving.sets import MOVER, PASSWORD, ReplicaSet
from moving.shop import check_equal, check_logins, describe, fill
from moving.writers import Writers, change_definitions

ORDERS, SENSORS = 5000, 100

MANUAL = Path(__file__).parents[3] / "docs/migrating.md"


class Tools:
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def command(self, tool: str, replica_set: ReplicaSet, *arguments: object) -> list[str]:
        return [str(self._directory / tool), replica_set.uri(password=PASSWORD), *map(str, arguments)]

    def run(self, tool: str, replica_set: ReplicaSet, *arguments: object) -> None:
        if "--drop" in arguments:
            # mongorestore drops no collection of such a name.
            replica_set.client.shop.system.js.drop()
        strict = ["--stopOnError", "--bypassDocumentValidation"] if tool == "mongorestore" else []
        done = subprocess.run(
            self.command(tool, replica_set, *strict, *arguments), capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr[-1000:]

    def pipe(self, mongodb: ReplicaSet, coffer: ReplicaSet, directory: Path) -> None:
        """That of the manual, as it is written there."""
        lines = MANUAL.read_text().replace("\\\n", "").splitlines()
        pipe = next(line for line in lines if line.startswith("mongodump "))
        for name in ("mongodb", "coffer"):
            (directory / f"{name}.yaml").write_text(f"password: {json.dumps(PASSWORD)}")
        path = f"{self._directory}:{os.environ['PATH']}"
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", pipe],
            cwd=directory,
            env={"PATH": path, "MONGODB": mongodb.uri(), "COFFER": coffer.uri()},
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr[-1000:]


def there_and_back(tools: Tools, mongodb: ReplicaSet, coffer: ReplicaSet, directory: Path) -> None:
    fill(mongodb, ORDERS, SENSORS)
    expected, with_uuids = describe(mongodb), describe(mongodb, uuids=True)
    tools.pipe(mongodb, coffer, directory)
    check_equal(expected, describe(coffer))
    for source, target, way in ((mongodb, coffer, "in"), (coffer, mongodb, "back")):
        dump, archive = directory / way, f"--archive={directory / way}.gz"
        target.clear()
        tools.run("mongodump", source, "--out", dump)
        tools.run("mongorestore", target, dump)
        check_equal(expected, describe(target))
        check_logins(target)

        target.client.shop.command("createUser", "surplus", pwd=PASSWORD, roles=[])
        target.client.shop.command("updateUser", "ada", pwd=PASSWORD)
        tools.run("mongodump", source, archive, "--gzip", "--db=shop", "--dumpDbUsersAndRoles")
        tools.run(
            "mongorestore", target, archive, "--gzip", "--db=shop", "--restoreDbUsersAndRoles", "--drop"
        )
        check_equal(expected, describe(target))

        if target is mongodb:
            _allow_apply_ops(mongodb)
        tools.run("mongorestore", target, "--drop", "--preserveUUID", "--nsExclude=admin.*", dump)
        check_equal(
            with_uuids,
            {name: value for name, value in describe(target, uuids=True).items() if name != "admin.any"},
        )
        print(
            f"dump, {way}: {len(with_uuids)} contents, options, indexes, UUIDs, users and roles are equal",
            flush=True,
        )
    mongodb.client.admin.command("dropRole", "any")
    # With that role, it has got cluster times without a signature.
    mongodb.client = mongodb.connect(MOVER, PASSWORD)
    _check_bounds(mongodb, coffer)
    _with_oplog(tools, mongodb, coffer, directory / "oplog")


def export_tenant(
    tools: Tools, programs: Path, mongodb: ReplicaSet, coffer: ReplicaSet, directory: Path
) -> None:
    """`mongorestore` loads the export of a tenant into MongoDB, and back into Coffer."""

    def data_of(side: ReplicaSet) -> dict[str, object]:
        accounts = {
            one["_id"] for kind in ("users", "roles") for one in side.client.admin.system[kind].find()
        }
        return {name: value for name, value in describe(side).items() if name not in accounts}

    mongodb.clear()
    coffer.clear()
    coffer.as_project_owner(programs, "tenant", "create", "acme", "--managed", "--databases=shop,bank")
    fill(coffer, ORDERS, SENSORS)
    expected, archive = data_of(coffer), directory / "acme.archive"
    coffer.as_project_owner(programs, "tenant", "export", "acme", archive)
    coffer.clear()
    for target in (mongodb, coffer):
        tools.run("mongorestore", target, f"--archive={archive}")
        check_equal(expected, data_of(target))
    print(f"export of a tenant: {len(expected)} contents, options and indexes are equal", flush=True)


def _allow_apply_ops(mongodb: ReplicaSet) -> None:
    admin = mongodb.client.admin
    admin.command(
        "createRole",
        "any",
        privileges=[{"resource": {"anyResource": True}, "actions": ["anyAction"]}],
        roles=[],
    )
    admin.command("grantRolesToUser", MOVER, roles=["any"])


def _check_bounds(mongodb: ReplicaSet, coffer: ReplicaSet) -> None:
    """MongoDB relies on the bounds that Coffer has given its buckets."""
    report = mongodb.client.shop.command("validate", "readings", full=True, checkBSONConformance=True)
    assert report["valid"] and report["nNonCompliantDocuments"] == 0, report
    for condition in ({"f0": {"$gt": 5}}, {"f1.f0": {"$lt": "b"}}):
        assert (
            len({side.client.shop.readings.count_documents(condition) for side in (mongodb, coffer)}) == 1
        ), condition


def _with_oplog(tools: Tools, mongodb: ReplicaSet, coffer: ReplicaSet, archive: Path) -> None:
    """A full pipe holds the dump up, so that it reads some collections before the writes and some after."""
    command = tools.command("mongodump", mongodb, "--oplog", "--archive", "--quiet", "-j=2")
    with Writers(mongodb, ORDERS).running() as writers:
        dump = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert dump.stdout
        parts = [dump.stdout.read(1)]
        writers.wait(30)
        parts.append(dump.stdout.read(24 << 20))
        change_definitions(mongodb, "oplog", renames=False)
        writers.wait(30)
    archive.write_bytes(b"".join([*parts, dump.stdout.read()]))
    assert dump.wait() == 0
    coffer.clear()
    tools.run("mongorestore", coffer, "--oplogReplay", f"--archive={archive}")
    check_equal(describe(mongodb), describe(coffer))
    refused = subprocess.run(
        tools.command("mongodump", coffer, "--oplog", "--out", archive.with_suffix(".out")),
        capture_output=True,
        check=False,
    )
    assert refused.returncode != 0 and not archive.with_suffix(".out").exists(), refused.stderr
    print(f"dump with its oplog: equal after {dict(writers.done)}", flush=True)
