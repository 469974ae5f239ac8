"""Timestamps that come beside a document, and the form in which each was written, by which joins judge it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, time
from enum import IntEnum

lazy import pyarrow as pa

from sardonyx import _core
from sardonyx.model import from_microseconds, parse_time, to_microseconds
from sardonyx.system.arrays import array_of
from sardonyx.system.time_zones import time_zone

__all__ = [
    "TimeForm",
    "as_text",
    "form_of",
    "forms_of",
    "in_zone",
    "is_local",
    "local_text",
    "localized",
    "parse_given_time",
    "with_form",
]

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
    ZONED_DATE = 12
    """The first moment of a date in its zone."""


class _Local(datetime):
    """A time that was written without a zone. It has UTC, so that it can be compared with other timestamps."""

    __slots__ = ()


class _Date(datetime):
    """The same for a date alone."""

    __slots__ = ()


class _ZonedDate(datetime):
    """The first moment of a date in its zone."""

    __slots__ = ()


class _Count(datetime):
    """A moment that was written as a small whole number."""

    __slots__ = ()


_CLASSES = {TimeForm.LOCAL: _Local, TimeForm.DATE: _Date, TimeForm.ZONED_DATE: _ZonedDate, TimeForm.COUNT: _Count}
_FORMS: dict[type[datetime], TimeForm] = {kind: form for form, kind in _CLASSES.items()}


def parse_given_time(text: str, *, small_numbers: bool = True) -> datetime:
    """As `parse_time`, but `form_of` can tell how the time was written.

    >>> [form_of(parse_given_time(text)).name for text in ("2026-05-04 09:00Z", "2026-05-04 09:00", "20260504", "7")]
    ['INSTANT', 'LOCAL', 'DATE', 'COUNT']
    """
    moment = parse_time(text, small_numbers=small_numbers)
    _, offset_us, is_date = _core.parse_written_time(text)
    if offset_us is None:
        return with_form(moment, TimeForm.DATE if is_date else TimeForm.LOCAL)
    if is_date:
        return with_form(moment, TimeForm.ZONED_DATE)
    digits = text.strip()
    return with_form(moment, TimeForm.COUNT) if digits.isdigit() and len(digits) <= _COUNT_DIGITS else moment


def with_form(moment: datetime, form: TimeForm) -> datetime:
    """A moment in UTC, for which `form_of` gives a form."""
    return _CLASSES.get(form, datetime).combine(moment.date(), moment.time(), UTC)


def form_of(moment: datetime) -> TimeForm:
    """The form of a timestamp. A parsed time that has since been given another zone is an instant."""
    if moment.tzinfo is not UTC:
        return TimeForm.LOCAL if moment.utcoffset() is None else TimeForm.INSTANT
    if type(moment) is datetime:
        return TimeForm.INSTANT
    form = _FORMS.get(type(moment), TimeForm.INSTANT)
    return TimeForm.LOCAL if form is TimeForm.DATE and moment.time() != time.min else form


def is_local(moment: datetime) -> bool:
    """Whether a timestamp was given without a zone."""
    return form_of(moment) in (TimeForm.LOCAL, TimeForm.DATE)


def as_text(moment: datetime) -> str:
    """A timestamp in ISO 8601. A local time or a date gets no zone, so that its reader judges it as such.

    >>> [as_text(parse_given_time(text)) for text in ("20260504", "2026/05/04 09:00", "2026-05-04 09:00Z")]
    ['2026-05-04', '2026-05-04T09:00:00', '2026-05-04T09:00:00+00:00']
    """
    if form_of(moment) is TimeForm.DATE:
        return moment.date().isoformat()
    return (moment.replace(tzinfo=None) if is_local(moment) else moment).isoformat()


def local_text(moment: datetime | None) -> str | None:
    """`as_text` for a timestamp without a zone, whose form a column of instants would lose; otherwise None."""
    return as_text(moment) if moment is not None and is_local(moment) else None


def forms_of(moments: Sequence[datetime | None]) -> pa.Array | None:
    """The forms of timestamps as a column for the core; None if all are missing or instants."""
    if all(each is None or (each.tzinfo is UTC and type(each) not in _FORMS) for each in moments):
        return None
    return array_of([TimeForm.INSTANT if each is None else form_of(each) for each in moments], pa.uint8())


def in_zone(moment: datetime, zone: str) -> datetime:
    """The instant of a time that is in `zone` unless it has a zone. Midnight stands for the first moment of its day.

    Raises `ValueError` if the clocks repeat or skip that time.

    >>> in_zone(datetime(2025, 9, 7), "America/Santiago").isoformat()
    '2025-09-07T04:00:00+00:00'
    """
    if not is_local(moment):
        return moment
    local_us = to_microseconds(moment)
    try:
        instant = from_microseconds(local_us - time_zone(zone).offset_us(local_us, moment.time() == time.min))
    except OverflowError:  # the first or the last day of the calendar, which stands for "always" or "never"
        return from_microseconds(local_us)
    except ValueError as error:
        raise ValueError(f"the time {as_text(moment)} {error}") from None
    return with_form(instant, TimeForm.ZONED_DATE) if form_of(moment) is TimeForm.DATE else instant


def localized(moment: datetime | None, setting: str | Mapping[str, str] | None, stream: str | None) -> datetime | None:
    """A timestamp under the setting `time_zone`. It stays local if that names no single moment, for joins to judge.

    >>> [form_of(localized(parse_given_time("2026-10-25 02:30"), zone, None)).name for zone in ("UTC", "Europe/Berlin")]
    ['INSTANT', 'LOCAL']
    """
    zone = setting.get(stream or "") if isinstance(setting, Mapping) else setting
    if moment is None or zone is None:
        return moment
    try:
        return in_zone(moment, zone)
    except ValueError:
        return moment
