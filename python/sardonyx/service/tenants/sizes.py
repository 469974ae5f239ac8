"""What subscriptions count against `quotas.subscription_bytes`: an estimate of their memory once they are compiled.

The estimate needs no compiler, so that a query is refused before it takes that memory. Regular expressions count as
text: the engine compiles them when it uses them, into one cache of 16 MiB.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from sardonyx.errors import QuotaError
from sardonyx.publishing.quotas import Quotas, exceeded
from sardonyx.store.sizes import size_of
from sardonyx.store.tenants import WEIGHTS

__all__ = ["is_too_large", "subscription_bytes", "too_large", "too_long_to_explain", "too_much"]

_SHARES = 8
"""One subscription or draft may take this fraction of the quota: compiling takes several times its size for a while."""
_EXPLAINED_SHARES, _ALWAYS_EXPLAINED = 2048, 32 * 1024
_FREE_URI_BYTES = 48
"""The weight of a query covers this much of a namespace URI for each of its names."""
_URI_WEIGHT = 4
_NAME = re.compile(r"""[^\s/|()\[\]{}<>=!,@'"]+""")


def subscription_bytes(row: Mapping[str, Any]) -> int:
    """The size of a subscription, given as the columns of its row; `namespaces` and `area` are JSON.

    >>> subscription_bytes({"subscription_id": "big", "query": "/order[@total > 100]"})
    664
    """
    size = sum(weight * size_of(row.get(name)) for name, weight in WEIGHTS.items())
    query = row["query"] or ""
    # The index keeps each name with its namespace URI.
    if (longest := max(_bound_uri_bytes(row.get("namespaces")), _declared_uri_bytes(query))) > _FREE_URI_BYTES:
        size += _URI_WEIGHT * (longest - _FREE_URI_BYTES) * len(set(_NAME.findall(query)))
    return size


def _bound_uri_bytes(namespaces: str | None) -> int:
    """The most bytes of URIs that one prefix stands for."""
    with suppress(ValueError, TypeError, AttributeError, RecursionError):  # registration reports what is invalid
        return max((size_of("".join(uris)) for uris in json.loads(namespaces or "{}").values()), default=0)
    return 0


def _declared_uri_bytes(query: str) -> int:
    """The longest URI that a query may declare itself: the longest text between two equal quotes."""
    if "xmlns" not in query and "namespace" not in query:
        return 0
    texts = (text for quote in "'\"" for text in query.replace(2 * quote, "  ").split(quote)[1:-1])
    return max(map(size_of, texts), default=0)


def is_too_large(size: int, quotas: Quotas) -> bool:
    """Whether a single subscription or draft may not have this size."""
    return size > quotas.subscription_bytes // _SHARES


def too_large(size: int, quotas: Quotas) -> QuotaError:
    """The error for a single subscription or draft."""
    what = f"the subscription counts {size:,} bytes, and one may take 1/{_SHARES} of the quota; shorten or split it"
    return exceeded("subscription_bytes", quotas.subscription_bytes, what)


def too_long_to_explain(query: str, quotas: Quotas) -> QuotaError | None:
    """The error for a query whose explanation may be too large: each part repeats its text, and shows nodes."""
    most = max(quotas.subscription_bytes // _EXPLAINED_SHARES, _ALWAYS_EXPLAINED)
    if size_of(query) <= most:
        return None
    what = f"a query of more than {most:,} bytes is not explained; explain a part of it"
    return exceeded("subscription_bytes", quotas.subscription_bytes, what)


def too_much(size: int, quotas: Quotas) -> QuotaError:
    """The error for subscriptions and endpoints that would have this size together."""
    what = f"your subscriptions and endpoints would count {size:,} bytes; shorten or remove some"
    return exceeded("subscription_bytes", quotas.subscription_bytes, what)
