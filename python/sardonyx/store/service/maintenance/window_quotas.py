"""`WindowQuotas`: keeps the expired documents that each tenant's joins hold within its quota `backlog_bytes`."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from operator import attrgetter
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.model import to_microseconds
from sardonyx.store import Store, completeness, tables
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.joins.join_windows import JoinWindow
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.sizes import bytes_of

__all__ = ["WindowQuotas"]

_PAGE_ROWS = 2000
_RUN_BYTES = 2**20
"""Documents are measured, and given up, in runs of about this size."""
_ROW_BYTES = 256
_TICK = timedelta(microseconds=1)
_document = tables.document.c
_SIZES = sa.select(_document.number, _document.received_at, bytes_of(_document.payload) + _ROW_BYTES)


class _Run(NamedTuple):
    """Consecutive expired documents of a stream."""

    newest: datetime
    size: int


class WindowQuotas:
    """Measures each expired document once, whichever tenants hold it. For one thread at a time."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._runs: dict[str, list[_Run]] = {}
        """By stream, oldest first."""
        self._measured: dict[str, int] = {}
        """By stream, the number of the last document in the runs."""

    def shorten(self, limits: Limits, quotas: Mapping[str, int]) -> tuple[Limits, list[str]]:
        """The limits in which no tenant's windows exceed its quota, and the ids of the joins that will lose documents.

        `quotas` has the bytes by prefix. A tenant's joins give up their oldest documents first.
        """
        needs = _needs(limits, quotas)
        streams = {stream for own in needs.values() for stream in own}
        self._runs = {stream: self._runs.get(stream, []) for stream in streams}
        self._measured = {stream: self._measured.get(stream, 0) for stream in streams}
        if not streams:
            return limits, []
        for stream in streams:
            self._measure(stream, limits)
        floors = {prefix: floor for prefix, own in needs.items() if (floor := self._floor(own, limits, quotas[prefix]))}
        for prefix, floor in floors.items():
            # On a full disk, only retention makes room. The next call has this floor again.
            with suppress(*DATABASE_ERRORS), self._store.writing() as connection:
                completeness.raise_to(connection, prefix, to_microseconds(floor))
        shortened = Limits(limits.keep_days, limits.now, [_shortened(join, floors) for join in limits.joins])
        deleted = completeness.complete_since(self._store, streams)
        newest_due: dict[str, datetime] = {}
        """By stream, the arrival of the newest document that is about to be deleted."""
        for stream, runs in self._runs.items():
            cutoff = shortened.cutoff(stream) or limits.now
            since = deleted.get(stream)
            due = [run.newest for run in runs if run.newest < cutoff and (since is None or run.newest >= since)]
            newest_due |= {stream: due[-1]} if due else {}
            if since is not None:  # the run that exceeds a quota stays, so that the floor never sinks
                self._runs[stream] = [run for run in runs if run.newest >= min(since, cutoff - _TICK)]
        losers = [
            join.subscription_id
            for join in limits.joins
            if join.needed_since is not None and prefix_in(join.subscription_id) in floors
            if any(newest_due[name] >= join.needed_since for name in newest_due.keys() & (join.streams or ()))
        ]
        return shortened, losers

    def _measure(self, stream: str, limits: Limits) -> None:
        """Add the documents that have expired since the last call."""
        runs = self._runs[stream]
        expiry = limits.expiry(stream)
        stored = _SIZES.where(_document.stream == stream, _document.received_at <= limits.now)
        while True:
            page = stored.where(_document.number > self._measured[stream]).order_by(_document.number).limit(_PAGE_ROWS)
            with self._store.reading() as connection:
                rows = connection.execute(page).all()
            for number, received_at, size in rows:
                if expiry is None or received_at >= expiry:
                    return
                newest = max(received_at, runs[-1].newest) if runs else received_at
                is_small = bool(runs) and runs[-1].size < _RUN_BYTES
                runs.append(_Run(newest, size + (runs.pop().size if is_small else 0)))
                self._measured[stream] = number
            if len(rows) < _PAGE_ROWS:
                return

    def _floor(self, needed_since: Mapping[str, datetime], limits: Limits, quota: int) -> datetime | None:
        """The time from which the held documents of some streams fit a quota; None if all do."""
        held = []
        for stream, since in needed_since.items():
            expiry = limits.expiry(stream) or since
            held.append([run for run in reversed(self._runs[stream]) if since <= run.newest < expiry])
        size = 0
        for run in heapq.merge(*held, key=attrgetter("newest"), reverse=True):
            size += run.size
            if size > quota:
                return run.newest + _TICK
        return None


def _needs(limits: Limits, quotas: Mapping[str, int]) -> dict[str, dict[str, datetime]]:
    """By tenant's prefix and stream, the time from which the tenant's joins hold expired documents."""
    needs = defaultdict[str, dict[str, datetime]](dict)
    for join in limits.joins:
        if (since := join.needed_since) is not None and (prefix := prefix_in(join.subscription_id)) in quotas:
            for stream in join.streams or ():
                if since < (limits.expiry(stream) or since):
                    needs[prefix][stream] = min(since, needs[prefix].get(stream, since))
    return needs


def _shortened(join: JoinWindow, floors: Mapping[str, datetime]) -> JoinWindow:
    floor = floors.get(prefix_in(join.subscription_id))
    if floor is None or join.needed_since is None:
        return join
    return join._replace(start=max(join.start or floor, floor), needed_since=max(join.needed_since, floor))
