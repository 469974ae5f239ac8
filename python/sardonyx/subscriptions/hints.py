"""Adds the likely cause to the error of a query."""

from __future__ import annotations

from sardonyx._core import query_summary
from sardonyx.errors import SardonyxError
from sardonyx.subscriptions import typography

__all__ = ["add_hints"]


def add_hints(error: SardonyxError, query: str | None, language: str | None) -> SardonyxError:
    """Extend the message if the query is a join in another language, or has a look-alike character."""
    is_unreadable = language != "xscl" and error.kind in ("query_syntax", "not_xpath_1")
    if is_unreadable and query_summary(query or "", "xscl")["has_join_operator"]:
        error.message += "; the query looks like a join, which needs the language `xscl`"
        error.args = (error.message,)
    return typography.add_hint(error, query)
