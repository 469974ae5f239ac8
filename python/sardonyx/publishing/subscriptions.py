"""`LiveSubscriptions`: what documents are matched with at this moment, and who of those that match is told."""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import UnknownSubscriptionError
from sardonyx.model import Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.selection import Areas
from sardonyx.publishing.once import Rules
from sardonyx.publishing.references import Streams
from sardonyx.publishing.settings import PublishingSettings, StreamRules
from sardonyx.store import SavedIndex, Store, feeds, suspension
from sardonyx.store.db.database import (
    ROUNDING,
    installation_lags,
    is_matching_installed,
    rounding_in_database,
    undecidable_in_database,
)
from sardonyx.store.reference_data.following import StoredLookups
from sardonyx.store.scope import Scope

__all__ = ["LiveSubscriptions"]

_log = logging.getLogger("sardonyx")

_REPEATED = "in-database matching ignores once_per, so documents that are inserted by SQL are never suppressed"
_UPDATE_SECONDS = 2.0
"""How long a request waits for a lock to update in-database matching."""


class LiveSubscriptions:
    """The subscriptions of a store in memory, with their areas and `once_per`; kept current by `refresh`."""

    def __init__(self, store: Store, settings: PublishingSettings, folder: Path) -> None:
        """`folder` has the saved index."""
        self.has_suspensions = True
        """Whether a suspension may be unreported; any thread may set it."""
        self.areas, self.once = Areas(), Rules()
        self.index = SavedIndex(
            store, folder, settings.broker, on_areas=self._update_areas, skips_lookups=True,
            on_refresh=self.once.refresh, kind=QuietBroker,
        )  # fmt: skip
        store.declare(settings.lookups)
        store.lookups.check()
        self.with_lookups = StoredLookups(store, store.lookups, settings.broker)
        """The filters that use look-ups; `broker` has all others."""
        self.with_lookups.refresh()
        self.broker.notification_ids = store.notification_ids
        self.store = store
        self._updating = threading.Lock()
        self._saved = self._followed = self.index.version
        self._profiles = {
            name: Profile.load(it.profile) for name, it in settings.streams.items() if it.profile is not None
        }
        self.streams = Streams.load(settings, self.profile)
        self.streams_for_feeds: set[str] = set()
        self.keep_days = settings.keep_days
        """The retention of each stream, also of those that were made for feeds. It only grows."""
        self.load_streams()

    def load_streams(self) -> None:
        """Take note of the streams to which feeds were added. One that the settings lack has its stored ones."""
        streams = self.streams
        self.streams_for_feeds = feeds.streams_for_feeds(self.store)
        for added in feeds.streams(self.store):
            name, profile, keep_days = added.stream, added.profile, added.keep_days
            if profile is not None and name not in streams.settings.streams:
                self._profiles[name] = own = Profile.load(profile)
                streams.followed.update([name] if own.document.references else [])
            is_in_settings = name in streams.settings.streams or name in (
                streams.settings.broker.joins.timestamps or ()
            )
            if added.clock == "arrival" and not is_in_settings:
                streams.by_arrival.add(name)
            streams.added[name] = StreamRules(
                profile=profile, keep_days=keep_days, clock="arrival" if name in streams.by_arrival else "document"
            )
            if keep_days is not None:
                self.keep_days.setdefault(name, keep_days)

    @property
    def count(self) -> int:
        """How many are matched at once."""
        return len(self.broker) + len(self.with_lookups)

    @property
    def broker(self) -> Broker:
        """The broker that matches."""
        return self.index.broker

    def profile(self, stream: str | None) -> Profile | None:
        """The format of a stream, if it has one."""
        return self._profiles.get(stream or "")

    def find(self, subscription_id: str) -> Subscription | None:
        """A subscription; None for one with a delay, which is not in memory. Look-ups in it are translated."""
        for broker in (self.broker, self.with_lookups.broker):
            with suppress(UnknownSubscriptionError):
                return broker[subscription_id]
        return None

    def refresh(self) -> None:
        """Apply what changed in the store."""
        self.with_lookups.refresh(self.index.refresh)

    def catch_up(self) -> None:
        """As `refresh`, with one query if nothing has changed."""
        if (version := self.store.version) != self.index.version or self.with_lookups.is_behind(version):
            self.refresh()

    def suspend(self, reasons: Mapping[str, str], now: datetime, up_to_version: int | None) -> None:
        """Suspend subscriptions, by stored id, unless they changed after a version. Their tenants get a notice.

        It takes effect at the next `refresh`.
        """
        with self.store.writing() as connection:
            suspension.suspend(connection, reasons, now, up_to_version)
        self.has_suspensions = True

    def follow(self) -> None:
        """Apply what other processes changed, also to in-database matching."""
        self.catch_up()
        if self._followed != (version := self.index.version):
            self._followed, self.has_suspensions = version, True  # a pipeline may have suspended some
        if installation_lags(self.store):
            with self._updating:
                self._update_database()

    def update_database(self) -> tuple[str, ...]:
        """Apply a change to in-database matching before it is acknowledged; returns a warning if that has to wait.

        The change is stored already, so a failure is not raised: `follow` retries, and its errors are logged.
        """
        try:
            if not installation_lags(self.store):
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

    def unindexed(self, ids: pa.ChunkedArray, scope: Scope) -> list[tuple[str, str]]:
        """For each form that is tried one by one in many subscriptions of a scope: the first of these ids, and why."""
        found = self.broker.index.unindexed(pc.binary_join_element_wise(scope.prefix, ids, ""), scope.prefix)
        return [(ids[row].as_py(), reason) for row, _, reason in found]

    def undecidable(self, subscription_id: str | None, scope: Scope) -> tuple[str, ...]:
        """Warnings if in-database matching cannot decide this subscription, or any of a scope, or may do so wrongly."""
        letters = undecidable_in_database(self.store, subscription_id)
        undecided = [(str(each.subscription_id), each.message) for each in letters]
        rounding = [(name, ROUNDING) for name in rounding_in_database(self.store, subscription_id)]
        once = [
            name
            for name in (list(self.once.by_id) if subscription_id is None else [subscription_id])
            if name in self.once.by_id
        ]
        repeated = [(name, _REPEATED) for name in once] if once and is_matching_installed(self.store) else []
        warnings = []
        for found in (undecided, rounding, repeated):
            own = [(scope.shown(name), reason) for name, reason in found if scope.has(name)]
            more = f" (and {len(own) - 1:,} more in the store)" if len(own) > 1 else ""
            warnings += [f"subscription {name!r}{more}: {reason}" for name, reason in own[:1]]
        return tuple(warnings)

    def _update_database(self, patience: float = 3600) -> None:
        from sardonyx.relational import update  # slow to import, and rarely needed

        update(self.store, patience=patience)

    def save(self) -> None:
        """Write the index for the next start, if it changed."""
        if self.index.version != self._saved:
            self.index.save()
            self._saved = self.index.version

    def _update_areas(self, areas: Mapping[str, str | None]) -> None:
        self.areas.update({name: area for name, area in areas.items() if area is not None or name in self.areas.shapes})
