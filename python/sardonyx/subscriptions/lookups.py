"""Filters that call `sx:lookup(NAME, KEY)`, translated into filters that the core takes.

Looked-up values become attributes beside their key, in a private copy of the document, and the call becomes a path to
those attributes. Their names are random, so that no document forges them and no other query reads them.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import SubscriptionError
from sardonyx.model import FILTER_LANGUAGES

__all__ = [
    "FUNCTION",
    "MARK",
    "Translation",
    "Use",
    "has_lookup",
    "label",
    "rows_with_lookups",
    "translate",
    "weakened",
    "with_queries",
]

FUNCTION = "sx:lookup"
MARK = f"sx{secrets.token_hex(6)}"
"""A part of the name of every attribute that holds a looked-up value."""

_SECRET = secrets.token_bytes(16)


class Use(NamedTuple):
    """A look-up, and the nodes whose values may be its keys."""

    lookup: str
    local_name: str
    is_attribute: bool


class Translation(NamedTuple):
    """A filter with look-ups, as three without."""

    uses: frozenset[Use]
    enriched: str
    """Has the filter's answer on a document that is enriched for `uses`."""
    necessary: str
    """True for every document that satisfies the filter, whatever the look-ups give."""
    stand_in: str
    """Has the keys in place of the calls, and so the filter's other mistakes at their lines and columns."""


@lru_cache(4096)
def label(lookup: str) -> str:
    """What the names of a look-up's attributes start with; for a key in an attribute, after that name and a dot."""
    return f"{MARK}{hashlib.blake2b(lookup.encode(), key=_SECRET, digest_size=6).hexdigest()}."


def translate(query: str, language: str | None = None, ignore_namespaces: bool = False) -> Translation | None:
    """None for a query without a look-up, and for other languages than those of filters. Raises `SubscriptionError`.

    >>> found = translate("/order[@region = 'north' and total > sx:lookup('credit_limit', customer/@id)]")
    >>> found.necessary, *found.uses
    ("/order[@region = 'north' and true()]", Use(lookup='credit_limit', local_name='id', is_attribute=True))
    """
    if FUNCTION not in query or (language or "xpath") not in FILTER_LANGUAGES:
        return None
    if (found := _core.translate_lookups(query, ignore_namespaces, MARK, label)) is None:
        return None
    return Translation(frozenset(map(Use._make, found[0])), *found[1:])


def rows_with_lookups(subscriptions: pa.Table) -> list[int]:
    """The rows for which `has_lookup` is true."""
    queries = subscriptions["query"]
    rows = pc.indices_nonzero(pc.match_substring(queries, FUNCTION).combine_chunks())
    found = subscriptions.select(["query", "language"]).take(rows).to_pydict().values()
    return [row for row, query, language in zip(rows.to_pylist(), *found, strict=True) if has_lookup(query, language)]


def has_lookup(query: str, language: str | None) -> bool:
    """Whether a filter calls a look-up, rightly or wrongly."""
    if FUNCTION not in query or (language or "xpath") not in FILTER_LANGUAGES:
        return False
    return FUNCTION in _core.query_summary(query, language)["functions"]


def weakened(subscriptions: pa.Table) -> pa.Table:
    """The same rows, in which a filter with look-ups is replaced by its necessary condition.

    >>> rows = {"query": ["/a[b = 1][c > sx:lookup('limit', @id)]", "/d"], "language": ["xpath", "xpath"]}
    >>> weakened(pa.table(rows))["query"].to_pylist()
    ['/a[b = 1][true()]', '/d']
    """
    queries = dict.fromkeys(rows_with_lookups(subscriptions), "/*")
    for row in queries:
        with suppress(SubscriptionError):
            if (found := translate(subscriptions["query"][row].as_py())) is not None:
                queries[row] = found.necessary
    return with_queries(subscriptions, queries)


def with_queries(subscriptions: pa.Table, by_row: Mapping[int, str]) -> pa.Table:
    """The same rows, some with another query."""
    if not by_row:
        return subscriptions
    queries = [by_row.get(row, query) for row, query in enumerate(subscriptions["query"].to_pylist())]
    field = subscriptions.schema.field("query")
    return subscriptions.set_column(subscriptions.column_names.index("query"), field, pa.array(queries, field.type))
