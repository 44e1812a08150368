"""Text indexes and searches on real prose: Debian's fortune cookies."""

import os
from functools import cache
from pathlib import Path
from random import Random

from case import Document

_FORTUNES = Path(os.environ.get("FORTUNES", "/usr/share/games/fortunes"))
_FILES = {
    "english": "literature",
    "german": "de/zitate",
    "spanish": "es/sabiduria.fortunes",
    "italian": "it/leggi",
    "russian": "ru/knowledge",
}
_SCORE = {"$meta": "textScore"}


@cache
def _passages(language: str) -> list[str]:
    passages = (_FORTUNES / _FILES[language]).read_text(encoding="utf-8").split("\n%\n")
    return [passage for passage in passages if passage.split()]


class Prose:
    def __init__(self, random: Random) -> None:
        self._random = random
        self._default = random.choice(list(_FILES))
        self._documents = [self._document(number) for number in range(150)]

    def _document(self, number: int) -> Document:
        choice = self._random.choice
        language = choice([self._default, choice(list(_FILES))])
        body, note = (choice(_passages(language)) for _ in range(2))
        words = note.split()
        document = {"_id": number, "shelf": number % 2, "title": words[0], "body": body}
        notes = [{"text": note}, words[-1], [words[len(words) // 2]]]
        return document | {"notes": notes} | ({} if language == self._default else {"language": language})

    def setup(self) -> list[Document]:
        keys: list[Document] = [
            {"body": "text"},
            {"$**": "text"},
            {"shelf": 1, "body": "text", "notes.text": "text", "notes": "text"},
        ]
        options = {"default_language": self._default, "weights": {"title": self._random.randint(1, 20)}}
        index = {"key": self._random.choice(keys), "name": "text", **options}
        return [{"insert": "c", "documents": self._documents}, {"createIndexes": "c", "indexes": [index]}]

    def command(self) -> Document:
        random = self._random
        source = random.choice(self._documents)
        words = f"{source['body']} {source['notes'][0]['text']}".split()

        def part() -> str:
            at = random.randrange(len(words))
            word, phrase = words[at], '"' + " ".join(words[at : at + 2]) + '"'
            return random.choice([word] * 8 + [word.upper(), f"-{word}", phrase, f"-{phrase}"])

        search = {
            "$search": " ".join(part() for _ in range(random.randint(1, 6))),
            "$language": source.get("language", self._default),
            "$caseSensitive": random.random() < 0.1,
            "$diacriticSensitive": random.random() < 0.1,
        }
        query = {"$text": search, "shelf": source["shelf"]}
        find = {"find": "c", "filter": query, "batchSize": 3}
        group = {"$group": {"_id": "$language", "score": {"$sum": _SCORE}}}
        commands: list[Document] = [
            find | {"projection": {"_id": 1, "score": _SCORE}},
            find | {"projection": {"_id": 0, "shelf": 1, "score": _SCORE}, "sort": {"s": _SCORE}, "limit": 4},
            {"count": "c", "query": query},
            {"aggregate": "c", "pipeline": [{"$match": query}, group], "cursor": {}},
            {"update": "c", "updates": [{"q": query, "u": {"$set": {"title": words[0]}}, "multi": True}]},
        ]
        return random.choices(commands, [6, 2, 1, 1, 1])[0]
