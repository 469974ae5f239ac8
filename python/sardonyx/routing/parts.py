"""Parts of documents: what a link carries where everybody behind it only has transformations (ONYX, section 4.2.2).

A part has all nodes that some of these transformations look at or give out. It says in a header which sites it is for,
and what it was made for. A site that gets it runs its subscriptions on it as on any document, and drops the answers of
those that the part was not made for: they had nothing for the document, or were not known where the part was made.
Each later hop projects the part again, to what both it was made for and the next link needs.
"""

from __future__ import annotations

import hashlib
import json
from base64 import b64encode
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.routing.interests import conditions
from sardonyx.subscriptions import tabular

__all__ = ["IN_PARTS", "LINK", "Part", "needed", "needs_of", "part_of", "read_needs"]

IN_PARTS = "\t"
"""Ends the name of a target whose queries need only parts of documents."""

LINK = ">"
"""Before a site's name: the link to it, with all that is wanted behind it."""

_CONDITION = "\t"
"""Begins the condition in a line that is about items."""
_MOST_CONDITIONS = 50
"""With more of them, all items stay in the documents."""
_ALL_ITEMS = "all items"
"""Takes the place of all conditions."""
_MOST_LINES = 10_000
"""With more of them, documents stay whole."""
_EVERYTHING = "everything"
"""Takes the place of all lines."""
_TOKEN = 12
"""Characters that stand for a line."""
_WORTH = 0.8
"""A part that has a greater share of the document's bytes is not worth making."""


def read_needs(text: str | None) -> frozenset[str] | None:
    """The lines of the column `needs` of `Interests.queries`; None for everything."""
    return None if text is None else frozenset(text.split("\n")) - {""}


def needed(needs: Iterable[frozenset[str]]) -> frozenset[str]:
    """What several need together, in few lines: where there are too many, they say more than is needed.

    >>> sorted(needed([frozenset({"/a/b?", "/a/b?\\tc = 1"}), frozenset({"/a/d"})]))
    ['/a/b?', '/a/b?\\tc = 1', '/a/d']
    >>> sorted(needed([frozenset({"/a/b?", *(f"/a/b?\\tc = {number}" for number in range(1000))})]))
    ['/a/b?', 'all items']
    """
    lines = frozenset[str]().union(*needs)
    items = {line for line in lines if _CONDITION in line}
    if _ALL_ITEMS in lines or len(items) > _MOST_CONDITIONS:
        lines = lines - items | {_ALL_ITEMS}
    return frozenset({_EVERYTHING}) if _EVERYTHING in lines or len(lines) > _MOST_LINES else lines


def needs_of(queries: pa.Table) -> frozenset[str]:
    """What routing queries (`interests.QUERIES`) need together, without those that need whole documents."""
    texts = queries["needs"].unique().to_pylist() if "needs" in queries.column_names else ()
    return needed(read_needs(text) or frozenset() for text in texts)


@dataclass(frozen=True, slots=True)
class Part:
    """What the header `parts` says of a document."""

    sites: frozenset[str]
    """The sites that want it."""
    needs: frozenset[str]
    """What it was made for: a token for each line."""

    @classmethod
    def read(cls, text: str) -> Part:
        """Of the header's text. Raises `ValueError` if that is no such header."""
        match json.loads(text):
            case {"sites": list(sites), "needs": str(needs)} if all(isinstance(site, str) for site in sites):
                return cls(frozenset(sites), _tokens(needs))
        raise ValueError("it must be a JSON object with sites and needs")

    def header(self) -> str:
        """The inverse of `read`."""
        return json.dumps({"sites": sorted(self.sites), "needs": _joined(self.needs)})

    def has(self, line: str) -> bool:
        """Whether it has all that a line asks for."""
        return _token(line) in self.needs or (_CONDITION in line and _token(_ALL_ITEMS) in self.needs)

    def is_enough(self, subscription_id: str | None, broker: Broker) -> bool:
        """Whether a subscription answers as it would on the whole document. What is no longer there does not."""
        if subscription_id is None:
            return True
        try:
            subscription = broker[subscription_id]
        except KeyError:
            return False
        if subscription.language != "xquery":
            return False
        lines = _lines_needed(tuple(tabular.row_of(subscription).values()))
        return lines is not None and all(map(self.has, lines))


@lru_cache(maxsize=10_000)
def _lines_needed(row: tuple[object, ...]) -> frozenset[str] | None:
    given = dict(zip(tabular.FIELDS, row, strict=True)) | {"subscription_id": "1"}
    return read_needs(conditions(pa.Table.from_pylist([given], schema=tabular.SCHEMA))["needs"][0].as_py())


@lru_cache(maxsize=100_000)
def _token(line: str) -> str:
    return b64encode(hashlib.blake2b(line.encode(), digest_size=9).digest()).decode()


@lru_cache(maxsize=100)
def _tokens(joined: str) -> frozenset[str]:
    return frozenset(joined[at : at + _TOKEN] for at in range(0, len(joined), _TOKEN))


@lru_cache(maxsize=100)
def _joined(tokens: frozenset[str]) -> str:
    return "".join(sorted(tokens))


@lru_cache(maxsize=100)
def _projection(needs: tuple[frozenset[str], ...], came: Part | None) -> tuple[_core.Projection, frozenset[str]] | None:
    """The projection to what several sites need, and the tokens of its lines; None if nothing can be left out."""
    lines = needed(needs)
    if _EVERYTHING in lines:
        return None
    if came is not None:
        if _ALL_ITEMS in lines and not came.has(_ALL_ITEMS):
            return None  # tokens do not tell which of them are the conditions that still hold
        lines = frozenset(filter(came.has, lines))
    return _core.Projection(sorted(lines - {_ALL_ITEMS})), frozenset(map(_token, lines))


def part_of(
    payload: bytes, sites: Iterable[str], needs: tuple[frozenset[str], ...], came: Part | None = None
) -> tuple[bytes, str] | None:
    """The part of a document that these sites need, and its header; None if it saves little or nothing.

    With `came`, the payload is a part already, and the new one claims nothing that this one does not.
    """
    made_for = _projection(needs, came and replace(came, sites=frozenset()))
    if made_for is None:
        return None
    projection, tokens = made_for
    most = len(payload) * _WORTH if came is None else len(payload) + len(came.header()) - 1
    if len(tokens) * _TOKEN >= most:
        return None
    header = Part(frozenset(sites), tokens).header()
    part = projection.project(payload)
    if part is None or len(part) + len(header) > most:
        return None
    return part, header
