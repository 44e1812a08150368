"""Where Coffer's rankings differ from Lucene's on purpose."""


def least_overlap(analyzer: str, uses_snowball: bool, kind: str) -> float | None:
    return None
