"""Looks for cliffs of vector search: in filters of growing ranges, and in splits that read the disk."""

import statistics
import time
from collections.abc import Iterator
from random import Random

from search import coffer_vectors, meter
from search.member import Member
from search.vector_data import VectorData

WIDTHS = (100, 500, 1000, 2000, 3000, 5000, 9000, 11_000, 15_000, 20_000, 30_000, 60_000, 90_000)
CANDIDATES = 100
QUERIES = 50
INSERTS = 3000


def run(member: Member, data: VectorData) -> Iterator[str]:
    collection = member.client["search"]["items"]
    stored = len(data.vectors) - INSERTS
    coffer_vectors.load(collection, data.vectors[:stored])
    coffer_vectors.build(collection, data.dimensions, "_id")
    meter.wait_until_idle(member.process.pid)
    random = Random(1)
    works = []
    for width in WIDTHS:
        requests = []
        for query in data.queries[:QUERIES]:
            start = random.randrange(stored - width)
            conditions = {"_id": {"$gte": start, "$lt": start + width}}
            requests.append(coffer_vectors.filtered_request(collection, query, conditions, CANDIDATES))
        works.append(member.work(requests))
    for width, cost in zip(WIDTHS, meter.in_turns(works), strict=True):
        yield f"a range of {width:,} of {stored:,} different values: {cost.cpu_seconds * 1e3:.2f} ms of CPU"

    member.restart(is_cold=True)
    # The first request opens the database.
    collection.find_one()
    milliseconds = []
    for number in range(stored, len(data.vectors)):
        began = time.perf_counter()
        coffer_vectors.load(collection, data.vectors[number : number + 1], number)
        milliseconds.append((time.perf_counter() - began) * 1e3)
    p99 = statistics.quantiles(milliseconds, n=100)[-1]
    yield (
        f"{INSERTS:,} single inserts after a restart with empty caches:"
        f" median {statistics.median(milliseconds):.1f} ms, p99 {p99:.1f} ms,"
        f" longest {max(milliseconds):.1f} ms"
    )
