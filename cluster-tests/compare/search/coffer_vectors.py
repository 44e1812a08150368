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


def load(collection: Collection[Document], vectors: Vectors, first: int = 0, batch: int = BATCH) -> None:
    """The ids of the documents begin with `first`."""
    for start in range(0, len(vectors), batch):
        collection.insert_many(
            {"_id": number, "shelf": number % SHELVES, "embedding": _binary(vector)}
            for number, vector in enumerate(vectors[start : start + batch], first + start)
        )


def build(collection: Collection[Document], dimensions: int, filter_path: str = "shelf") -> None:
    vector = {"type": "vector", "path": "embedding", "numDimensions": dimensions, "similarity": "cosine"}
    indexes.build(collection, "vectorSearch", {"fields": [vector, {"type": "filter", "path": filter_path}]})


def request(collection: Collection[Document], query: Vectors, shelf: int | None, candidates: int) -> bytes:
    return filtered_request(collection, query, {} if shelf is None else {"shelf": shelf}, candidates)


def filtered_request(
    collection: Collection[Document], query: Vectors, conditions: Document, candidates: int
) -> bytes:
    search = {
        "index": indexes.NAME,
        "path": "embedding",
        "queryVector": _binary(query),
        "numCandidates": candidates,
        "limit": LIMIT,
        **({"filter": conditions} if conditions else {}),
    }
    return wire.aggregate(collection.database.name, collection.name, [{"$vectorSearch": search}])
