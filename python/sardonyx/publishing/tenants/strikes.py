"""`Strikes`: which subscriptions keep exceeding a quota, and are due for suspension."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Hashable
from datetime import datetime, timedelta

__all__ = ["STRIKES", "Strikes"]

STRIKES = 3
"""Documents within `_PERIOD` on which a subscription may be the cause."""
_PERIOD = timedelta(hours=1)


class Strikes:
    """Counts in memory, so a restart forgives. Thread-safe."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._documents: dict[str, dict[Hashable, datetime]] = {}
        self._changing = threading.Lock()

    def add(self, subscription_ids: Collection[str], document: Hashable, quota: str, limit: int) -> dict[str, str]:
        """Count a document against subscriptions; returns those that are due, each with the reason."""
        now, due = self._now(), {}
        with self._changing:
            for name in subscription_ids:
                recent = {each: at for each, at in self._documents.get(name, {}).items() if now - at < _PERIOD}
                self._documents[name] = recent = {**recent, document: now}
                if len(recent) >= STRIKES:
                    del self._documents[name]
                    due[name] = f"it exceeded quotas.{quota} ({limit:,}) on {STRIKES} documents within an hour"
        return due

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
