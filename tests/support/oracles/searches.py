"""A model of text searches: their tree, whether a record satisfies one, and with which hits."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from lxml import etree

from tests.support.oracles.search_text import Occurrence, Text


@dataclass(frozen=True)
class Term:
    """A word or a phrase as its author writes it, without quotation marks."""

    text: str


@dataclass(frozen=True)
class Near:
    """One of the terms `left` and one of `right`, with at most `distance` words between them."""

    left: Sequence[Term]
    right: Sequence[Term]
    distance: int


@dataclass(frozen=True)
class AllOf:
    operands: Sequence[Search]


@dataclass(frozen=True)
class AnyOf:
    operands: Sequence[Search]


@dataclass(frozen=True)
class Without:
    operand: Search


@dataclass(frozen=True)
class InField:
    field: str
    operand: Search


type Search = Term | Near | AllOf | AnyOf | Without | InField
type Hits = dict[tuple[str, Text], set[Occurrence]]
"""The occurrences of each term in each node."""


def terms(search: Search) -> Iterator[Term]:
    """All terms, wanted or excluded."""
    match search:
        case Term():
            yield search
        case Near(left, right):
            yield from (*left, *right)
        case AllOf(operands) | AnyOf(operands):
            yield from (term for operand in operands for term in terms(operand))
        case Without(operand) | InField(_, operand):
            yield from terms(operand)


class Record:
    """A document with named fields, which are paths from its root. Terms without a field search those in `default`."""

    def __init__(self, payload: bytes, fields: Mapping[str, str], default: Sequence[str]) -> None:
        self.payload = payload
        self.root = etree.fromstring(payload)
        self.fields = {name: list(map(Text, self.root.xpath(path))) for name, path in fields.items()}
        self.default = [text for name in default for text in self.fields[name]]

    def hits(self, search: Search) -> Hits | None:
        """None if the record does not satisfy the search."""
        return _hits(search, self.default, self.fields)


def _hits(search: Search, texts: Sequence[Text], fields: Mapping[str, Sequence[Text]]) -> Hits | None:
    match search:
        case Term(term):
            return {(term, text): found for text in texts if (found := text.occurrences(term))} or None
        case Near():
            return _united([_partners(search, text) for text in texts]) or None
        case AllOf(operands):
            each = [_hits(operand, texts, fields) for operand in operands]
            return None if None in each else _united(each)
        case AnyOf(operands):
            each = [_hits(operand, texts, fields) for operand in operands]
            return None if all(hits is None for hits in each) else _united(each)
        case Without(operand):
            return {} if _hits(operand, texts, fields) is None else None
        case InField(field, operand):
            return _hits(operand, fields[field], fields)


def _partners(near: Near, text: Text) -> Hits:
    left, right = (
        [(term.text, found) for term in side for found in text.occurrences(term.text)]
        for side in (near.left, near.right)
    )
    hits: Hits = {}
    for one_term, one in left:
        for other_term, other in right:
            if one.is_near(other, near.distance):
                hits.setdefault((one_term, text), set()).add(one)
                hits.setdefault((other_term, text), set()).add(other)
    return hits


def _united(each: Sequence[Hits | None]) -> Hits:
    united: Hits = {}
    for hits in filter(None, each):
        for key, found in hits.items():
            united.setdefault(key, set()).update(found)
    return united
