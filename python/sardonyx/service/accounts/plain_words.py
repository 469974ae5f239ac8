"""Filters that were probably meant as a search: plain words, and constants."""

from __future__ import annotations

import re

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.model import FILTER_LANGUAGES, Subscription

__all__ = ["is_always_true", "misunderstanding", "words_of"]

_LONGEST = 200
_COST = 100_000
_WORDS = re.compile(r"[\w\s\"'“”’&-]*\w[\w\s\"'“”’&-]*")


def _short_filter(subscription: Subscription) -> str:
    is_short = subscription.language in FILTER_LANGUAGES and len(subscription.query) <= _LONGEST
    return subscription.query.strip() if is_short else ""


def words_of(subscription: Subscription) -> str | None:
    """The query of a filter as a search, if it is nothing but words.

    >>> [words_of(Subscription("a", each)) for each in ("python  -snake", "'big cat'", "//python")]
    ['python -snake', '"big cat"', None]
    """
    query = _short_filter(subscription)
    return re.sub(r"^'(.*)'$", r'"\1"', " ".join(query.split())) if _WORDS.fullmatch(query) else None


def is_always_true(subscription: Subscription) -> bool:
    """Whether a filter is a true constant. A path such as `/*` asks for every document on purpose, and is none.

    >>> [is_always_true(Subscription("a", each)) for each in ("true()", "1", "'a' or 'b'", "0", "/*", "a or b")]
    [True, True, True, False, False, False]
    """
    query = _short_filter(subscription)
    if not _core.query_summary(query)["is_constant"]:
        return False
    try:
        return bool(_core.Document.parse("<a/>").evaluate(f"boolean({query})", None, False, _COST))
    except SardonyxError:
        return False


def misunderstanding(subscription: Subscription, has_matches: bool) -> str | None:
    """The warning for a filter that is always true, or is only words and has matched no document.

    None for a single string, number or `true()`, of which the core warns.
    """
    query, words = _short_filter(subscription), words_of(subscription)
    if _core.query_summary(query)["is_literal"]:
        return None
    if is_always_true(subscription):
        fault = f"`{query}` is true for every document"
    elif words is not None and not has_matches:
        fault = f"`{query}` does not search the text, because a word in XPath names the root element"
    else:
        return None
    example = "words" if words is None else words.replace("'", " ")
    return f"{fault}: to search, write `sx:search(/, '{example}')`"
