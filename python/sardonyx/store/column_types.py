"""Column types with which one odd value fails no statement: times, and texts that come from outside."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from sqlalchemy import DateTime, Dialect, Text, TypeDecorator

from sardonyx.model import in_utc
from sardonyx.store.charsets import charset_of

__all__ = ["EVENT_TIME", "EXACT_TEXT", "MESSAGE", "MOMENT", "is_substitute"]

_DISTANT_PAST, _DISTANT_FUTURE = datetime(1000, 1, 1, tzinfo=UTC), datetime(9000, 1, 1, tzinfo=UTC)
"""These stand for times that Python cannot hold. They leave room for adding durations and changing the zone."""
_QUOTED = "\x1bjson:"


def is_substitute(moment: datetime | None) -> bool:
    """Whether `MOMENT` has returned this in place of a value that is no time in the years 1 to 9999."""
    return moment is _DISTANT_PAST or moment is _DISTANT_FUTURE


def _read_moment(value: object) -> datetime | None:
    if value is None:
        return None
    if isinstance(value, datetime):
        return value if value.tzinfo is not None else value.replace(tzinfo=UTC)
    if isinstance(value, bytes):  # PostgreSQL's text for a time out of range
        return _DISTANT_PAST if value.startswith(b"-") or value.endswith(b"BC") else _DISTANT_FUTURE
    try:
        moment = datetime.fromisoformat(str(value))
        return moment.replace(tzinfo=UTC) if moment.tzinfo is None else moment.astimezone(UTC)
    except ValueError, OverflowError:  # SQLite keeps whatever a program inserts
        return _DISTANT_PAST


class _Moment(TypeDecorator[datetime]):
    """A moment, written in UTC: SQLite would keep the digits and forget the zone."""

    impl = DateTime
    cache_ok = True

    def process_bind_param(self, value: datetime | None, _dialect: object) -> datetime | None:
        """What is written or compared."""
        if value is None:
            return None
        try:
            return in_utc(value)
        except OverflowError:
            # Some hours before the first or after the last moment.
            return value.replace(tzinfo=UTC)

    def result_processor(self, _dialect: Dialect, _coltype: Any) -> Callable[[Any], datetime | None]:
        """Read a time with its zone, or else a substitute."""
        return _read_moment


class _EventTime(_Moment):
    """The time that a document states. A document whose time is unreadable counts as undated."""

    cache_ok = True

    def result_processor(self, _dialect: Dialect, _coltype: Any) -> Callable[[Any], datetime | None]:
        """Read a time with its zone, or else None."""
        return lambda value: None if value is None or is_substitute(moment := _read_moment(value)) else moment


class _Message(TypeDecorator[str]):
    """Text for people, which may quote anything. Characters that the database lacks are written as escapes."""

    impl = Text
    cache_ok = True

    def process_bind_param(self, value: str | None, dialect: Dialect) -> str | None:
        """The text to write or compare."""
        if value and dialect.name == "sqlite":  # it holds NUL, but no lone surrogate
            return value.encode(errors="backslashreplace").decode()
        return value and charset_of(dialect).escaped(value)


class _ExactText(TypeDecorator[str]):
    """Text that must be read back unchanged, such as a file's name. It is quoted if the database cannot hold it."""

    impl = Text
    cache_ok = True

    def process_bind_param(self, value: str | None, dialect: Dialect) -> str | None:
        """The text to write or compare."""
        if not value:
            return value
        missing = charset_of(dialect).missing(value)
        if dialect.name == "sqlite":  # it holds NUL, and existing rows must still be found
            missing.discard("\0")
        return _QUOTED + json.dumps(value) if missing or value.startswith(_QUOTED) else value

    def process_result_value(self, value: str | None, _dialect: Dialect) -> str | None:
        """The original text."""
        return json.loads(value.removeprefix(_QUOTED)) if value and value.startswith(_QUOTED) else value


MOMENT = _Moment(timezone=True)
EVENT_TIME = _EventTime(timezone=True)
MESSAGE = _Message()
EXACT_TEXT = _ExactText()
