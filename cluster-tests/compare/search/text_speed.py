"""Times queries of ten words: Coffer's `$search` beside MongoDB's `$text`."""

import sys
from collections.abc import Iterator
from contextlib import closing
from random import Random

from moving.sets import Client
from search import corpus, indexes, meter, wire
from search.member import Member
from search.meter import Work

PASSAGES = 20_000
PASSAGE_WORDS = 100
QUERIES = 100
QUERY_WORDS = 10
LIMIT = 10
GOAL = 0.1


def _work(pid: int, port: int, requests: list[bytes], sources: list[int]) -> tuple[Work, int]:
    """Also counts the queries that find the passage from which they were taken."""

    def run() -> list[bytes]:
        with closing(wire.Connection(port)) as connection:
            return [connection.send(request) for request in requests]

    found = sum(source in wire.ids(reply) for source, reply in zip(sources, run(), strict=True))
    return Work(pid, run, len(requests)), found


def _coffer_request(query: str) -> bytes:
    search = {"$search": {"text": {"query": query, "path": "text"}}}
    return wire.aggregate("search", "passages", [search, {"$limit": LIMIT}])


def _mongodb_request(query: str) -> bytes:
    match = {"$match": {"$text": {"$search": query}}}
    sort = {"$sort": {"score": {"$meta": "textScore"}}}
    return wire.aggregate("search", "passages", [match, sort, {"$limit": LIMIT}])


def run(member: Member, mongodb: Client, language: str) -> Iterator[str]:
    """With the language "none", neither side stems words or drops stop words. With "english", both do."""
    server = mongodb.server_info()
    if server["debug"] or mongodb.address is None:
        sys.exit("this mongod is a debug build, which is several times slower: name another")
    analyzer = "lucene.standard" if language == "none" else f"lucene.{language}"
    yield f"{PASSAGES:,} passages: Coffer with {analyzer} / MongoDB {server['version']} with {language}"
    passages = corpus.passages(PASSAGES, PASSAGE_WORDS)
    ours = member.client["search"]["passages"]
    theirs = mongodb["search"]["passages"]
    our_pid = member.process.pid
    their_pid = int(mongodb.admin.command("serverStatus")["pid"])
    for collection in (ours, theirs):
        collection.drop()
        collection.insert_many({"_id": number, "text": text} for number, text in enumerate(passages))

    definition = {"analyzer": analyzer, "mappings": {"fields": {"text": {"type": "string"}}}}
    meter.wait_until_idle(our_pid, their_pid)
    our_build = meter.once(Work(our_pid, lambda: indexes.build(ours, "search", definition)))
    meter.wait_until_idle(our_pid, their_pid)
    keys = [("text", "text")]
    their_build = meter.once(Work(their_pid, lambda: theirs.create_index(keys, default_language=language)))
    yield meter.row("build", our_build, their_build)

    random = Random(1)
    sources = random.sample(range(PASSAGES), QUERIES)
    queries = [" ".join(random.sample(passages[source].split(), QUERY_WORDS)) for source in sources]
    our_work, our_found = _work(our_pid, member.port, list(map(_coffer_request, queries)), sources)
    their_port = mongodb.address[1]
    their_work, their_found = _work(their_pid, their_port, list(map(_mongodb_request, queries)), sources)
    yield f"of {QUERIES} queries, {our_found} / {their_found} find their passage among the best {LIMIT}"
    meter.wait_until_idle(our_pid, their_pid)
    our_cost, their_cost = meter.in_turns([our_work, their_work])
    yield meter.row("ten words", our_cost, their_cost, GOAL)
