"""Counts checks, and prints those that fail, so that one run shows all faults."""

import math
from collections.abc import Mapping
from typing import TypeVar

K = TypeVar("K")

# Scores are 32-bit floats, whose sums depend on the order of their terms.
TOLERANCE = 1e-5


def is_close(ours: float, right: float) -> bool:
    return math.isclose(ours, right, rel_tol=TOLERANCE)


def ranking_fault(found: Mapping[K, float], right: Mapping[K, float], limit: int) -> str | None:
    """`found` must be the best `limit` rows of `right`, in order. Rows with equal scores may swap places."""
    best = sorted(right.items(), key=lambda row: -row[1])[:limit]
    for place, ((key, score), (best_key, best_score)) in enumerate(zip(found.items(), best, strict=False), 1):
        if key not in right:
            return f"{key} is in place {place} with {score}, but should not be found"
        if not is_close(score, right[key]):
            return f"{key} has the score {score} instead of {right[key]}"
        if not is_close(score, best_score):
            return f"{key} is in place {place} with {score}, instead of {best_key} with {best_score}"
    if len(found) != len(best):
        missing = [key for key, _ in best if key not in found]
        return f"found {len(found)} rows instead of {len(best)}; missing: {missing[:5]}"
    return None


class Verdicts:
    def __init__(self) -> None:
        self.checks = 0
        self.failures = 0

    def expect(self, what: str, fault: str | None) -> None:
        self.checks += 1
        if fault:
            self.failures += 1
            print(f"FAILED: {what}: {fault}", flush=True)

    def equal(self, what: str, found: object, right: object) -> None:
        self.expect(what, None if found == right else f"found {found}, but expected {right}")

    def ranking(self, what: str, found: Mapping[K, float], right: Mapping[K, float], limit: int) -> None:
        self.expect(what, ranking_fault(found, right, limit))
