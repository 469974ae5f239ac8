"""`LiveSubscriptions`: what documents are matched with at this moment, and who of those that match is told."""

from __future__ import annotations

import logging
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache

import sqlalchemy as sa

from sardonyx.broker import Broker
from sardonyx.errors import UnknownSubscriptionError
from sardonyx.model import DeadLetter, Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.service.areas.selection import Areas, select
from sardonyx.service.settings import ServiceSettings
from sardonyx.store import SavedIndex, Store, tables
from sardonyx.store.catalog import Catalog
from sardonyx.store.components import INSTALLATION
from sardonyx.store.store import version_of

__all__ = ["LiveSubscriptions"]

_log = logging.getLogger("sardonyx")
_subscription, _gone = tables.subscription.c, tables.unregistered.c

_UPDATE_SECONDS = 2.0
"""How long a request waits for a lock to update in-database matching."""
_IS_CURRENT = "SELECT s.version = m.version FROM store AS s, matching_state AS m"
_HAS_DELAYS = tuple(
    sa.select(sa.exists().where(table.c.delay_seconds.is_not(None)))
    for table in (tables.subscription, tables.former_subscription)
)


class LiveSubscriptions:
    """The subscriptions of a store in memory, with their areas; kept current by `refresh`."""

    def __init__(self, store: Store, settings: ServiceSettings) -> None:
        self.index = SavedIndex(store, settings.data / "index", settings.broker)
        self.areas = Areas()
        self.has_delays = True
        """Whether documents have to wait for subscriptions that accept a delay."""
        self.refused: dict[str, DeadLetter] = {}
        """Subscriptions of the store that cannot be matched beside the others, such as joins in a circle."""
        self._store = store
        self._settings = settings
        self._changing = threading.Lock()
        self._updating = threading.Lock()
        self._saved = self.index.version
        self._version = 0
        self._profile = cache(Profile.load)
        for stream in settings.streams.values():
            if stream.profile is not None:
                # A wrong name is told at the start.
                self._profile(stream.profile)
        self._refresh_areas()

    @property
    def broker(self) -> Broker:
        """The broker that matches."""
        return self.index.broker

    def profile(self, stream: str | None) -> Profile | None:
        """The format of a stream, if it has one."""
        name = self._settings.stream(stream).profile
        return None if name is None else self._profile(name)

    def complete(self, subscription: Subscription) -> Subscription:
        """A subscription with the prefixes of its stream's profile, if it brings none."""
        profile = self.profile(subscription.stream)
        if profile is None or subscription.namespaces is not None:
            return subscription
        return replace(subscription, namespaces=profile.namespaces)

    def select(self, document: Document, subscription_ids: Sequence[str]) -> Sequence[str]:
        """Those of the subscriptions that match a document that want to know: it may be about another area."""
        if not self.areas.shapes:
            return subscription_ids
        return select(document, self.profile(document.stream), subscription_ids, self.areas, self._find)

    def _find(self, subscription_id: str) -> Subscription | None:
        """A subscription; None for one with a delay, which is not in memory."""
        with suppress(UnknownSubscriptionError):
            return self.broker[subscription_id]
        return None

    def refresh(self) -> None:
        """Apply what changed in the store."""
        with self._changing:
            # Areas first: a new subscription must not be told of what lies elsewhere.
            self._refresh_areas()
            self.index.refresh()
            for letter in self.index.refused:
                _log.warning("a subscription is not matched: %s", letter)
                self.refused[str(letter.subscription_id)] = letter
            self.index.refused.clear()

    def follow(self) -> None:
        """Apply what other processes changed."""
        if self._store.version != self.index.version:
            self.refresh()
        if self._database_lags():
            with self._updating:
                self._update_database()

    def update_database(self) -> tuple[str, ...]:
        """Apply a change to in-database matching before it is acknowledged; returns a warning if that has to wait.

        The change is stored already, so a failure is not raised: `follow` retries, and its errors are logged.
        """
        try:
            if not self._database_lags():
                return ()
            if not self._updating.acquire(timeout=_UPDATE_SECONDS):
                raise TimeoutError("another update is running")
            try:
                self._update_database(patience=_UPDATE_SECONDS)
            finally:
                self._updating.release()
        except Exception as error:  # noqa: BLE001
            _log.warning("in-database matching is not up to date yet: %s", error)
            return ("documents inserted by SQL are not matched with this change yet; the service keeps trying",)
        return ()

    def _database_lags(self) -> bool:
        """Whether the database matches what others insert, and does so with earlier subscriptions."""
        if self._store.engine.dialect.name != "postgresql":
            return False
        with self._store.reading() as connection:
            matches = Catalog.of(connection, self._store.namespace).has(INSTALLATION)
            return matches and not connection.exec_driver_sql(_IS_CURRENT).scalar()

    def _update_database(self, patience: float = 3600) -> None:
        from sardonyx.relational import update  # slow to import, and rarely needed

        update(self._store, patience=patience)

    def save(self) -> None:
        """Write the index for the next start, if it changed."""
        if self.index.version != self._saved:
            self.index.save()
            self._saved = self.index.version

    def _refresh_areas(self) -> None:
        """Areas and delays; the index has the rest."""
        known = self.areas.shapes
        areas_of = sa.select(_subscription.subscription_id, _subscription.area)
        removed = sa.select(_gone.subscription_id).where(_gone.version > self._version)
        with self._store.reading() as connection:
            self.has_delays = any(connection.scalar(has_some) for has_some in _HAS_DELAYS)
            version = version_of(connection)
            if known:
                areas = dict.fromkeys(set(connection.scalars(removed)) & known.keys())
                rows = connection.execute(areas_of.where(_subscription.version > self._version))
            else:
                areas = {}
                # All are new; asked for their version too, SQLite would read all subscriptions.
                rows = connection.execute(areas_of.where(_subscription.area.is_not(None)))
            areas.update((name, area) for name, area in rows if area is not None or name in known)
        if areas:
            self.areas.update(areas)
        self._version = version
