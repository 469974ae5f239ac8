"""Necessary filters: a subscription has no use for a document that does not satisfy its necessary filter."""

from __future__ import annotations

from collections.abc import Iterable

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.routing.interests import EVERYTHING, conditions, filters_of
from sardonyx.subscriptions.lookups import weakened

__all__ = ["register_necessary", "widen"]


def register_necessary(broker: Broker, subscriptions: pa.Table, prefix: str) -> None:
    """Register for each subscription, under its id with a prefix, a filter that every document it needs satisfies."""
    if not subscriptions.num_rows:
        return
    ids = pc.binary_join_element_wise(prefix, subscriptions["subscription_id"], "")
    plain, *sharper = filters_of(conditions(weakened(subscriptions).set_column(0, "subscription_id", ids)))
    widen(broker, (letter.subscription_id for letter in broker.register_many(plain).refused))
    for table in sharper:
        broker.register_many(table)


def widen(broker: Broker, refused: Iterable[str | None]) -> None:
    """Let the filters that a broker has refused, since they exceed its limits, stand for every document."""
    broker.register_many([(name, EVERYTHING) for name in refused if name is not None])
