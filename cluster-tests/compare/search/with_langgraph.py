"""LangGraph's store of long-term memories, unchanged."""

from collections.abc import Callable

from langgraph.store.base import PutOp
from langgraph.store.mongodb import MongoDBStore, create_vector_index_config

from case import Document
from search.embeddings import DIMENSIONS
from search.library import ASKED, PASSAGES, REWRITTEN, Passage, nearest
from search.verdicts import Verdicts
from search.with_langchain import INDEX_TIMEOUT, K, MiniLM

# The store keeps all prefixes of a namespace in an array, and filters by one of them.
SCOPES: list[tuple[tuple[str, ...], Document | None, Callable[[Passage], bool]]] = [
    (("memories",), None, lambda _: True),
    (("memories", "kitchen"), None, lambda one: one.topic == "kitchen"),
    (("memories",), {"year": 2021}, lambda one: one.year == 2021),
    (("memories", "dictionary"), {"year": 2003}, lambda one: one.topic == "dictionary" and one.year == 2003),
    (("nobody",), None, lambda _: False),
]


def _put(passage: Passage) -> PutOp:
    return PutOp(("memories", passage.topic), passage.key, {"text": passage.text, "year": passage.year})


def run(uri: str, verdicts: Verdicts) -> None:
    index = create_vector_index_config(DIMENSIONS, MiniLM(), fields=["text"], filters=["year"])
    options = {"index_config": index, "auto_index_timeout": INDEX_TIMEOUT}
    with MongoDBStore.from_conn_string(uri, "langgraph", "memories", **options) as store:

        def best(question: str) -> list[str]:
            return [item.key for item in store.search(("memories",), query=question, limit=1)]

        store.batch([_put(passage) for passage in PASSAGES])
        for passage in ASKED:
            question = passage.question
            verdicts.equal(f"the best memory for {question!r}", best(question), [passage.key])
            for namespace, condition, keep in SCOPES:
                items = store.search(namespace, query=question, filter=condition, limit=K)
                found = {item.key: item.score for item in items}
                what = f"{question!r} in {namespace} with {condition}"
                verdicts.ranking(what, found, nearest(question, K, keep), K)

        namespace, key, value, *_ = _put(REWRITTEN)
        store.put(namespace, key, value)
        # Reading a memory updates its time, but not its vector.
        verdicts.equal("a changed memory", store.get(namespace, key).value, value)
        verdicts.equal("the search for a changed memory", best(REWRITTEN.question), [key])
        store.delete(namespace, key)
        verdicts.equal("a deleted memory is found", key in best(REWRITTEN.question), False)
