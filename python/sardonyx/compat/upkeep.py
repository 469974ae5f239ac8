"""Retention by `ServiceSettings`, as `sardonyx.service.upkeep` had it."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from sardonyx.store import Store, feeds
from sardonyx.store.service.maintenance import retention


def delete_old(store: Store, settings: Any, now: datetime, gaps: dict[str, int]) -> None:
    """Delete what is older than its stream's `keep_days`."""
    retention.delete_old(store, settings.with_stored(feeds.streams(store)).keep_days, now, gaps)
