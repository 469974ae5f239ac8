"""Retention by `ServiceSettings`, as `sardonyx.service.upkeep` had it."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from sardonyx.store import Store
from sardonyx.store.service.maintenance import retention


def delete_old(store: Store, settings: Any, now: datetime, gaps: dict[str, int]) -> None:
    """Delete what is older than its stream's `keep_days`."""
    retention.delete_old(store, {name: each.keep_days for name, each in settings.streams.items()}, now, gaps)
