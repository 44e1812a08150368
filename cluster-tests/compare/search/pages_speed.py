"""Times a sorted first page and two facets beside the plain search for the same words."""

from collections import Counter
from collections.abc import Iterator
from random import Random

from case import Document
from search import corpus, indexes, meter, wire
from search.member import Member
from search.meter import Work

DOCUMENTS = 100_000
WORDS = 40
QUERIES = 100
LIMIT = 10
GOAL = 3
FACETS = {
    "brands": {"type": "string", "path": "brand"},
    "prices": {"type": "number", "path": "price", "boundaries": [0, 100, 250, 500, 1000]},
}


def _work(member: Member, pipelines: list[list[Document]]) -> Work:
    return member.work([wire.aggregate("search", "products", pipeline) for pipeline in pipelines])


def run(member: Member) -> Iterator[str]:
    random = Random(1)
    texts = corpus.passages(DOCUMENTS, WORDS)
    collection = member.client["search"]["products"]
    fields = {"text": {"type": "string"}, "brand": {"type": "token"}, "price": {"type": "number"}}
    collection.insert_many(
        {"_id": number, "text": text, "brand": f"b{random.randrange(50)}", "price": random.uniform(0, 1000)}
        for number, text in enumerate(texts)
    )
    indexes.build(collection, "search", {"mappings": {"fields": fields}})
    meter.wait_until_idle(member.process.pid)
    having = Counter(word for text in texts for word in set(text.lower().split()))
    for least, most in ((30, 300), (300, 3000), (3000, DOCUMENTS)):
        words = sorted(word for word, count in having.items() if least <= count < most)
        operators = [{"text": {"path": "text", "query": word}} for word in random.choices(words, k=QUERIES)]
        limit = {"$limit": LIMIT}
        plain, by_price, facets = meter.in_turns(
            [
                _work(member, [[{"$search": one}, limit] for one in operators]),
                _work(member, [[{"$search": one | {"sort": {"price": 1}}}, limit] for one in operators]),
                _work(
                    member,
                    [[{"$searchMeta": {"facet": {"operator": one, "facets": FACETS}}}] for one in operators],
                ),
            ]
        )
        yield f"a word that {least:,} to {most:,} of {DOCUMENTS:,} documents have, beside the plain search"
        yield meter.row("a first page by price", by_price, plain, GOAL)
        yield meter.row("two facets", facets, plain, GOAL)
