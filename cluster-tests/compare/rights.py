"""Sends every command as a user of each built-in role to MongoDB and Coffer, and compares who is refused."""

import argparse
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from pymongo import MongoClient
from pymongo.errors import OperationFailure

from moving import sets
from moving.sets import Client, ReplicaSet
from rights_cases import ATTEMPTS, SETUP, SHOP, Attempt
from rights_known import KNOWN, Difference

MANUAL = Path(__file__).parents[2] / "docs" / "access.md"
UNAUTHORIZED = 13
NO_ROLE, NO_LOGIN = "none", "anonymous"
# MongoDB has nothing like them. The test `access::matrix` has their rights.
OWN_ROLES = {"monitor", "organizationOwner", "projectOwner"}


def built_in_roles(server: ReplicaSet, database: str) -> list[str]:
    listed = server.client[database].command("rolesInfo", 1, showBuiltinRoles=True)["roles"]
    return [role["role"] for role in listed if role["isBuiltin"]]


def send(client: Client, attempt: Attempt) -> OperationFailure | None:
    # A session of its own: the driver would otherwise reuse one whose transaction number is taken.
    with client.start_session() as session:
        try:
            client[attempt.database].command(dict(attempt.command), session=session)
        except OperationFailure as error:
            return error
    return None


class Users:
    """One for each role, on one server."""

    def __init__(self, server: ReplicaSet, grants: dict[str, str], stack: ExitStack) -> None:
        self.server, self.clients = server, dict[str, Client]()
        for command in SETUP:
            server.client[SHOP].command(command)
        for name in [*grants, NO_ROLE]:
            roles = [{"role": name, "db": grants[name]}] if name in grants else []
            server.client.admin.command("createUser", name, pwd=name, roles=roles)
            self.clients[name] = stack.enter_context(server.connect(name, name))
        self.clients[NO_LOGIN] = stack.enter_context(MongoClient(server.hosts, tlsCAFile=str(server.ca)))

    def admitted(self, attempt: Attempt) -> set[str]:
        admitted = set()
        for name, client in self.clients.items():
            error = send(client, attempt)
            if error and error.code == UNAUTHORIZED:
                continue
            # A malformed command would pass for everybody.
            if error and name == "root" and not attempt.fails:
                raise RuntimeError(f"`{attempt.label}` fails even for a root") from error
            admitted.add(name)
            for command in attempt.undo:
                with suppress(OperationFailure):
                    self.server.client[SHOP].command(command)
        return admitted


def unsent(coffer: ReplicaSet) -> list[str]:
    commands = coffer.client.admin.command("listCommands")["commands"]
    return sorted(set(commands) - {attempt.name for attempt in ATTEMPTS})


def differences(mongodb: ReplicaSet, coffer: ReplicaSet) -> set[Difference]:
    of_database, found = built_in_roles(coffer, SHOP), set[Difference]()
    roles = [role for role in built_in_roles(coffer, "admin") if role not in OWN_ROLES]
    grants = {role: SHOP if role in of_database else "admin" for role in roles}
    with ExitStack() as stack:
        theirs, ours = Users(mongodb, grants, stack), Users(coffer, grants, stack)
        for attempt in ATTEMPTS:
            expected, got = theirs.admitted(attempt), ours.admitted(attempt)
            found |= {(attempt.label, "more", role) for role in got - expected}
            found |= {(attempt.label, "less", role) for role in expected - got}
        print(f"{len(ATTEMPTS)} commands, each as {len(ours.clients)} users")
    return found


def report(what: str, listed: set[Difference]) -> None:
    for label, way in sorted({difference[:2] for difference in listed}):
        roles = sorted(difference[2] for difference in listed if difference[:2] == (label, way))
        print(f"{what}: `{label}` allows {way} to {' '.join(roles)}")


def compare_rights(mongod: str, programs: Path, directory: Path) -> int:
    """Returns the number of findings."""
    with (
        sets.mongodb(mongod, programs, directory / "rights-mongodb", 1) as mongodb,
        sets.coffer(programs, directory / "rights-coffer", 1) as coffer,
    ):
        problems = [f"no attempt sends {name}: add one to rights_cases.py" for name in unsent(coffer)]
        found = differences(mongodb, coffer)
    known = {difference for kind in KNOWN for difference in kind.differences()}
    manual = MANUAL.read_text(encoding="utf-8")
    problems += [
        f"{MANUAL.name} has no row `{kind.row}`" for kind in KNOWN if f"| {kind.row} |" not in manual
    ]
    for problem in problems:
        print(problem)
    report("not documented", found - known)
    report("no longer true", known - found)
    print(f"{len(found & known):6} differences of rights are documented, {len(found - known)} are not")
    return len(problems) + len(found ^ known)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mongod", default="mongod", help="the program")
    parser.add_argument("--coffer", type=Path, default=Path("bin"), help="the directory of the programs")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="coffer-rights-") as directory:
        return 1 if compare_rights(arguments.mongod, arguments.coffer, Path(directory)) else 0


if __name__ == "__main__":
    sys.exit(main())
