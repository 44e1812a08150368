"""Compares searches, scores, large joins and the other kinds of collections. Doubles may differ by 1e-9."""

from math import isclose
from random import Random

from case import Document, Server, text
from generate.joins import Joins
from generate.places import Places
from generate.prose import Prose
from generate.readings import Readings
from generate.scores import Scores

Generator = Prose | Places | Readings | Scores | Joins
KINDS: list[type[Generator]] = [Prose, Places, Places, Readings, Scores, Scores, Joins]


def _agree(a: object, b: object) -> bool:
    if isinstance(a, float) and isinstance(b, float):
        return isclose(a, b, rel_tol=1e-9)
    if isinstance(a, dict) and isinstance(b, dict):
        return list(a) == list(b) and all(map(_agree, a.values(), b.values()))
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(_agree, a, b))
    return text(a) == text(b)


def _answer(server: Server, command: Document) -> Document:
    answer = server.send(command)
    if "sort" not in command:
        answer.get("documents", []).sort(key=lambda document: text(document["_id"]))
    return answer


class SearchComparison:
    def __init__(self, mongodb: Server, coffer: Server) -> None:
        self.servers = (mongodb, coffer)
        self.sent = self.fruitful = self.different = 0

    def run_round(self, name: str, count: int) -> None:
        random = Random(name)
        generator = random.choice(KINDS)(random)
        for server in self.servers:
            server.set_up([])
        for command in [*generator.setup(), *(generator.command() for _ in range(count))]:
            mongodb, coffer = (_answer(server, command) for server in self.servers)
            self.sent += 1
            self.fruitful += bool(mongodb.get("documents") or mongodb.get("n"))
            if not _agree(mongodb, coffer):
                self.different += 1
                print(
                    f"{name}: {text(command)[:2000]}\n  expected {text(mongodb)}\n  got      {text(coffer)}"
                )
                # Their data may differ from here on.
                return

    def __str__(self) -> str:
        return f"{self.sent} searches, {self.fruitful} with results, {self.different} with different answers"
