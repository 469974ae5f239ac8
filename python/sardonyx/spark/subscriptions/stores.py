"""Subscriptions in a Sardonyx store, of which only the changes are read."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sardonyx.broker import QuietBroker
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings
from sardonyx.spark.subscriptions.areas import SubscriptionAreas
from sardonyx.spark.subscriptions.source import Built, Source
from sardonyx.store import SavedIndex, Store
from sardonyx.store.following import StoreReader
from sardonyx.store.restricted import read_restricted
from sardonyx.subscriptions.restrictions import unapplied
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.storage.copies import TemporaryPath

__all__ = ["FollowedStore", "StoreSource"]


class FollowedStore(Source):
    """Its version is the store's identity and version."""

    is_store = True

    def __init__(self, given: Store | str) -> None:
        self._reader = StoreReader(given)
        self.name = self._reader.name
        self._identity: str | None = None
        self._index: Any = None
        """The index that `build` keeps up to date, with the `version` of the store that it has reached."""

    def poll(self) -> object:
        with self._reader.opened() as store:
            identity, version = store.identity, store.version
        if self._index is not None and (identity != self._identity or version < self._index.version):
            self._index = None  # the store was replaced, or restored from a backup
        self._identity = identity
        return identity, version


class StoreSource(FollowedStore):
    """The subscriptions themselves, with their areas."""

    _index: SavedIndex | None
    _areas: dict[str, str]
    _packed_areas: SubscriptionAreas | None

    def build(self, settings: BrokerSettings, defaults: Defaults | None) -> Built:  # noqa: ARG002  applied when stored
        with self._reader.opened() as store:
            if self._index is None:
                self._areas, self._packed_areas = {}, None
                self._index = SavedIndex(
                    store, TemporaryPath.named("unsaved"), settings, on_areas=self._note_areas, kind=QuietBroker
                )
            else:
                self._index.refresh()
            with store.reading() as connection:
                with_once_per = read_restricted(connection, ["once_per"])
        index = self._index
        # Clearing the field is a change of the subscription, which brings it back into the index.
        index.broker.unregister([name for name in with_once_per if name in index.broker])
        latest = {letter.subscription_id: letter for letter in index.refused}
        index.refused = [letter for name, letter in latest.items() if name not in index.broker]
        letters = (DeadLetter("invalid_field", unapplied("once_per"), subscription_id=name) for name in with_once_per)
        refused = (*index.refused, *sorted(letters, key=str))
        warnings = []
        if self._areas:
            warnings.append("has subscriptions with an area, which get no update that has moved out of that area")
        if left_out := self._reader.count_matched_apart():
            warnings.append(f"has delayed subscriptions or joins of tenants ({left_out:,}), which Spark leaves out")
        told = tuple(
            f"{self.name} {warning}; the service matches them with runs_on: spark, or behind a prefilter"
            for warning in warnings
        )
        return Built((self._identity, index.version), index.broker, refused, told, areas=self._packed_areas)

    def _note_areas(self, areas: Mapping[str, str | None]) -> None:
        if any(self._areas.get(name) != area for name, area in areas.items()):
            self._areas = {name: area for name, area in {**self._areas, **areas}.items() if area is not None}
            self._packed_areas = SubscriptionAreas.of(self._areas)
