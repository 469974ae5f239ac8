"""The functions of XPath 1.0, and the other functions that a filter calls."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from sardonyx.errors import SubscriptionError
from sardonyx.subscriptions.tokens import Token, tokens_of

__all__ = ["RESULTS", "Type", "beyond_xpath_1"]

Type = Literal["nodes", "string", "number", "boolean"]

_NAMES: dict[Type, str] = {
    "nodes": "id node text comment processing-instruction",
    "string": "local-name namespace-uri name string concat substring-before substring-after substring normalize-space "
    "translate",
    "number": "last position count string-length number sum floor ceiling round",
    "boolean": "starts-with contains boolean not true false lang",
}
RESULTS = {name: result for result, names in _NAMES.items() for name in names.split()}
"""The functions and node types of XPath 1.0, each with the type of its result."""


def beyond_xpath_1(query: str) -> list[str]:
    """The functions of a filter that XPath 1.0 lacks; none if the filter cannot be tokenised.

    >>> beyond_xpath_1("/a[not(sx:search(text(), 'exists(')) and (lower-case(b) = 'c')]")
    ['lower-case', 'sx:search']
    """
    try:
        return sorted(set(_calls(tokens_of(query))) - RESULTS.keys())
    except SubscriptionError:
        return []


def _calls(tokens: Sequence[Token]) -> Iterator[str]:
    for token in tokens:
        if token.kind == "call":
            yield token.text
        yield from _calls(token.inner)
