"""Measures the memory of a member whose 1,000 tenants each have a search index of 1,000 vectors."""

from collections.abc import Iterator
from contextlib import closing

from search import coffer_vectors, meter, wire
from search.member import Member
from search.meter import Work
from search.vector_data import LIMIT, VectorData

TENANTS = 1000
VECTORS = 1000
CANDIDATES = 100


def _memory(member: Member) -> str:
    now, peak = meter.memory_mib(member.process.pid)
    return f"{now:,.0f} MiB resident, {peak:,.0f} MiB at the peak"


def run(member: Member, data: VectorData) -> Iterator[str]:
    yield f"{TENANTS:,} tenants with {VECTORS:,} vectors of {data.dimensions} dimensions each"
    member.run_cli("tenant", "rule", "t_{tenant}")
    yield f"without tenants: {_memory(member)}"
    requests = []
    for number in range(TENANTS):
        collection = member.client[f"t_n{number}"]["items"]
        start = number * VECTORS % len(data.vectors)
        coffer_vectors.load(collection, data.vectors[start : start + VECTORS])
        coffer_vectors.build(collection, data.dimensions)
        query = data.queries[number % len(data.queries)]
        requests.append(coffer_vectors.request(collection, query, None, CANDIDATES))
    # This fails unless the rule has made tenants of the databases.
    member.run_cli("tenant", "show", f"n{TENANTS - 1}")
    yield f"after loading and indexing: {_memory(member)}"

    def search_all() -> None:
        with closing(wire.Connection(member.port)) as connection:
            if any(len(wire.ids(connection.send(request))) != LIMIT for request in requests):
                raise RuntimeError(f"a tenant's search found fewer than {LIMIT} vectors")

    # The load has filled the caches with documents, which searches don't need.
    member.restart()
    meter.wait_until_idle(member.process.pid)
    yield f"after a restart: {_memory(member)}"
    for ordinal in ("first", "second"):
        cost = meter.once(Work(member.process.pid, search_all, TENANTS))
        times = f"{cost.seconds * 1e3:.2f} ms and {cost.cpu_seconds * 1e3:.2f} ms of CPU each"
        yield f"after each tenant's {ordinal} search: {_memory(member)}; {times}"
