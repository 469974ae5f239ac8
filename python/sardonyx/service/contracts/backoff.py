"""How long the service waits before it tries something again."""

from __future__ import annotations

from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime

from sardonyx.model import in_utc
from sardonyx.system.backoff import Backoff

__all__ = ["Backoff", "retry_after"]


def retry_after(value: str | None, now: datetime) -> timedelta | None:
    """What the header `Retry-After` asks for: seconds or a date, at most a day. None for any other value.

    >>> retry_after("120", datetime(2026, 5, 1))
    datetime.timedelta(seconds=120)
    """
    if value is None:
        return None
    try:
        if value.strip().replace(".", "", 1).isdecimal():  # Discord gives fractions
            wait = timedelta(seconds=float(value))
        else:
            wait = in_utc(parsedate_to_datetime(value)) - now  # the asctime format names no zone
    except (ValueError, OverflowError, TypeError):
        return None
    return min(max(wait, timedelta()), timedelta(days=1))
