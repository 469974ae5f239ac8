"""`Owed`: where the backlog of each endpoint begins, and which rows retention need not read again for now."""

from __future__ import annotations

import sys
import threading
from bisect import bisect_right, insort
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from itertools import accumulate
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.service.delivery.deleted import HAS_AGREED
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.tenants import Holdings

__all__ = ["IS_OWED", "LAST", "Owed", "Span", "hull"]

LAST = sys.maxsize
"""Stands for the end of a table."""
_TRUSTED = timedelta(days=1)
"""A span is read again after so long, because some changes leave each endpoint's oldest notification as it is."""

_endpoint = tables.endpoint.c
_notification = tables.notification.c
_CURSOR = sa.select(_endpoint.cursor).where(_endpoint.endpoint_id == _notification.endpoint, HAS_AGREED)
IS_OWED = _notification.number > _CURSOR.correlate(tables.notification).scalar_subquery()
"""A condition on `notification`. It is no join, so that no planner begins with the whole backlog of an endpoint."""
_WAITING = {
    "sqlite": (_notification.endpoint == _endpoint.endpoint_id) & (_notification.number > _endpoint.cursor),
    # With an equality, PostgreSQL might walk through the log in the order of its primary key.
    "postgresql": (_notification.endpoint <= _endpoint.endpoint_id)
    & (sa.tuple_(*_notification["endpoint", "number"]) > sa.tuple_(*_endpoint["endpoint_id", "cursor"])),
}
_FIRST = sa.select(_notification.number).order_by(_notification.endpoint, _notification.number).limit(1)
_OLDEST = {
    dialect: sa.select(_endpoint.endpoint_id, _FIRST.where(is_waiting).scalar_subquery()).where(HAS_AGREED)
    for dialect, is_waiting in _WAITING.items()
}


class Span(NamedTuple):
    """A range of the numbers of a table, in which retention has nothing to do until something changes."""

    after: int
    last: int
    owed: tuple[int, int] | None = None
    """The first and the last number of the undelivered notifications on which that depends."""
    size: int = 0
    """For a part of a tenant's backlog, its bytes."""
    lasts: timedelta = _TRUSTED
    """The time until its first row expires."""


def hull(numbers: Iterable[int]) -> tuple[int, int] | None:
    """The least and the greatest of some numbers; None if there are none."""
    ordered = sorted(numbers)
    return (ordered[0], ordered[-1]) if ordered else None


class Owed:
    """The owed rows that retention has found, so that a stalled endpoint's backlog is read only once a day.

    Delivery is in order. So when an endpoint's oldest undelivered notification changes, only the spans that depend on
    the numbers in between are forgotten. The threads of one run may call `remember` and `note_holders` at once.
    """

    def __init__(self) -> None:
        self.oldest: dict[str, int] = {}
        """By endpoint, the number of its oldest undelivered notification."""
        self.end = 0
        """The last number of the log at the time of `oldest`."""
        self.holders = defaultdict[str, dict[str, int]](dict)
        """By stream, the endpoints that hold expired documents, each with the number of its last such notification."""
        self._spans = defaultdict[Hashable, list[tuple[Span, datetime]]](list)
        """In order, each with the time when it was read. A tenant's backlog has the tenant's prefix as its key."""
        self._limits = Limits({}, datetime.now(UTC))
        self._version: int | None = None
        self._lock = threading.Lock()

    def refresh(self, store: Store, limits: Limits) -> None:
        """Read the endpoints' progress, and forget the spans that may be outdated. Call it before each run."""
        with store.reading() as connection:
            end = connection.scalar(sa.select(sa.func.max(_notification.number))) or 0
            rows = connection.execute(_OLDEST[connection.dialect.name])
            oldest = {name: number for name, number in rows if number is not None}
            version = connection.execute(sa.select(tables.store.c.version)).scalar_one()
            # An edit may have moved notifications to another endpoint.
            edited = Holdings(connection).changed(self._version) if self._version is not None else {}
        if limits.keep_days != self._limits.keep_days:
            self._spans.clear()
            self.holders.clear()
        for prefix in edited:
            self._spans.pop(prefix, None)
        self._limits = limits
        self._version = version
        self._forget_outdated(oldest)
        self.oldest = oldest
        self.end = end
        for stream, holders in self.holders.items():
            self.holders[stream] = {name: last for name, last in holders.items() if oldest.get(name, LAST) <= last}

    def _forget_outdated(self, oldest: Mapping[str, int]) -> None:
        pairs = ((self.oldest.get(name, LAST), oldest.get(name, LAST)) for name in {*self.oldest, *oldest})
        changes = sorted((min(pair), max(pair)) for pair in pairs if pair[0] != pair[1])
        starts = [start for start, _ in changes]
        furthest_ends = list(accumulate((end for _, end in changes), max, initial=0))

        def is_valid(span: Span, read_at: datetime) -> bool:
            is_untouched = span.owed is None or furthest_ends[bisect_right(starts, span.owed[1])] <= span.owed[0]
            return is_untouched and timedelta() <= self._limits.now - read_at < min(span.lasts, _TRUSTED)

        for key, spans in list(self._spans.items()):
            self._spans[key] = [remembered for remembered in spans if is_valid(*remembered)]
            if not self._spans[key]:
                del self._spans[key]

    def spans(self, key: Hashable) -> list[Span]:
        """The spans of a key, in order."""
        with self._lock:
            return [span for span, _ in self._spans.get(key, ())]

    def has_spans(self, key: Hashable) -> bool:
        """Whether a key has any span."""
        return key in self._spans

    def unread(self, key: Hashable, after: int = 0, last: int = LAST) -> Iterator[tuple[int, int]]:
        """The ranges after a number and up to another that no span covers, each as such a pair of numbers."""
        for span in (*self.spans(key), Span(last, last)):
            if after < min(span.after, last):
                yield after, min(span.after, last)
            after = max(after, span.last)

    def remember(self, key: Hashable, span: Span) -> None:
        """Add a span within a range of `unread`."""
        with self._lock:
            insort(self._spans[key], (span, self._limits.now), key=lambda remembered: remembered[0].after)

    def note_holders(self, stream: str, lasts: Iterable[tuple[str, int]]) -> None:
        """Add to `holders`."""
        with self._lock:
            holders = self.holders[stream]
            for name, last in lasts:
                holders[name] = max(last, holders.get(name, 0))
