"""Real text from Debian's packages. It is read where they installed it, and never copied into the project."""

import gzip
import os
import re
from pathlib import Path
from random import Random

WORDNET = Path(os.environ.get("WORDNET", "/usr/share/wordnet"))
GCIDE = Path(os.environ.get("GCIDE", "/usr/share/dictd/gcide.dict.dz"))
FORTUNES = Path(os.environ.get("FORTUNES", "/usr/share/games/fortunes"))


def definitions(count: int) -> list[str]:
    """Different definitions of Princeton's WordNet, without their examples, in a fixed random order."""
    found = set()
    for part in ("noun", "verb", "adj", "adv"):
        for line in (WORDNET / f"data.{part}").read_text().splitlines():
            gloss = line.partition(" | ")[2]
            found.add(gloss.partition('; "')[0].strip().lower())
    return Random(1).sample(sorted(found - {""}), count)


def passages(count: int, length: int) -> list[str]:
    """Runs of `length` words from the Collaborative International Dictionary of English, in random order."""
    with gzip.open(GCIDE, "rt", encoding="latin-1") as dictionary:
        text = dictionary.read()
    # Pronunciations are between backslashes, and sources and etymologies in brackets.
    words = re.findall(r"[A-Za-z]+", re.sub(r"\\[^\\\n]*\\|\[[^\[\]]*\]", " ", text))
    starts = Random(1).sample(range(0, len(words) - length, length), count)
    return [" ".join(words[start : start + length]) for start in starts]


def fortunes(file: str, count: int) -> list[str]:
    """The first fortune cookies of a file, with all their punctuation, digits and line breaks."""
    cookies = (FORTUNES / file).read_text(encoding="utf-8").split("\n%\n")
    return [cookie for cookie in cookies if cookie.split()][:count]
