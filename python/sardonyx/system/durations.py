"""Durations as people write them, and as the core takes them."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import timedelta

__all__ = ["GivenDuration", "microseconds", "plain_duration"]

type GivenDuration = timedelta | str | float
"""A `Duration` as a program may give it."""

_LONGEST = timedelta(days=100_000_000)
"""Just below what 64 bits hold in microseconds."""
_MICROSECOND = timedelta(microseconds=1)
_UNITS = {"us": "microseconds", "ms": "milliseconds", "s": "seconds", "min": "minutes", "h": "hours", "d": "days"}
_DURATION = re.compile(rf"(\d+(?:\.\d+)?) ?({'|'.join(_UNITS)})?")


def plain_duration(value: object) -> timedelta | None:
    """A `timedelta`, `5 s` or `5` as a duration that a setting may have; None for any other value.

    >>> plain_duration("1.5 h"), plain_duration("PT5S"), plain_duration(timedelta(-1))
    (datetime.timedelta(seconds=5400), None, None)
    """
    if isinstance(value, str) and (found := _DURATION.fullmatch(value.strip())):
        with suppress(OverflowError):
            value = timedelta(**{_UNITS[found[2] or "s"]: float(found[1])})
    return value if isinstance(value, timedelta) and timedelta(0) <= value <= _LONGEST else None


def microseconds(time: timedelta) -> int:
    """A time as the core takes it.

    >>> microseconds(timedelta(seconds=5))
    5000000
    """
    return time // _MICROSECOND
