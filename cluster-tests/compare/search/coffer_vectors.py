"""Coffer's side of the vector benchmarks."""

from bson.binary import VECTOR_SUBTYPE, Binary, BinaryVectorDtype
from pymongo.collection import Collection

from case import Document
from search import indexes, wire
from search.embeddings import Vectors
from search.vector_data import LIMIT, SHELVES

BATCH = 1000


def _binary(vector: Vectors) -> Binary:
    # The second byte counts the unused bits, which only vectors of bits have.
    return Binary(BinaryVectorDtype.FLOAT32.value + b"\0" + vector.astype("<f4").tobytes(), VECTOR_SUBTYPE)


def load(collection: Collection[Document], vectors: Vectors) -> None:
    for start in range(0, len(vectors), BATCH):
        collection.insert_many(
            {"_id": number, "shelf": number % SHELVES, "embedding": _binary(vector)}
            for number, vector in enumerate(vectors[start : start + BATCH], start)
        )


def build(collection: Collection[Document], dimensions: int) -> None:
    vector = {"type": "vector", "path": "embedding", "numDimensions": dimensions, "similarity": "cosine"}
    indexes.build(collection, "vectorSearch", {"fields": [vector, {"type": "filter", "path": "shelf"}]})


def request(collection: Collection[Document], query: Vectors, shelf: int | None, candidates: int) -> bytes:
    search = {
        "index": indexes.NAME,
        "path": "embedding",
        "queryVector": _binary(query),
        "numCandidates": candidates,
        "limit": LIMIT,
        **({} if shelf is None else {"filter": {"shelf": shelf}}),
    }
    return wire.aggregate(collection.database.name, collection.name, [{"$vectorSearch": search}])
