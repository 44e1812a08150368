"""Compares MongoDB and Coffer on generated commands, transactions and streams, and shrinks differences."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import replace
from pathlib import Path
from random import Random

from pymongo import MongoClient

import servers
from arguments import compare_arguments
from case import Case, Document, Server, text
from generate.commands import Commands
from interleaving import Sessions
from known import Difference, explain, expressions
from plans import PlanComparison
from rights import compare_rights
from searches import SearchComparison
from shrink import shrink
from streams import StreamComparison
from transactions import TransactionComparison

# Commands on the same documents and indexes.
ROUND = 200
PLANS_ROUND = 50


class Comparison:
    def __init__(self, mongodb: Server, coffer: Server, found: Path) -> None:
        self.mongodb, self.coffer, self.found = mongodb, coffer, found
        self.sent = self.refused = self.unexplained = 0
        self.known: Counter[str] = Counter()

    def run_round(self, name: str, count: int) -> None:
        commands = Commands(Random(name))
        setup, is_fresh = commands.setup(), False
        for _ in range(count):
            if not is_fresh:
                self.mongodb.set_up(setup)
                self.coffer.set_up(setup)
            case = replace(commands.case(), setup=setup, name=name)
            expected = self.mongodb.answer(case)
            difference = self._difference(case, expected, self.coffer.answer(case))
            self.sent += 1
            self.refused += "code" in expected or "writeErrors" in expected
            is_fresh = difference is None or self._report(difference)
            if (
                is_fresh
                and case.writes
                and (difference or text(expected["afterwards"]) != text(setup[0]["documents"]))
            ):
                for server in (self.mongodb, self.coffer):
                    server.send({"delete": setup[0]["insert"], "deletes": [{"q": {}, "limit": 0}]})
                    server.send(setup[0])

    def _difference(self, case: Case, expected: Document, got: Document) -> Difference | None:
        if text(expected) == text(got):
            return None
        return Difference(replace(case, expected=expected), got, self.mongodb.message, self.coffer.message)

    def _run(self, case: Case) -> Difference | None:
        return self._difference(case, self.mongodb.run(case), self.coffer.run(case))

    def _confirmed(self, difference: Difference) -> Difference:
        case, code = difference.case, difference.outcomes()[1]
        self.mongodb.set_up(case.setup)

        def evaluate(expression: Document) -> Document:
            stages = [{"$project": {"_id": 0, "value": expression}}]
            command = {"aggregate": case.command[case.verb], "pipeline": stages, "cursor": {}}
            return self.mongodb.answer(replace(case, command=command))

        answers = [(part, evaluate(part)) for part in expressions(case.command)]
        failing = [part for part, answer in answers if answer.get("code") == code]
        nulls = [part for part, answer in answers if answer.get("documents") == [{"value": None}]]
        is_within_null = any(inner in failing for part in nulls for inner in expressions(part))
        return replace(difference, is_error_confirmed=bool(failing), is_error_within_null=is_within_null)

    def _report(self, difference: Difference) -> bool:
        """Returns whether the servers still have the data of the round."""
        if kind := explain(difference):
            self.known[kind] += 1
            return True
        smallest, outcomes = difference, difference.outcomes()

        def still_differs(case: Case) -> bool:
            nonlocal smallest
            found = self._run(case)
            if found is None or found.outcomes() != outcomes:
                return False
            smallest = found
            return True

        shrink(difference.case, still_differs)
        if kind := explain(smallest) or explain(self._confirmed(smallest)):
            self.known[kind] += 1
            return False
        self.unexplained += 1
        print(smallest, flush=True)
        with self.found.open("a", encoding="utf-8") as file:
            file.write(smallest.case.line())
        return False


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commands", type=int, default=100_000, help="from all seeds together")
    parser.add_argument("--interleavings", type=int, help="of transactions; default: one per 100 commands")
    parser.add_argument("--histories", type=int, help="of watched writes; default: one per 500 commands")
    parser.add_argument("--plans", type=int, help="queries of skewed data; default: one per 200 commands")
    parser.add_argument(
        "--searches", type=int, help="of text, places, series, scores and joins; default: one per 20 commands"
    )
    parser.add_argument("--arguments", action="store_true", help="also give every argument wrong values")
    parser.add_argument("--seeds", nargs="+", default=["1", "2", "3"])
    parser.add_argument("--mongod", default="mongod", help="the program, or the URI of a running server")
    parser.add_argument("--coffer", default="bin", help="the directory of the programs, or a URI")
    parser.add_argument("--applications", type=Path, help="also run real applications, installed here")
    parser.add_argument("--out", type=Path, default=Path("compare-found.jsonl"), help="gets the new cases")
    parser.add_argument("--max-found", type=int, default=20, help="stop after this many differences")
    arguments = parser.parse_args()
    if arguments.interleavings is None:
        arguments.interleavings = arguments.commands // 100
    if arguments.histories is None:
        arguments.histories = arguments.commands // 500
    if arguments.plans is None:
        arguments.plans = arguments.commands // 200
    if arguments.searches is None:
        arguments.searches = arguments.commands // 20
    if "://" not in arguments.mongod and not shutil.which(arguments.mongod):
        parser.error(
            f"{arguments.mongod} is missing: install MongoDB 8.3, as cluster-tests/compare/README.md says"
        )
    return arguments


def rounds(seeds: list[str], kind: str, total: int, size: int = 1) -> Iterator[tuple[str, int]]:
    """The name that seeds each round, and its share of `total`."""
    for number, start in enumerate(range(0, total, size)):
        turn, seed = divmod(number, len(seeds))
        yield f"seed {seeds[seed]}, {kind} {turn}", min(size, total - start)


def compare_commands(mongodb: str, coffer: str, arguments: argparse.Namespace) -> int:
    run = Comparison(Server(mongodb), Server(coffer), arguments.out)
    for name, count in rounds(arguments.seeds, "round", arguments.commands, ROUND):
        run.run_round(name, count)
        if run.unexplained >= arguments.max_found:
            break
    print(f"{run.sent} commands, of which MongoDB refused {run.refused}")
    for kind, count in run.known.most_common():
        print(f"{count:6} documented: {kind}")
    print(f"{run.unexplained:6} not documented" + (f": see {arguments.out}" if run.unexplained else ""))
    return run.unexplained


def compare_plans(mongodb: str, coffer: str, arguments: argparse.Namespace) -> int:
    run = PlanComparison(Server(mongodb), Server(coffer))
    for name, count in rounds(arguments.seeds, "plans", arguments.plans, PLANS_ROUND):
        run.run_round(name, count)
        if run.worse + run.different >= arguments.max_found:
            break
    print(run)
    return run.worse + run.different


def compare_searches(mongodb: str, coffer: str, arguments: argparse.Namespace) -> int:
    run = SearchComparison(Server(mongodb), Server(coffer))
    for name, count in rounds(arguments.seeds, "searches", arguments.searches, PLANS_ROUND):
        run.run_round(name, count)
        if run.different >= arguments.max_found:
            break
    print(run)
    return run.different


def compare_transactions(mongodb: str, coffer: str, arguments: argparse.Namespace) -> int:
    run = TransactionComparison(Sessions(mongodb), Sessions(coffer), arguments.out)
    for name, _ in rounds(arguments.seeds, "interleaving", arguments.interleavings):
        run.run(name)
        if run.different >= arguments.max_found:
            break
    print(run)
    return run.different


def compare_streams(mongodb: str, coffer: str, arguments: argparse.Namespace) -> int:
    run = StreamComparison(Sessions(mongodb), Sessions(coffer), arguments.out)
    for name, _ in rounds(arguments.seeds, "history", arguments.histories):
        run.run(name)
        if run.different >= arguments.max_found:
            break
    print(run)
    return run.different


def run_applications(uri: str, directory: Path) -> int:
    """Returns 0 if all pass. Payload uses transactions only if its URI names the replica set."""
    client: MongoClient[Document] = MongoClient(uri)
    with client:
        named = uri.replace("directConnection=true", f"replicaSet={client.admin.command('hello')['setName']}")
    script = Path(__file__).parent.parent / "applications" / "run.sh"
    return subprocess.run([script, directory, named], check=False).returncode


def main() -> int:
    arguments, found = parse_arguments(), 0
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="coffer-compare-")))

        def mongodb(*, replica_set: bool) -> AbstractContextManager[str]:
            if "://" in arguments.mongod:
                return nullcontext(arguments.mongod)
            return servers.mongodb(arguments.mongod, directory, replica_set=replica_set)

        coffer = arguments.coffer
        if "://" not in coffer:
            coffer = stack.enter_context(servers.coffer(Path(coffer), directory))
        if arguments.commands or arguments.plans or arguments.searches:
            with mongodb(replica_set=False) as uri:
                found += compare_commands(uri, coffer, arguments) + compare_plans(uri, coffer, arguments)
                found += compare_searches(uri, coffer, arguments)
        if arguments.interleavings or arguments.histories or arguments.arguments:
            # Only replica sets have transactions and streams, but their writes wait for the disk.
            with mongodb(replica_set=True) as uri:
                if arguments.interleavings:
                    found += compare_transactions(uri, coffer, arguments)
                if arguments.histories:
                    found += compare_streams(uri, coffer, arguments)
                if arguments.arguments:
                    found += compare_arguments(Server(uri), Server(coffer))
        # It needs servers of its own, with logins.
        if "://" not in arguments.mongod + arguments.coffer:
            found += compare_rights(arguments.mongod, Path(arguments.coffer), directory)
        if arguments.applications:
            found += run_applications(coffer, arguments.applications)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
