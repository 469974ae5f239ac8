"""Random searches of the whole syntax, drawn from some records, and records that are dense with rare cases."""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from xml.sax.saxutils import escape

from tests.support.oracles.search_text import Text, Word
from tests.support.oracles.searches import AllOf, AnyOf, InField, Near, Record, Search, Term, Without

_WORDS = [
    *("cell", "cells", "Cell", "T", "woman", "women", "wom3n", "womn", "café", "Straße", "TNFα", "C", "C++"),
    *("C#", "C+", "C+#", "CYP2D6*4", "P<sub>bt</sub>O<sub>2</sub>"),
    *("CD4", "CD4+", "CD4⁺", "CD4<sup>+</sup>", "CD4+CD25+", "CD4<sup>hi+</sup>", "Ca<sup>2+</sup>"),
    *("KRAS", "G12C", "<i>KRAS</i><sup>G12C</sup>", "KRASG12C", "CO", "CO<sub>2</sub>", "CO₂"),
    *("T<sub>reg cell</sub>s", "<sup>a</sup>cell", "Na<sub><i>v</i></sub>1.7", "<b>wo</b>men", "or", "not", "near"),
]  # fmt: skip
_GAPS = [*[" "] * 12, ", ", ". ", "-", "/", " (", ") ", " + ", "\n", "<br/>", " https://example.org/cell "]
_OPERATOR = re.compile(r"(and|or|not|near|onear|next|adj|pre|same|with|within|xor|[wnps])\d*", re.IGNORECASE)
"""An operator of some system, which needs quotation marks."""
_PLAIN = re.compile(r"[^\W_](?:[^\W_]|[-*?+#])*")
_DISTANCES = (0, 1, 1, 2, 3, 5, 10)


def constructed_record(chance: random.Random) -> bytes:
    """A record in PubMed's format with few different words, many of which have symbols, accents or parts."""

    def sentence(most: int) -> str:
        return "Of " + "".join(chance.choice(_WORDS) + chance.choice(_GAPS) for _ in range(chance.randint(1, most)))

    def paragraphs() -> str:
        markup = f"<p>{sentence(8)}</p><p>{sentence(8)}</p>"
        return chance.choice([sentence(40), sentence(12), markup, escape(markup)])

    abstract = "".join(f"<AbstractText>{paragraphs()}</AbstractText>" for _ in range(chance.randrange(4)))
    keywords = "".join(f"<Keyword>{sentence(2)}</Keyword>" for _ in range(chance.randrange(3)))
    return (
        f"<PubmedArticle><MedlineCitation><Article><Journal><Title>{sentence(2)}</Title></Journal>"
        f"<ArticleTitle>{sentence(6)}</ArticleTitle><Abstract>{abstract}</Abstract></Article>"
        f"<KeywordList>{keywords}</KeywordList></MedlineCitation></PubmedArticle>"
    ).encode()


