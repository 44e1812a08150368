"""LlamaIndex's vector store with its vector, text and hybrid modes, unchanged."""

import asyncio

from llama_index.core import VectorStoreIndex
from llama_index.core.embeddings import BaseEmbedding
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import FilterOperator, MetadataFilter, MetadataFilters
from llama_index.vector_stores.mongodb import MongoDBAtlasVectorSearch
from pymongo import AsyncMongoClient, MongoClient

from case import Document
from search.embeddings import DIMENSIONS, embed
from search.library import ASKED, PASSAGES, Passage, fused, nearest
from search.verdicts import Verdicts

K = 4
INDEX_TIMEOUT = 60


class MiniLM(BaseEmbedding):  # type: ignore[misc]
    def _get_text_embedding(self, text: str) -> list[float]:
        return list(embed([text])[0].tolist())

    def _get_query_embedding(self, query: str) -> list[float]:
        return self._get_text_embedding(query)

    async def _aget_query_embedding(self, query: str) -> list[float]:
        return self._get_text_embedding(query)


def _node(passage: Passage) -> TextNode:
    return TextNode(
        id_=passage.key,
        text=passage.text,
        metadata={"topic": passage.topic, "year": passage.year},
        excluded_embed_metadata_keys=["topic", "year"],
        relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"source of {passage.key}")},
    )


def _retrieve(
    index: VectorStoreIndex, mode: str, query: str, filters: MetadataFilters | None = None
) -> dict[str, float]:
    retriever = index.as_retriever(vector_store_query_mode=mode, similarity_top_k=K, filters=filters)
    return {found.node.node_id: found.score for found in retriever.retrieve(query)}


def _ask(index: VectorStoreIndex, passage: Passage, verdicts: Verdicts) -> None:
    question = passage.question
    found = _retrieve(index, "default", question)
    verdicts.equal(f"the best answer to {question!r}", list(found)[:1], [passage.key])
    verdicts.ranking(f"the nearest to {question!r}", found, nearest(question, K), K)

    recent = MetadataFilter(key="year", value=2021, operator=FilterOperator.GTE)
    topics = MetadataFilter(key="topic", value=["nature", "support"], operator=FilterOperator.IN)
    found = _retrieve(index, "default", question, MetadataFilters(filters=[recent, topics]))
    right = nearest(question, K, lambda one: one.year >= 2021 and one.topic in ("nature", "support"))
    verdicts.ranking(f"{question!r} with filters", found, right, K)

    verdicts.equal(passage.keyword, list(_retrieve(index, "text_search", passage.keyword)), [passage.key])

    query = f"{question} {passage.keyword}"
    own_topic = MetadataFilters(filters=[MetadataFilter(key="topic", value=passage.topic)])
    for filters, by_meaning in (
        (None, nearest(query, K)),
        (own_topic, nearest(query, K, lambda one: one.topic == passage.topic)),
    ):
        found = _retrieve(index, "hybrid", query, filters)
        verdicts.equal(f"{passage.key} is a hybrid answer to {query!r}", passage.key in found, True)
        right = fused(by_meaning, _retrieve(index, "text_search", query, filters), penalty=0, weight=0.5)
        verdicts.ranking(f"the fusion for {query!r} with {filters}", found, right, K)


def run(uri: str, verdicts: Verdicts) -> None:
    client: MongoClient[Document] = MongoClient(uri)
    # The store demands this client too.
    unused: AsyncMongoClient[Document] = AsyncMongoClient(uri)
    with client:
        store = MongoDBAtlasVectorSearch(client, unused, db_name="llamaindex", collection_name="passages")
        index = VectorStoreIndex.from_vector_store(store, embed_model=MiniLM())
        # Unlike in the other frameworks' checks, the indexes are built on data that is already there.
        index.insert_nodes([_node(passage) for passage in PASSAGES])
        wait = {"wait_until_complete": INDEX_TIMEOUT}
        filters = ["metadata.topic", "metadata.year"]
        store.create_vector_search_index(DIMENSIONS, "embedding", "cosine", filters, **wait)
        store.create_fulltext_search_index("text", **wait)
        for passage in ASKED:
            _ask(index, passage, verdicts)

        gone = ASKED[0]
        index.delete_ref_doc(f"source of {gone.key}")
        found = _retrieve(index, "hybrid", f"{gone.question} {gone.keyword}")
        verdicts.equal("a deleted passage is found", gone.key in found, False)
    asyncio.run(unused.close())
