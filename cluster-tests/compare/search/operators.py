"""Generates operators of `$search` from the words of the documents, so that most of them match some."""

import re
from collections.abc import Callable
from random import Random

from case import Document


class Operators:
    def __init__(self, documents: list[Document], random: Random) -> None:
        self._documents = documents
        self._random = random
        self.kinds: dict[str, Callable[[], Document]] = {
            "text": self._text,
            "text, all words": self._all_words,
            "text, several paths": self._several_paths,
            "text, fuzzy": self._fuzzy,
            "phrase": self._phrase,
            "phrase, slop": self._sloppy_phrase,
            "wildcard": self._wildcard,
            "compound": self._compound,
        }

    def _words(self, most: int, least: int = 1) -> list[str]:
        """Neighbours in a document, with their punctuation."""
        words: list[str] = self._random.choice(self._documents)["body"].split()
        count = self._random.randint(least, most)
        start = self._random.randrange(max(1, len(words) - count + 1))
        return words[start : start + count]

    def long_word(self) -> str:
        while not (found := re.findall(r"[^\W\d_]{5,}", " ".join(self._words(10)))):
            pass
        return str(self._random.choice(found))

    def _text(self) -> Document:
        if self._random.random() < 0.2:
            return {"text": {"query": self._random.choice(self._documents)["title"], "path": "title"}}
        return {"text": {"query": " ".join(self._words(10)), "path": "body"}}

    def _all_words(self) -> Document:
        return {"text": {"query": " ".join(self._words(3)), "path": "body", "matchCriteria": "all"}}

    def _several_paths(self) -> Document:
        queries = [" ".join(self._words(3)) for _ in range(self._random.randint(1, 2))]
        paths = self._random.sample(["title", "body", "lines"], self._random.randint(2, 3))
        return self._scored({"text": {"query": queries, "path": paths}})

    def _fuzzy(self) -> Document:
        word = self.long_word()
        at = self._random.randrange(len(word) - 1)
        this = word[at]
        following = word[at + 1]
        mistake = self._random.choice([following, following + this, f"x{following}", f"{this}e{following}"])
        fuzzy = {"maxEdits": self._random.randint(1, 2), "prefixLength": self._random.randint(0, 2)}
        return {"text": {"query": word[:at] + mistake + word[at + 2 :], "path": "body", "fuzzy": fuzzy}}

    def _phrase(self) -> Document:
        return {"phrase": {"query": " ".join(self._words(4)), "path": self._random.choice(["body", "lines"])}}

    def _sloppy_phrase(self) -> Document:
        words = self._words(5, least=3)
        chosen = self._random.sample(range(len(words)), min(len(words), self._random.randint(2, 3)))
        if self._random.random() < 0.7:
            chosen.sort()
        query = " ".join(words[at] for at in chosen)
        return {"phrase": {"query": query, "path": "body", "slop": self._random.randint(1, 5)}}

    def _wildcard(self) -> Document:
        word = self.long_word().lower()
        patterns = [f"{word[:3]}*", f"*{word[-4:]}", f"{word[:2]}?{word[3:]}", f"*{word[1:3]}*{word[-1]}"]
        query = self._random.choice(patterns)
        return self._scored({"wildcard": {"query": query, "path": "body", "allowAnalyzedField": True}})

    def _compound(self, depth: int = 0) -> Document:
        random = self._random
        makers = [self._text, self._text, self._all_words, self._several_paths, self._phrase, self._wildcard]

        def clause(kind: str) -> Document:
            if depth == 0 and random.random() < 0.15:
                return self._compound(depth + 1)
            # Two narrow clauses that are both required would hardly ever match.
            return self._scored(self._text() if kind in ("must", "filter") else random.choice(makers)())

        kinds = random.sample(["must", "should", "filter"], random.randint(1, 2))
        kinds += ["mustNot"] if random.random() < 0.4 else []
        compound: Document = {
            kind: [clause(kind) for _ in range(random.randint(1, 3) if kind == "should" else 1)]
            for kind in kinds
        }
        if "should" in compound and random.random() < 0.5:
            compound["minimumShouldMatch"] = random.randint(0, len(compound["should"]))
        return self._scored({"compound": compound})

    def _scored(self, operator: Document) -> Document:
        (options,) = operator.values()
        if self._random.random() < 0.4:
            kind = self._random.choice(["boost", "boost", "constant"])
            options["score"] = {kind: {"value": self._random.choice([0.5, 2, 7.25])}}
        return operator
