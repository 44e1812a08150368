"""LangChain's vector store and its full-text and hybrid retrievers, unchanged."""

from collections.abc import Callable

from langchain_core.documents import Document as Text
from langchain_core.embeddings import Embeddings
from langchain_mongodb import MongoDBAtlasVectorSearch
from langchain_mongodb.index import drop_vector_search_index
from langchain_mongodb.retrievers import (
    MongoDBAtlasFullTextSearchRetriever,
    MongoDBAtlasHybridSearchRetriever,
)

from case import Document
from search.embeddings import DIMENSIONS, embed
from search.library import ASKED, PASSAGES, REWRITTEN, Passage, fused, nearest
from search.verdicts import Verdicts

K = 4
INDEX_TIMEOUT = 60
FILTERS: list[tuple[Document, Callable[[Passage], bool]]] = [
    ({"topic": "kitchen"}, lambda one: one.topic == "kitchen"),
    ({"topic": {"$ne": "nature"}}, lambda one: one.topic != "nature"),
    ({"year": {"$gte": 2020, "$lt": 2022}}, lambda one: 2020 <= one.year < 2022),
    (
        {"$or": [{"topic": {"$in": ["support", "nature"]}}, {"year": {"$eq": 2003}}]},
        lambda one: one.topic in ("support", "nature") or one.year == 2003,
    ),
    (
        {"$and": [{"topic": {"$nin": ["dictionary"]}}, {"year": {"$gt": 2019}}]},
        lambda one: one.topic != "dictionary" and one.year > 2019,
    ),
]


class MiniLM(Embeddings):  # type: ignore[misc]
    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [vector.tolist() for vector in embed(texts)]

    def embed_query(self, text: str) -> list[float]:
        return self.embed_documents([text])[0]


def _add(store: MongoDBAtlasVectorSearch, passages: list[Passage]) -> None:
    store.add_documents(
        [Text(one.text, id=one.key, metadata={"topic": one.topic, "year": one.year}) for one in passages]
    )


def _scores(texts: list[Text]) -> dict[str, float]:
    return {text.metadata["_id"]: text.metadata["score"] for text in texts}


def _vectors(store: MongoDBAtlasVectorSearch, verdicts: Verdicts) -> None:
    for passage in ASKED:
        question = passage.question
        found = _scores(store.similarity_search(question, K, include_scores=True))
        verdicts.equal(f"the best answer to {question!r}", list(found)[:1], [passage.key])
        verdicts.ranking(f"the nearest to {question!r}", found, nearest(question, K), K)
        for condition, keep in FILTERS:
            found = _scores(store.similarity_search(question, K, condition, include_scores=True))
            verdicts.ranking(f"{question!r} with {condition}", found, nearest(question, K, keep), K)
        varied = store.as_retriever(search_type="mmr").invoke(question)
        verdicts.equal(f"varied answers to {question!r}", [text.id for text in varied[:1]], [passage.key])


def _texts(store: MongoDBAtlasVectorSearch, verdicts: Verdicts) -> MongoDBAtlasFullTextSearchRetriever:
    index = {"collection": store.collection, "search_index_name": "words", "search_field": "text"}
    retriever = MongoDBAtlasFullTextSearchRetriever(**index, auto_index_timeout=INDEX_TIMEOUT)
    for passage in ASKED:
        verdicts.equal(passage.keyword, list(_scores(retriever.invoke(passage.keyword))), [passage.key])
        everything = _scores(retriever.invoke(passage.question))
        best = _scores(retriever.invoke(passage.question, k=K))
        verdicts.ranking(f"the best words for {passage.question!r}", best, everything, K)
        # The retriever filters behind the search, and the limit must count only the rows that pass.
        narrow = MongoDBAtlasFullTextSearchRetriever(**index, k=K, filter={"topic": passage.topic})
        allowed = {one.key for one in PASSAGES if one.topic == passage.topic}
        right = {key: score for key, score in everything.items() if key in allowed}
        found = _scores(narrow.invoke(passage.question))
        verdicts.ranking(f"the words of {passage.question!r} in {passage.topic}", found, right, K)
    return retriever


def _hybrid(
    store: MongoDBAtlasVectorSearch, words: MongoDBAtlasFullTextSearchRetriever, verdicts: Verdicts
) -> None:
    retriever = MongoDBAtlasHybridSearchRetriever(vectorstore=store, search_index_name="words", k=K)
    for passage in ASKED:
        query = f"{passage.question} {passage.keyword}"
        found = _scores(retriever.invoke(query))
        # It need not be first: a passage that is second in both rankings beats the winner of only one.
        verdicts.equal(f"{passage.key} is a hybrid answer to {query!r}", passage.key in found, True)
        right = fused(nearest(query, K), _scores(words.invoke(query, k=K)), penalty=60, weight=1)
        verdicts.ranking(f"the fusion for {query!r}", found, right, K)


def _writes(
    store: MongoDBAtlasVectorSearch, words: MongoDBAtlasFullTextSearchRetriever, verdicts: Verdicts
) -> None:
    def finds_rewritten() -> list[bool]:
        by_meaning = [text.id for text in store.similarity_search(REWRITTEN.question, 1)]
        return [REWRITTEN.key in by_meaning, REWRITTEN.key in _scores(words.invoke(REWRITTEN.keyword))]

    _add(store, [REWRITTEN])
    verdicts.equal("both searches find a replaced text", finds_rewritten(), [True, True])
    verdicts.equal("the former keyword", words.invoke(ASKED[0].keyword), [])
    store.delete([REWRITTEN.key])
    verdicts.equal("both searches find a deleted text", finds_rewritten(), [False, False])


def run(uri: str, verdicts: Verdicts) -> None:
    store = MongoDBAtlasVectorSearch.from_connection_string(
        uri, "langchain.passages", MiniLM(), dimensions=DIMENSIONS, auto_index_timeout=INDEX_TIMEOUT
    )
    _add(store, PASSAGES)
    # The index that the store has made has no fields for filters yet.
    store.create_vector_search_index(
        DIMENSIONS, ["topic", "year"], update=True, wait_until_complete=INDEX_TIMEOUT
    )
    _vectors(store, verdicts)
    words = _texts(store, verdicts)
    _hybrid(store, words, verdicts)
    _writes(store, words, verdicts)
    store.collection.drop_search_index("words")
    drop_vector_search_index(store.collection, "vector_index", wait_until_complete=INDEX_TIMEOUT)
    verdicts.equal("a search without its index", store.similarity_search(ASKED[1].question), [])
    store.close()
