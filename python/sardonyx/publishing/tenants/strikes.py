"""`Strikes`: which subscriptions keep exceeding a quota, and are due for suspension."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Hashable
from datetime import datetime, timedelta

import sqlalchemy as sa

from sardonyx.store import suspension
from sardonyx.store.once import digest_of

__all__ = ["STRIKES", "Strikes"]

STRIKES = 3
"""Documents within `_PERIOD` on which a subscription may be the cause."""
_PERIOD = timedelta(hours=1)


class Strikes:
    """Counts in memory, which can stop a subscription within a batch; writers `share` their counts. Thread-safe."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._documents: dict[str, dict[Hashable, datetime]] = {}
        self._unshared: dict[str, str] = {}
        """The subscriptions with new strikes, each with the reason for which it would be suspended."""
        self._changing = threading.Lock()

    @property
    def has_unshared(self) -> bool:
        """Whether `share` has anything to do."""
        return bool(self._unshared)

    def add(self, subscription_ids: Collection[str], document: Hashable, quota: str, limit: int) -> dict[str, str]:
        """Count a document against subscriptions; returns those that are due, each with the reason.

        `document` must have the same `repr` in every process.
        """
        now, due = self._now(), {}
        reason = f"it exceeded quotas.{quota} ({limit:,}) on {STRIKES} documents within an hour"
        with self._changing:
            for name in subscription_ids:
                recent = {each: at for each, at in self._documents.get(name, {}).items() if now - at < _PERIOD}
                self._documents[name] = recent = {**recent, document: now}
                self._unshared[name] = reason
                if len(recent) >= STRIKES:
                    del self._documents[name]
                    due[name] = reason
        return due

    def share(self, connection: sa.Connection, version: int) -> None:
        """Add the new strikes to those of other writers, and suspend in the store what is then due.

        `version` is that of the subscriptions which were matched. SQLite has no other writers.
        """
        with self._changing:
            reasons, self._unshared = self._unshared, {}
            recent = {name: self._documents.get(name, {}) for name in reasons}
        strikes = {(name, digest_of(repr(each))): at for name, own in recent.items() for each, at in own.items()}
        if strikes and connection.dialect.name == "postgresql":
            counts = suspension.add_strikes(connection, strikes, version, (now := self._now()) - _PERIOD)
            due = {name: reasons[name] for name, count in counts.items() if count >= STRIKES}
            suspension.suspend(connection, due, now, version)

    def forgive(self, subscription_id: str) -> None:
        """Forget the strikes of a subscription that has changed."""
        with self._changing:
            self._documents.pop(subscription_id, None)

    def forgive_all(self, prefix: str) -> None:
        """Forget the strikes of all subscriptions with a prefix, any of which an import may have changed."""
        with self._changing:
            self._documents = {name: own for name, own in self._documents.items() if not name.startswith(prefix)}

    def expire(self) -> None:
        """Forget strikes that no longer count."""
        oldest = self._now() - _PERIOD
        with self._changing:
            self._documents = {name: own for name, own in self._documents.items() if max(own.values()) > oldest}