class Searches:
    """Draws searches. Most terms of one search come from one record, so that it matches or nearly does."""

    def __init__(self, records: Sequence[Record], chance: random.Random) -> None:
        self._records = [record for record in records if any(any(text.blocks) for text in record.default)]
        self._chance = chance

    def search(self, has_fields: bool) -> Search:
        return self._search(self._chance.choice(self._records), None, has_fields, depth=self._chance.randrange(4))

    def _search(self, record: Record, field: str | None, has_fields: bool, depth: int) -> Search:
        chance = self._chance
        if chance.random() < 0.15:
            record = chance.choice(self._records)
        if has_fields and chance.random() < 0.3:
            name = chance.choice(list(record.fields))
            return InField(name, self._search(record, name, False, depth))
        if depth == 0 or chance.random() < 0.25:
            place = self._place(record, field)
            return self._near(*place) if chance.random() < 0.3 else self._term(*place)
        operands = [self._search(record, field, has_fields, depth - 1) for _ in range(chance.choice((2, 2, 3)))]
        if chance.random() < 0.5:
            return AnyOf(operands)
        if chance.random() < 0.5:
            excluded = self._search(chance.choice(self._records), field, has_fields, depth - 1)
            operands[chance.randrange(len(operands))] = Without(excluded)
        return AllOf(operands)

    def _place(self, record: Record, field: str | None) -> tuple[Text, list[Word], int]:
        """A text, its words whole or by their parts, and the place of one. The words run on across its blocks."""
        chance = self._chance
        own = [text for text in record.fields.get(field or "", ()) if any(text.blocks)]
        texts = own or [text for text in record.default if any(text.blocks)]
        (text,) = chance.choices(texts, [len(text.visible) for text in texts])
        words = [word for block in chance.choice((text.blocks, text.blocks_by_parts)) for word in block]
        whole = {word for block in text.blocks for word in block}
        uncut = {word for block in text.blocks_by_parts for word in block} & whole
        rare = [at for at, word in enumerate(words) if word.symbols or word not in uncut or not word.letters.isascii()]
        if rare and chance.random() < 0.4:
            return text, words, max(0, chance.choice(rare) - chance.randrange(2))
        return text, words, chance.randrange(len(words))

    def _near(self, text: Text, words: list[Word], at: int) -> Near:
        chance = self._chance
        distance = chance.choice(_DISTANCES)
        partner = min(len(words) - 1, at + chance.choice((0, 1, distance, distance + 1, distance + 2, distance + 3)))
        sides = [[self._term(text, words, place)] for place in (at, partner)]
        for side in sides:
            for _ in range(chance.choice((0, 0, 0, 1, 2))):
                side.append(self._term(text, words, chance.randrange(len(words))))
        chance.shuffle(sides)
        return Near(sides[0], sides[1], distance)

    def _term(self, text: Text, words: list[Word], at: int) -> Term:
        chance = self._chance
        first, *others = (self._word(text, word) for word in words[at : at + chance.choice((1, 1, 1, 1, 2, 2, 3))])
        for word in others:
            first += chance.choice([*"     -", ", ", "’", *"*+" * first[-1].isalnum()]) + word
        return Term(first)

    def _word(self, text: Text, word: Word) -> str:
        chance = self._chance
        if "\u3400" <= word.letters[0] <= "\u9fff":
            return "ideograph"
        kind = chance.random()
        if kind < 0.3:
            letters = word.letters
            if kind < 0.15 and (places := [at for at in range(1, len(letters) - 1) if letters[at - 1].isalpha()]):
                start = chance.choice(places)
                end = min(len(letters) - 1, start + chance.choice((1, 1, 2)))
                if letters[end].isalpha():
                    letters = letters[:start] + "?" * (end - start + (chance.random() < 0.1)) + letters[end:]
                return letters + chance.choice(("", "", "*", word.symbols))
            return letters[: max(1, len(letters) - chance.randrange(4))] + "*"
        written = text.visible[word.start : word.end]
        letters = chance.choice((word.letters, word.letters.upper(), written if written.isalpha() else word.letters))
        return letters + chance.choice([word.symbols] * 12 + [""] * 6 + ["+", chance.choice(("#", "++"))])


def spelled(search: Search, chance: random.Random) -> str:
    """The search in one of its spellings."""
    match search:
        case Term(text):
            needs_quotes = not _PLAIN.fullmatch(text) or _OPERATOR.fullmatch(text)
            return f'"{text}"' if needs_quotes or chance.random() < 0.1 else text
        case Near(left, right, distance):
            one, other = (_unit(AnyOf(side) if len(side) > 1 else side[0], chance) for side in (left, right))
            return f"{one} {chance.choice(('NEAR', 'NEAR', 'near', 'Near'))}/{distance} {other}"
        case AllOf(operands):
            first, *others = (
                _unit(each, chance) if isinstance(each, AllOf | AnyOf) else spelled(each, chance) for each in operands
            )
            return first + "".join(chance.choice((" ", " ", " AND ", " and ")) + each for each in others)
        case AnyOf(operands):
            operator = chance.choice((" OR ", " OR ", " | ", " or ", "|"))
            if operator in (" or ", "|"):
                return operator.join(_unit(each, chance) for each in operands)
            *others, last = operands
            excludes = isinstance(last, AllOf) and any(isinstance(each, Without) for each in last.operands)
            write_last = _unit if excludes or isinstance(last, AnyOf) else spelled
            texts = [(_unit if isinstance(each, AnyOf) else spelled)(each, chance) for each in others]
            return operator.join([*texts, write_last(last, chance)])
        case Without(operand):
            write = spelled if isinstance(operand, Near) and chance.random() < 0.5 else _unit
            return chance.choice(("-", "NOT ")) + write(operand, chance)
        case InField(field, operand):
            if isinstance(operand, Term) and chance.random() < 0.4:
                return f"{spelled(operand, chance)}[{field}]"
            return f"{field}:{_unit(operand, chance)}"


def _unit(search: Search, chance: random.Random) -> str:
    """The search as one word, phrase or group."""
    text = spelled(search, chance)
    return text if isinstance(search, Term | InField) else f"({text})"
