"""Times vector searches and the index build beside pgvector's HNSW, at equal recall."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from pymongo.collection import Collection

from case import Document
from search import coffer_vectors, meter, pgvector, wire
from search.member import Member
from search.meter import Work
from search.vector_data import LIMIT, VectorData

RECALL = 0.98
# The values of `ef_search` and `numCandidates` that are tried. pgvector allows at most 1,000.
EFFORTS = (10, 15, 20, 30, 40, 50, 60, 70, 80, 100, 120, 140, 170, 200, 250, 300, 400, 500, 700, 1000)
COFFER_EFFORTS = (*EFFORTS, 1500, 2000, 3000, 5000, 10_000)
# So many of the vectors are inserted after the build, in batches of this size.
LATER_INSERTS = 3000
LATER_BATCH = 100


@dataclass(frozen=True)
class Goals:
    """The most that Coffer's processor time may be of pgvector's."""

    unfiltered: float
    build: float = 0.3
    later_inserts: float = 0.15
    # Beside the better of the graph and the B-tree.
    filtered: float | None = 1.0


@dataclass(frozen=True)
class Searches:
    """All queries, ready to be sent to one server at one effort."""

    effort: int
    recall: float
    work: Work


def _recall(found: list[list[int]], exact: list[set[int]]) -> float:
    hits = sum(len(right.intersection(ids)) for ids, right in zip(found, exact, strict=True))
    return hits / (LIMIT * len(exact))


def _cheapest(prepare: Callable[[int], Searches], efforts: tuple[int, ...]) -> Searches:
    """The least effort that reaches `RECALL`, or else the least that reaches the server's best recall."""
    tried = []
    for effort in efforts:
        tried.append(prepare(effort))
        if tried[-1].recall >= RECALL:
            break
    return max(tried, key=lambda searches: searches.recall)


def _of_coffer(
    member: Member,
    collection: Collection[Document],
    data: VectorData,
    is_filtered: bool,
    exact: list[set[int]],
    effort: int,
) -> Searches:
    pairs = zip(data.queries, data.shelves(is_filtered), strict=True)
    requests = [coffer_vectors.request(collection, query, shelf, effort) for query, shelf in pairs]
    recall = _recall([wire.ids(reply) for reply in member.send_all(requests)], exact)
    return Searches(effort, recall, member.work(requests))


def _of_pgvector(
    postgres: pgvector.Postgres,
    statement: bytes,
    data: VectorData,
    is_filtered: bool,
    exact: list[set[int]],
    effort: int,
) -> Searches:
    pairs = zip(data.queries, data.shelves(is_filtered), strict=True)
    requests = [pgvector.parameters(query, shelf) for query, shelf in pairs]

    def run() -> list[object]:
        postgres.set_effort(effort, is_filtered)
        return [postgres.send(statement, request) for request in requests]

    recall = _recall([pgvector.ids(result) for result in run()], exact)
    return Searches(effort, recall, Work(postgres.pid, run, len(requests)))


def _searches(
    member: Member,
    collection: Collection[Document],
    postgres: pgvector.Postgres,
    data: VectorData,
    is_filtered: bool,
    goal: float | None,
) -> Iterator[str]:
    name = "filter of 1 %" if is_filtered else "no filter"
    task = (data, is_filtered, data.exact_answers(is_filtered))
    statement = b"filtered_graph" if is_filtered else b"graph"
    theirs = _cheapest(partial(_of_pgvector, postgres, statement, *task), EFFORTS)
    ours = _cheapest(partial(_of_coffer, member, collection, *task), COFFER_EFFORTS)
    yield (
        f"{name}: recall {ours.recall:.4f} with numCandidates {ours.effort}"
        f" / {theirs.recall:.4f} with ef_search {theirs.effort}"
    )
    works = [ours.work, theirs.work]
    # Under a narrow filter, PostgreSQL can also leave the graph aside, and be exact.
    if is_filtered:
        works.append(_of_pgvector(postgres, b"filtered_tree", *task, theirs.effort).work)
    our_cost, graph_cost, *tree_costs = meter.in_turns(works)
    yield meter.row(name, our_cost, graph_cost, goal)
    for tree_cost in tree_costs:
        yield meter.row(f"{name}, beside a B-tree and exact distances", our_cost, tree_cost, goal)


def run(member: Member, postgres: pgvector.Postgres, data: VectorData, goals: Goals) -> Iterator[str]:
    yield f"{len(data.vectors):,} vectors of {data.dimensions} dimensions: Coffer / {postgres.version()}"
    collection = member.client["search"]["items"]
    pids = (member.process.pid, postgres.pid)
    first, later = data.vectors[:-LATER_INSERTS], data.vectors[-LATER_INSERTS:]
    postgres.load(first)
    coffer_vectors.load(collection, first)
    meter.wait_until_idle(*pids)
    ours = meter.until_idle(
        Work(member.process.pid, lambda: coffer_vectors.build(collection, data.dimensions))
    )
    theirs = meter.until_idle(Work(postgres.pid, postgres.build))
    yield meter.row("build", ours, theirs, goals.build)
    ours = meter.until_idle(
        Work(
            member.process.pid,
            lambda: coffer_vectors.load(collection, later, len(first), LATER_BATCH),
            len(later),
        )
    )
    theirs = meter.until_idle(
        Work(postgres.pid, lambda: postgres.insert(later, len(first), LATER_BATCH), len(later))
    )
    yield meter.row("a later insert", ours, theirs, goals.later_inserts)
    postgres.prepare()
    meter.wait_until_idle(*pids)
    yield from _searches(member, collection, postgres, data, False, goals.unfiltered)
    yield from _searches(member, collection, postgres, data, True, goals.filtered)
