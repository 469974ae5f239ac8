"""Filters for evaluators that know nothing of a subscription's namespaces, such as PostgreSQL's `xpath()`."""

from __future__ import annotations

from sardonyx import _core
from sardonyx.model import Namespaces
from sardonyx.store.db.database import MAY_ROUND

__all__ = ["standalone"]


def standalone(query: str, namespaces: Namespaces | None = None, ignore_namespaces: bool = False) -> str | None:
    """A filter without prefixes, as a boolean expression of XPath 1.0; None if there is none that libxml2 can evaluate.

    The expression ends with `MAY_ROUND` if libxml2's rounding or formatting of numbers may change its answer.

    >>> standalone("/a:x[@id = 'a:x']", {"a": "urn:1"})
    'boolean(/self::node()[boolean(/*[local-name()="x" and namespace-uri()="urn:1"][@id = "a:x"])])'
    >>> standalone("count(/div) div 2 > 1", {"": "urn:1"})
    'boolean(/self::node()[boolean(count(/*[local-name()="div" and namespace-uri()="urn:1"]) div 2 > 1)])'
    >>> standalone("/a[lower-case(b) = 'c']") is None
    True
    """
    if (found := _core.for_libxml2(query, namespaces, ignore_namespaces)) is None:
        return None
    text, may_round = found
    return text + MAY_ROUND if may_round else text
