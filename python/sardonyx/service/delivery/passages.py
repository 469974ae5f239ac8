"""The terms and the passage that a message shows of what `sx:search` has found."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import cast

from sardonyx import _core
from sardonyx.broker import QuietBroker
from sardonyx.model import FILTER_LANGUAGES, Document, Hit, Language, Namespaces, Subscription
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions import lookups, tabular

__all__ = ["MOST_SEARCHES", "hits_in", "passage", "search_for", "searches_in", "spans"]

MOST_SEARCHES = 10
"""Searches whose words are highlighted in one text."""
_START_CHARACTERS = 150
"""A match within these needs no passage: every excerpt begins with them."""


def searches_in(query: str, language: str = "xpath", namespaces: Namespaces | None = None) -> tuple[str, ...]:
    """The first searches of a registered query. Only constructors need their `namespaces`.

    >>> searches_in('''//item[sx:search(*[not(lang("de"))], 'rust -game') and contains(., "x")]''')
    ('rust -game',)
    """
    if "sx:search" not in query:
        return ()
    if (translated := lookups.translate(query, language)) is not None:
        query = translated.stand_in
    table = tabular.table_of([Subscription("1", query, cast("Language", language), namespaces, ignore_namespaces=True)])
    return tuple(dict.fromkeys(search for search, _ in _core.searches(table)))[:MOST_SEARCHES]


def spans(text: str, searches: Sequence[str]) -> list[tuple[int, int]]:
    """The slices of a plain text that the searches want, ascending and disjoint."""
    found: list[tuple[int, int]] = []
    for search in searches:
        with suppress(ValueError):  # a malformed search finds nothing
            found += _core.search_spans(text, search)
    disjoint: list[tuple[int, int]] = []
    for start, end in sorted(found):
        if not disjoint or start >= disjoint[-1][1]:
            disjoint.append((start, end))
    return disjoint


def hits_in(document: Document, subscription: Subscription, settings: BrokerSettings) -> tuple[Hit, ...]:
    """The hits of a filter in a document of any stream; none if it does not match, or cannot be decided here."""
    if subscription.language not in FILTER_LANGUAGES:
        return ()
    broker = QuietBroker(settings, hits=True)
    broker.register_many([replace(subscription, stream=None)], stored=True)
    return next((each.hits for each in broker.publish(document)), ())


def search_for(hits: Sequence[Hit]) -> str:
    """A search for the terms of some hits."""
    return " OR ".join(dict.fromkeys(f'"{hit.term}"' for hit in hits))


def passage(text: str, searches: Sequence[str]) -> str:
    """The passage of the first match in a plain text; empty if there is none, or every excerpt begins with it."""
    start, end = next(iter(spans(text, searches)), (0, 0))
    return "" if end <= _START_CHARACTERS else _core.search_passage(text, start, end)
