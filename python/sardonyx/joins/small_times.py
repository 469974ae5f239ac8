"""A warning for event times that count as seconds since 1970, but look like dates."""

from __future__ import annotations

import logging
from contextlib import suppress
from datetime import date

from sardonyx.model import from_microseconds

__all__ = ["SmallTimes"]

_YEARS = range(1900, 2200)
_DAY_NUMBERS = range(25_569, 73_051)
"""Spreadsheets count days from the end of 1899; these are the years 1970 to 2099."""
_log = logging.getLogger("sardonyx")


class SmallTimes:
    """Checks only the first event time: a logical clock passes through such numbers, but seldom starts there."""

    def __init__(self) -> None:
        self._has_seen = False

    def see(self, time_us: int | None) -> None:
        """Log a warning if this is the first time, and looks like a date."""
        if self._has_seen or time_us is None:
            return
        self._has_seen = True
        seconds = time_us // 1_000_000
        if (meaning := _as_date(seconds)) is not None:
            moment = f"{from_microseconds(time_us):%Y-%m-%d %H:%M:%S}"
            said = "the event time %d counts as seconds since 1970 (%s), also for the windows of joins; if it is %s"
            _log.warning(said, seconds, moment, meaning)


def _as_date(number: int) -> str | None:
    """What else a number may be, with the remedy.

    >>> _as_date(202605), _as_date(261304)
    ("a year and a month, append a day, as concat(…, '01') does", None)
    """
    if number in _YEARS:
        return "a year, append a day, as concat(…, '0101') does"
    if number in _DAY_NUMBERS:
        return "a spreadsheet's day number, convert it with round((… - 25569) * 86400)"
    if _is_short_date(number):
        return "a date as YYMMDD, add the century, as concat('20', …) does"
    if number // 100 in _YEARS and 1 <= number % 100 <= 12:
        return "a year and a month, append a day, as concat(…, '01') does"
    return None


def _is_short_date(number: int) -> bool:
    with suppress(ValueError):
        return 10_000 <= number < 1_000_000 and bool(date(2000 + number // 10_000, number // 100 % 100, number % 100))
    return False
