"""The passage of a text in which a subscription's `sx:search` finds its words."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, cast

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.model import Language, Namespaces, Subscription
from sardonyx.profiles import Profile
from sardonyx.service.delivery.text import plain
from sardonyx.subscriptions import lookups, tabular

__all__ = ["MOST_SEARCHES", "passage", "passage_in_fields", "searches_in", "spans"]

MOST_SEARCHES = 10
"""Searches whose words are highlighted in one text."""
_START_CHARACTERS = 150
"""A match within these needs no passage: every excerpt begins with them."""
_AROUND_CHARACTERS = 90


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
    return tuple(dict.fromkeys(_core.searches(table)))[:MOST_SEARCHES]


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


def passage_in_fields(profile: Profile, payload: bytes, searches: Sequence[str]) -> str:
    """The passage in the first of a profile's searched fields that has a match; empty if there is none."""
    if (search := profile.search) is None:
        return ""
    fields = " | ".join(f"({search.within})/{path}" for path in _core.query_summary(search.text)["alternatives"])
    try:
        nodes: Any = _core.Document.parse(payload, {"json_documents": True}).evaluate(fields, profile.prefixes())
    except SardonyxError:  # the message does without
        return ""
    texts = (plain(_core.visible_text(node["value"])) for node in nodes)
    return next(filter(None, (passage(text, searches, is_shown=False) for text in texts)), "")


def passage(text: str, searches: Sequence[str], *, is_shown: bool = True) -> str:
    """One line around the first match in a plain text; empty if there is none, or a shown text begins with it."""
    start, end = next(iter(spans(text, searches)), (0, 0))
    if end <= (_START_CHARACTERS if is_shown else 0):
        return ""
    before = text[max(start - _AROUND_CHARACTERS, 0) : start]
    after = text[end : end + _AROUND_CHARACTERS]
    is_cut = end + len(after) < len(text)
    if len(before) < start:
        before = "… " + re.sub(r"\A\S*\s", "", before)  # no half words
    after = re.sub(r"\s\S*\Z", "", after) if is_cut else after
    return " ".join(f"{before}{text[start:end][:200]}{after}{' …' if is_cut else ''}".split())
