"""Timestamps that come beside a document, and the form in which each was written, by which joins judge it."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, time
from enum import IntEnum

import pyarrow as pa

from sardonyx import _core
from sardonyx.model import from_microseconds, parse_time, to_microseconds
from sardonyx.system.time_zones import time_zone

__all__ = ["TimeForm", "form_of", "forms_of", "in_zone", "parse_given_time"]

_COUNT_DIGITS = 8


class TimeForm(IntEnum):
    """How a given timestamp was written. The core takes these numbers."""

    INSTANT = 0
    LOCAL = 1
    """A date and time without a zone. Its microseconds are those of the same time in UTC."""
    DATE = 2
    """A date alone, without a zone."""
    COUNT = 3
    """A whole number of seconds that is so small that it may be a date, such as 260504."""
    UNREADABLE = 4
    """No time at all. The runner reports that, and the document only marks the absences that it may have prevented."""
    MISDIRECTED = 5
    """The arrival of a document for which an XPath of another stream was probably meant."""


class _Date(datetime):
    """The midnight of a date that was written without a time and a zone."""

    __slots__ = ()


class _Count(datetime):
    """A moment that was written as a small whole number."""

    __slots__ = ()


def parse_given_time(text: str, *, small_numbers: bool = True) -> datetime:
    """As `parse_time`, but a local time stays without a zone, and `form_of` can tell how the time was written.

    >>> [form_of(parse_given_time(text)).name for text in ("2026-05-04 09:00Z", "2026-05-04 09:00", "20260504", "7")]
    ['INSTANT', 'LOCAL', 'DATE', 'COUNT']
    """
    moment = parse_time(text, small_numbers=small_numbers)
    _, offset_us, is_date = _core.parse_written_time(text)
    if offset_us is None:
        return (_Date if is_date else datetime).combine(moment.date(), moment.time())
    digits = text.strip()
    return (
        _Count.combine(moment.date(), moment.timetz()) if digits.isdigit() and len(digits) <= _COUNT_DIGITS else moment
    )


def form_of(moment: datetime) -> TimeForm:
    """The form of a timestamp."""
    if moment.utcoffset() is not None:
        return TimeForm.COUNT if isinstance(moment, _Count) else TimeForm.INSTANT
    return TimeForm.DATE if isinstance(moment, _Date) and moment.time() == time.min else TimeForm.LOCAL


def forms_of(moments: Sequence[datetime | None]) -> pa.Array | None:
    """The forms of timestamps as a column for the core; None if all are missing or instants."""
    if all(each is None or (type(each) is datetime and each.tzinfo is UTC) for each in moments):
        return None
    return pa.array([TimeForm.INSTANT if each is None else form_of(each) for each in moments], pa.uint8())


def in_zone(moment: datetime, zone: str) -> datetime:
    """The instant of a time that is in `zone` unless it has a zone. Midnight stands for the first moment of its day.

    Raises `ValueError` if the clocks repeat or skip that time.

    >>> in_zone(datetime(2025, 9, 7), "America/Santiago").isoformat()
    '2025-09-07T04:00:00+00:00'
    """
    if moment.utcoffset() is not None:
        return moment
    local_us = to_microseconds(moment)
    try:
        return from_microseconds(local_us - time_zone(zone).offset_us(local_us, moment.time() == time.min))
    except OverflowError:  # the first or the last day of the calendar, which stands for "always" or "never"
        return from_microseconds(local_us)
    except ValueError as error:
        raise ValueError(f"the time {moment} {error}") from None
