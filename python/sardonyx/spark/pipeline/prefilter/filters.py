"""A store's subscriptions as necessary filters: the service has no use for a document that satisfies none of them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.model import Subscription
from sardonyx.profiles import Profile
from sardonyx.routing.interests import EVERYTHING, conditions, filters_of
from sardonyx.settings import BrokerSettings
from sardonyx.spark.pipeline.prefilter.task import ENVELOPE, WANTED
from sardonyx.spark.subscriptions.source import Built, Source
from sardonyx.store.following import StoreReader
from sardonyx.store.interests import read_active
from sardonyx.subscriptions.lookups import weakened
from sardonyx.subscriptions.tabular import Defaults

__all__ = ["NecessaryFilters"]

_OF_SUBSCRIPTION = f"{WANTED}subscription "


class NecessaryFilters(Source):
    """An index for `Index.route_batch`, with the targets `WANTED` and `ENVELOPE`. Only changes are read."""

    is_store = True

    def __init__(self, url: str, profiles: Sequence[Profile]) -> None:
        """`profiles` are those that the service may read the documents with."""
        self._reader, self._profiles = StoreReader(url), profiles
        self.name = self._reader.name
        self._identity: str | None = None
        self._version = 0
        self._broker: Broker | None = None
        self._of_profiles: set[str] = set()

    def poll(self) -> object:
        """The store's identity and version."""
        with self._reader.opened() as store:
            identity, version = store.identity, store.version
        if identity != self._identity or version < self._version:
            self._broker = None  # the store was replaced, or restored from a backup
        self._identity = identity
        return identity, version

    def build(self, settings: BrokerSettings, defaults: Defaults | None) -> Built:  # noqa: ARG002  applied when stored
        """Apply what changed since the last call."""
        if self._broker is None:
            self._broker, self._version = Broker(settings), 0
        broker = self._broker
        with self._reader.opened() as store, store.reading() as connection:
            with read_active(connection, self._version) as changes:
                broker.unregister(_OF_SUBSCRIPTION + name for name in changes.removed)
                for table in changes.registered:
                    ids = pc.binary_join_element_wise(_OF_SUBSCRIPTION, table["subscription_id"], "")
                    _register(broker, conditions(weakened(table).set_column(0, "subscription_id", ids)))
            others = {each.subscription_id: each for each in _of_profiles(self._profiles, changes.area_streams)}
        broker.unregister(self._of_profiles - others.keys())
        _widen(broker, (letter.subscription_id for letter in broker.register_many(others.values()).refused))
        self._version, self._of_profiles = changes.version, set(others)
        return Built((self._identity, self._version), broker)


def _register(broker: Broker, queries: pa.Table) -> None:
    plain, *sharper = filters_of(queries)
    _widen(broker, (letter.subscription_id for letter in broker.register_many(plain).refused))
    for table in sharper:
        broker.register_many(table)


def _widen(broker: Broker, refused: Iterable[str | None]) -> None:
    """What is refused here, because the limits are lower than the service's, stands for every document."""
    broker.register_many([(name, EVERYTHING) for name in refused if name is not None])


def _of_profiles(profiles: Sequence[Profile], area_streams: Sequence[str | None]) -> Iterator[Subscription]:
    """Filters for envelopes, and for the documents that the service needs although no subscription matches them."""
    for profile in profiles:
        places, prefixes = profile.document, profile.prefixes()
        for envelope in profile.envelopes:
            yield Subscription(ENVELOPE + envelope.root, f"/*[local-name() = '{envelope.root}']")
        # An update or cancellation goes to the recipients of its alert.
        needed: list[tuple[str, str | None]] = [(query, None) for query in places.references]
        if places.references and (places.area or places.geocode):
            # One without an area has that of its alert, and counts as everywhere if the service lacks the alert.
            needed += [(query, stream) for query in places.root or places.id for stream in area_streams]
        for number, (query, stream) in enumerate(needed):
            yield Subscription(f"{WANTED}{profile.folder} {number}", query, namespaces=prefixes, stream=stream)
