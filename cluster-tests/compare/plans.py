"""Finds queries for which Coffer examines far more keys and documents than MongoDB."""

from random import Random

from case import Case, Server, text
from generate.skewed import Skewed

# Coffer may examine so many times what MongoDB does.
FACTOR = 10

# Below this, a call takes longer than its search.
NEGLIGIBLE = 200


class PlanComparison:
    def __init__(self, mongodb: Server, coffer: Server) -> None:
        self.servers = (mongodb, coffer)
        self.sent = self.worse = self.better = self.different = 0

    def run_round(self, name: str, count: int) -> None:
        skewed = Skewed(Random(name))
        setup = skewed.setup()
        for server in self.servers:
            server.set_up(setup)
        for _ in range(count):
            command = skewed.command()
            case = Case([], command, unordered="sort" not in command)
            where = f"{name}, indexes {text(skewed.indexes)}\n  {text(command)}"
            mongodb, coffer = (server.examined(command) for server in self.servers)
            self.sent += 1
            self.better += mongodb > max(FACTOR * coffer, NEGLIGIBLE)
            if coffer > max(FACTOR * mongodb, NEGLIGIBLE):
                self.worse += 1
                print(f"examined {coffer} instead of {mongodb}: {where}", flush=True)
            if not case.writes and len({text(server.answer(case)) for server in self.servers}) > 1:
                self.different += 1
                print(f"the answers differ: {where}", flush=True)

    def __str__(self) -> str:
        return (
            f"{self.sent} queries of skewed data, {self.different} with different answers; "
            f"examined over {FACTOR} times as much: Coffer in {self.worse}, MongoDB in {self.better}"
        )
