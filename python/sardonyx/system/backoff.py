"""How long to wait before something is tried again."""

from __future__ import annotations

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime

__all__ = ["Backoff", "http_date", "retry_after"]

_MOST_DOUBLINGS = 20


@dataclass(frozen=True, slots=True)
class Backoff:
    """A rule for the delay after consecutive failures. Immutable: the caller counts the failures.

    >>> [Backoff(1, longest=5).seconds(failures) for failures in (1, 2, 3, 4)]
    [1.0, 2.0, 4.0, 5.0]
    >>> [Backoff(1, longest=10, is_linear=True).seconds(failures) for failures in (1, 2, 3, 99)]
    [1.0, 2.0, 3.0, 10.0]
    >>> Backoff(5).seconds(99)
    5.0
    """

    first: float
    """Seconds after the first failure."""
    longest: float | None = None
    """The delay doubles with each further failure, up to so many seconds. None: the delay does not grow."""
    is_linear: bool = False
    """Whether the delay grows by `first` instead of doubling."""
    jitter: tuple[float, float] = (1, 1)
    """The range of a random factor, so that all who failed together do not come back together."""

    def seconds(self, failures: int = 1, asked: timedelta | None = None) -> float:
        """The delay after so many failures in a row. A wait that the other side has `asked` for replaces the rule."""
        growth = failures if self.is_linear else 1 << min(max(failures - 1, 0), _MOST_DOUBLINGS)
        delay = min(self.first * growth, self.first if self.longest is None else self.longest)
        return float(asked.total_seconds() if asked else delay) * random.uniform(*self.jitter)  # noqa: S311  no secret


def http_date(value: str) -> datetime | None:
    """The date in a header; None for any other value."""
    try:
        moment = parsedate_to_datetime(value)
    except ValueError, OverflowError, TypeError:
        return None
    return moment.replace(tzinfo=moment.tzinfo or UTC)  # the asctime format names no zone


def retry_after(value: str | None, now: datetime) -> timedelta | None:
    """What the header `Retry-After` asks for: seconds or a date, at most a day. None for any other value.

    >>> retry_after("120", datetime(2026, 5, 1))
    datetime.timedelta(seconds=120)
    >>> retry_after("Fri May  1 00:01:00 2026", datetime(2026, 5, 1, tzinfo=UTC))
    datetime.timedelta(seconds=60)
    """
    if value is None:
        return None
    try:
        if value.strip().replace(".", "", 1).isdecimal():  # Discord gives fractions
            wait = timedelta(seconds=float(value))
        elif (moment := http_date(value)) is not None:
            wait = moment - now
        else:
            return None
    except ValueError, OverflowError, TypeError:
        return None
    return min(max(wait, timedelta()), timedelta(days=1))
