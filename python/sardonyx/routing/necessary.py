"""Which documents the subscriptions of a store need, expressed as filters.

A subscription has no use for a document that fails its *necessary filter*. Spark's prefilter and Spark's writers match
these filters themselves (`IndexedFilters`), and the service registers them at its site (`service.site.filters`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import QuietBroker
from sardonyx.model import Subscription
from sardonyx.routing.interests import EVERYTHING, conditions, filters_of
from sardonyx.settings import BrokerSettings
from sardonyx.store.db.database import Database
from sardonyx.store.interests import read_active
from sardonyx.subscriptions.key_paths import KeyPath
from sardonyx.subscriptions.lookups import weakened
from sardonyx.subscriptions.tabular import table_of

__all__ = ["IndexedFilters", "NecessaryFilters"]

ProfileFilters = Callable[[Collection[str | None]], Iterable[Subscription]]
"""Given `ActiveChanges.alert_streams`, makes filters for documents that matter without a match, like cancellations."""


class NecessaryFilters(ABC):
    """Keeps a necessary filter for each active subscription of a store; a subclass says where. Not thread-safe."""

    def __init__(self, *, skips_plain_filters: bool = False) -> None:
        """`skips_plain_filters` is as in `read_active`."""
        self._skips_plain_filters = skips_plain_filters
        self._for_ledgers: dict[str, Collection[str | None]] = {}
        """By the id of each rule for missing payments, the streams that its filters take whole."""
        self.version = 0
        """The store's version at the last `update`."""
        self.key_paths: Mapping[str | None, Collection[KeyPath]] = {}
        """As in `ActiveChanges`, at the last `update`."""

    def update(self, store: Database, profile_filters: ProfileFilters | None = None) -> None:
        """Apply the store's changes since `version`. After an error, the next call applies them again."""
        with (
            store.reading() as connection,
            read_active(connection, self.version, skips_plain_filters=self._skips_plain_filters) as changes,
        ):
            self._remove(changes.removed)
            self._forget_ledgers(changes.removed)
            for subscriptions in changes.registered:
                self._add(weakened(subscriptions))
                self._forget_ledgers(subscriptions["subscription_id"].to_pylist() if self._for_ledgers else ())
            for name, streams in changes.ledger_streams.items():
                if streams != self._for_ledgers.get(name):
                    self._forget_ledgers([name])
                    self._add(table_of(_whole_streams(name, streams)))
                    self._for_ledgers[name] = streams
        if profile_filters is not None:
            self._set_profile_filters(list(profile_filters(changes.alert_streams)))
        self.version, self.key_paths = changes.version, changes.key_paths

    def _forget_ledgers(self, subscription_ids: Iterable[str]) -> None:
        for name in self._for_ledgers.keys() & subscription_ids:
            self._remove([wide.subscription_id for wide in _whole_streams(name, self._for_ledgers.pop(name))])

    @abstractmethod
    def _remove(self, subscription_ids: Sequence[str]) -> None:
        """Drop the filters of these subscriptions, ignoring unknown ids."""

    @abstractmethod
    def _add(self, subscriptions: pa.Table) -> None:
        """Add or replace the `conditions` of these subscriptions, which have no look-ups."""

    @abstractmethod
    def _set_profile_filters(self, filters: Sequence[Subscription]) -> None:
        """Replace all filters of the previous call."""


def _whole_streams(rule_id: str, streams: Collection[str | None]) -> list[Subscription]:
    return [Subscription(f"{rule_id}\n{stream}", EVERYTHING, stream=stream) for stream in streams]


class IndexedFilters(NecessaryFilters):
    """Necessary filters in a broker, for `Index.route_batch`.

    A filter's id is its subscription's id behind `prefix`, or for a join behind `join_prefix` if that is given.
    """

    def __init__(
        self, settings: BrokerSettings, prefix: str, join_prefix: str = "", *, skips_plain_filters: bool = False
    ) -> None:
        super().__init__(skips_plain_filters=skips_plain_filters)
        self.broker = QuietBroker(settings)
        self.join_ids: set[str] = set()
        self._prefix, self._join_prefix = prefix, join_prefix or prefix
        self._profile_filter_ids: set[str] = set()

    def _remove(self, subscription_ids: Sequence[str]) -> None:
        if len(self.broker):
            prefixes = {self._prefix, self._join_prefix}
            self.broker.unregister(prefix + name for name in subscription_ids for prefix in prefixes)
            self.join_ids.difference_update(subscription_ids)

    def _add(self, subscriptions: pa.Table) -> None:
        names, is_join = subscriptions["subscription_id"], pc.equal(subscriptions["language"], "xscl")
        ids = pc.binary_join_element_wise(pc.if_else(is_join, self._join_prefix, self._prefix), names, "")
        plain, *sharper = filters_of(conditions(subscriptions.set_column(0, "subscription_id", ids)))
        self._register_or_widen(plain)
        for table in sharper:
            self.broker.register_many(table)
        self.join_ids.update(names.filter(is_join).to_pylist())

    def _set_profile_filters(self, filters: Sequence[Subscription]) -> None:
        by_id = {subscription.subscription_id: subscription for subscription in filters}
        self.broker.unregister(self._profile_filter_ids - by_id.keys())
        self._register_or_widen(by_id.values())
        self._profile_filter_ids = set(by_id)

    def _register_or_widen(self, filters: pa.Table | Iterable[Subscription]) -> None:
        """Register filters. A filter that exceeds the broker's limits is replaced by one that takes every document."""
        refused = (letter.subscription_id for letter in self.broker.register_many(filters).refused)
        self.broker.register_many([(name, EVERYTHING) for name in refused if name is not None])
