"""Compares which wrong arguments MongoDB and Coffer refuse, and with which codes."""

from collections import defaultdict

from case import Document, Server
from wrong.variants import Family, families

# The rest depends on MongoDB's order of checks, or is in docs/mongodb-differences.md.
MIN_AGREEMENT = 0.98


def outcome(server: Server, family: Family, command: Document) -> int:
    """The code of the error, or 0."""
    answer = server.send(command, drains=False)
    code = int(answer.get("code") or next(iter(answer.get("writeErrors", [])), 0))
    if not code and family.undo is None:
        server.set_up([*family.setup])
    elif not code:
        for step in family.undo or ():
            server.send(step)
    return code


def compare_arguments(mongodb: Server, coffer: Server) -> int:
    """Prints the differences by their argument. Returns 1 if there are too many."""
    sent, different = 0, defaultdict(list)
    for family in families():
        for server in (mongodb, coffer):
            server.set_up([*family.setup])
        for argument, value, command in family.variants():
            sent += 1
            expected, got = (outcome(server, family, command) for server in (mongodb, coffer))
            if expected != got:
                different[argument, expected, got].append(value)
    for (argument, expected, got), values in different.items():
        print(f"{argument}: MongoDB {expected}, Coffer {got}, for {', '.join(values)}")
    agreement = 1 - sum(map(len, different.values())) / sent
    print(f"{sent} commands with a wrong argument: {agreement:.2%} agree in success and code")
    return int(agreement < MIN_AGREEMENT)
