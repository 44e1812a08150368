"""Where Coffer's rankings differ from Lucene's on purpose."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Difference:
    reason: str
    # Of the best ten rows, in the mean of all queries.
    least_overlap: float


def difference(analyzer: str, uses_snowball: bool) -> Difference | None:
    """Without a difference, all matches and their scores must be equal."""
    return None if uses_snowball else STEMMERS.get(analyzer)


# Coffer uses Snowball's stemmer for every language. Lucene has others for these.
STEMMERS = {
    "lucene.english": Difference("Lucene uses Porter's first stemmer", 0.9),
    "lucene.german": Difference("Lucene uses a light stemmer, which removes fewer endings", 0.9),
    "lucene.spanish": Difference("Lucene uses a light stemmer, which removes fewer endings", 0.65),
    "lucene.italian": Difference("Lucene uses a light stemmer, which removes fewer endings", 0.65),
}
