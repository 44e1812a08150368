"""What the retrieval frameworks store and ask, and the right answers. A language model wrote the texts."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from search import corpus
from search.embeddings import embed


@dataclass(frozen=True)
class Passage:
    key: str
    topic: str
    year: int
    text: str
    # Asks for this passage in other words.
    question: str = ""
    # Occurs in no other passage.
    keyword: str = ""


ASKED = [
    Passage(
        "bees",
        "nature",
        2019,
        "Honeybees perform a waggle dance to show the hive the direction and distance of flowers.",
        "How do bees tell each other where to find food?",
        "waggle",
    ),
    Passage(
        "tides",
        "nature",
        2021,
        "The gravity of the Moon pulls on the oceans, so Fundy's water rises and falls twice a day.",
        "How does the Moon cause the tides?",
        "Fundy's",
    ),
    Passage(
        "leaves",
        "nature",
        2023,
        "In autumn, trees break down chlorophyll, and the yellow carotenoids in their leaves show.",
        "Why does foliage change colour in the fall?",
        "carotenoids",
    ),
    Passage(
        "bread",
        "kitchen",
        2019,
        "Yeast ferments the sugars in a ciabatta dough, and the trapped gas makes the loaf swell.",
        "Why does bread rise?",
        "Ciabatta",
    ),
    Passage(
        "onions",
        "kitchen",
        2021,
        "A sliced onion releases propanethial oxide, a vapour that irritates the eyes.",
        "Why do I cry when I chop onions?",
        "propanethial",
    ),
    Passage(
        "coffee",
        "kitchen",
        2023,
        "An espresso machine forces hot water through the finely ground beans in its portafilter.",
        "How is strong Italian coffee brewed?",
        "portafilter",
    ),
    Passage(
        "refund",
        "support",
        2019,
        "Return an unused purchase within thirty days with form RT4471, and we refund the full price.",
        "Can I get my money back for something I bought?",
        "RT4471",
    ),
    Passage(
        "password",
        "support",
        2021,
        "If you forgot your password, Keymaster sends a link by email with which you can choose a new one.",
        "I can't log in to my account any more",
        "keymaster",
    ),
    Passage(
        "parcel",
        "support",
        2023,
        "Orders leave our warehouse in Zürich within a day, and the parcel arrives three days later.",
        "How long does shipping take?",
        "zürich",
    ),
]
# With so many others, an approximate search has to choose its candidates, and the index packs several blocks.
OTHERS = [
    Passage(f"other{number}", "dictionary", 2000 + number % 25, text)
    for number, text in enumerate(corpus.definitions(1000))
]
PASSAGES = ASKED + OTHERS
VECTORS = embed([passage.text for passage in PASSAGES])

# Replaces the text of the first passage, to show that searches see a write at once.
REWRITTEN = Passage(
    ASKED[0].key,
    "nature",
    2024,
    "Bats hunt moths in the dark by listening to the echoes of their ultrasonic chirps.",
    "How does a bat find its prey at night?",
    "chirps",
)


def nearest(question: str, count: int, keep: Callable[[Passage], bool] = lambda _: True) -> dict[str, float]:
    """The keys of the nearest passages in order, with the scores that Atlas defines for cosines."""
    cosines = (VECTORS @ embed([question])[0]).tolist()
    scored = [(cosine, one.key) for cosine, one in zip(cosines, PASSAGES, strict=True) if keep(one)]
    return {key: (1 + cosine) / 2 for cosine, key in sorted(scored, reverse=True)[:count]}


def fused(*rankings: Iterable[str], penalty: int, weight: float) -> dict[str, float]:
    """The scores of reciprocal rank fusion."""
    scores: dict[str, float] = {}
    for ranking in rankings:
        for rank, key in enumerate(ranking, 1):
            scores[key] = scores.get(key, 0) + weight / (penalty + rank)
    return scores
