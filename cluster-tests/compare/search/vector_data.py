"""The vectors and queries of the benchmarks, with their exact answers."""

from dataclasses import dataclass
from pathlib import Path

import numpy as np
import wordllama

from search import corpus, embeddings
from search.embeddings import Vectors, normalized

# pgvector's graph needs much less effort for the first model than for the second.
MODELS = ("minilm", "wordllama")
QUERIES = 200
LIMIT = 10
# Vector number n is on shelf n % SHELVES, so a filter for one shelf keeps 1 %, whatever the vectors mean.
SHELVES = 100


@dataclass(frozen=True)
class VectorData:
    vectors: Vectors
    queries: Vectors

    @property
    def dimensions(self) -> int:
        return int(self.vectors.shape[1])

    def first(self, count: int) -> "VectorData":
        return VectorData(self.vectors[:count], self.queries)

    def shelves(self, is_filtered: bool) -> list[int | None]:
        """The shelf to which each query is limited."""
        return [number % SHELVES if is_filtered else None for number in range(len(self.queries))]

    def exact_answers(self, is_filtered: bool) -> list[set[int]]:
        answers = []
        for query, shelf in zip(self.queries, self.shelves(is_filtered), strict=True):
            allowed = slice(None) if shelf is None else slice(shelf, None, SHELVES)
            best = np.argpartition(self.vectors[allowed] @ query, -LIMIT)[-LIMIT:]
            answers.append(set(np.arange(len(self.vectors))[allowed][best].tolist()))
        return answers


def _embed_with_wordllama(texts: list[str]) -> Vectors:
    # The package contains its tokenizer, but looks for it only in the cache.
    model = wordllama.WordLlama.load(cache_dir=Path(wordllama.__file__).parent, disable_download=True)
    return normalized(model.embed(texts))


def wordnet(model: str, cache: Path) -> VectorData:
    """100,000 definitions, and others as queries, embedded by one of `MODELS`."""
    texts = corpus.definitions(100_000 + QUERIES)
    vectors = embeddings.embed_once(texts, cache) if model == "minilm" else _embed_with_wordllama(texts)
    return VectorData(vectors[:-QUERIES], vectors[-QUERIES:])


def generated() -> VectorData:
    """A million points around 1,000 centres in 32 dimensions, projected into 128, with some noise.

    Embeddings also vary in far fewer directions than they have dimensions. Among points that are uniformly
    random, all are about equally near, and no index works.
    """
    count = 1_000_000 + QUERIES
    random = np.random.default_rng(1)
    centres = random.standard_normal((1000, 32), np.float32)
    points = centres[random.integers(len(centres), size=count)]
    points += random.standard_normal(points.shape, np.float32)
    vectors = points @ random.standard_normal((32, 128), np.float32)
    vectors += random.standard_normal(vectors.shape, np.float32)
    vectors = normalized(vectors)
    return VectorData(vectors[:-QUERIES], vectors[-QUERIES:])
