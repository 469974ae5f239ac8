"""Finds the stored searches that releases up to 0.7.0 have read differently."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from sardonyx import _core
from sardonyx.model import Subscription
from sardonyx.subscriptions import tabular

__all__ = ["changed_searches"]


def changed_searches(subscriptions: Iterable[Subscription]) -> Iterator[tuple[str, str]]:
    """The id of each subscription with such a search, and how its meaning has changed."""
    for subscription in subscriptions:
        searches = _core.searches(tabular.table_of([subscription])) if "sx:search" in subscription.query else ()
        for search, has_option in dict.fromkeys(searches):
            if change := _core.search_change(search, has_option):
                yield subscription.subscription_id, change
