"""Saved searches for records of PubMed, drawn from the records' own words."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise

from tests.support.oracles.searches import AllOf, AnyOf, InField, Near, Record, Search, Term, Without

__all__ = ["DEFAULT", "FIELDS", "Vocabulary", "filter_by_hand", "searches", "typed", "with_proximity"]

FIELDS = {
    "title": "MedlineCitation/Article/ArticleTitle",
    "abstract": "MedlineCitation/Article/Abstract/AbstractText",
    "keyword": "MedlineCitation/KeywordList/Keyword",
    "journal": "MedlineCitation/Article/Journal/Title",
}
DEFAULT = ("title", "abstract", "keyword")
"""The fields of a term that names none."""

_LONG_SHARE = 0.02
"""These searches have 50 to 200 terms, as those of systematic reviews do."""
_COMMON_SHARE = 0.1
"""A word that more of the records have is too common for an alert."""
_SHORTEST_PREFIX = 5
_OPERATORS = ("near", "next", "same", "with", "within")
"""Words that are operators in some system."""


class Vocabulary:
    """The words and the pairs of words in some records. Each is drawn as often as records have it."""

    def __init__(self, records: Sequence[Record]) -> None:
        blocks = [
            [[word.letters for word in block] for text in record.default for block in text.blocks] for record in records
        ]
        counts = Counter(word for own in blocks for word in {word for block in own for word in block})
        most = max(2, _COMMON_SHARE * len(records))
        usable = {
            word
            for word, count in counts.items()
            if count <= most and len(word) > 3 and word.isascii() and word[0].isalpha() and word not in _OPERATORS
        }
        self.words = [word for word, count in sorted(counts.items()) if word in usable for _ in range(count)]
        self.phrases = [
            " ".join(pair) for own in blocks for block in own for pair in pairwise(block) if usable.issuperset(pair)
        ]
        journals = (block for record in records for text in record.fields["journal"] for block in text.blocks)
        self.journals = [word.letters for block in journals for word in block if word.letters in usable]

    def term(self, chance: random.Random) -> Term:
        """A word (60 %), a phrase (25 %) or a prefix."""
        kind = chance.random()
        if kind < 0.25:
            return Term(chance.choice(self.phrases))
        word = chance.choice(self.words)
        if kind < 0.85 or len(word) <= _SHORTEST_PREFIX:
            return Term(word)
        return Term(word[: max(_SHORTEST_PREFIX, len(word) - chance.randint(1, 3))] + "*")

    def group(self, chance: random.Random, size: int) -> Search:
        """So many alternatives."""
        return AnyOf([self.term(chance) for _ in range(size)]) if size > 1 else self.term(chance)


def _search(vocabulary: Vocabulary, chance: random.Random) -> AllOf:
    if chance.random() < _LONG_SHARE:
        count = chance.randint(3, 5)
        sizes = [chance.randint(50 // count + 1, 198 // count)] * count
    else:
        sizes = [chance.choice((1, 1, 2, 3, 4)) for _ in range(chance.choice((1, 2, 2, 2, 3, 3)))]
    operands = [vocabulary.group(chance, size) for size in sizes]
    if len(operands) == 1 or chance.random() < 0.2:
        operands[0] = InField(chance.choice(("title", "title", "keyword")), operands[0])
    if chance.random() < 0.05:
        operands.append(InField("journal", Term(chance.choice(vocabulary.journals))))
    if chance.random() < 0.25:
        operands.append(Without(vocabulary.group(chance, chance.randint(1, 2))))
    return AllOf(operands)


def searches(vocabulary: Vocabulary, count: int) -> list[AllOf]:
    """Searches that each require some groups of alternatives. Some name fields, and a quarter exclude terms."""
    chance = random.Random(1)
    return [_search(vocabulary, chance) for _ in range(count)]


def with_proximity(plain: Sequence[AllOf]) -> list[AllOf]:
    """The same searches, but in a tenth of them the first two groups must be near each other."""
    chance = random.Random(2)
    changed = list(plain)
    suitable = [
        number
        for number, search in enumerate(plain)
        if len(search.operands) > 1 and all(isinstance(group, Term | AnyOf) for group in search.operands[:2])
    ]
    for number in chance.sample(suitable, len(plain) // 10):
        first, second, *others = plain[number].operands
        left, right = (group.operands if isinstance(group, AnyOf) else [group] for group in (first, second))
        changed[number] = AllOf([Near(left, right, chance.choice((2, 3, 5, 10))), *others])  # type: ignore[arg-type]
    return changed


def typed(search: Search) -> str:
    """One of these searches as a visitor types it."""
    match search:
        case Term(text):
            return f'"{text}"' if " " in text else text
        case Near(left, right, distance):
            return f"{typed(AnyOf(left))} NEAR/{distance} {typed(AnyOf(right))}"
        case AllOf(operands):
            return " ".join(map(typed, operands))
        case AnyOf(operands):
            return f"({' OR '.join(map(typed, operands))})"
        case Without(operand):
            return f"-{typed(operand)}"
        case InField(field, operand):
            return f"{field}:{typed(operand)}"


def filter_by_hand(search: AllOf) -> str:
    """A search without proximity as a filter that release 0.7.0 reads too."""
    texts = {FIELDS[each.field]: typed(each.operand) for each in search.operands if isinstance(each, InField)}
    if others := [each for each in search.operands if not isinstance(each, InField)]:
        texts[" | ".join(FIELDS[name] for name in DEFAULT)] = typed(AllOf(others))
    conditions = (f"sx:search({nodes}, '{text}', 'prefixes')" for nodes, text in texts.items())
    return f"/*[{' and '.join(conditions)}]"
