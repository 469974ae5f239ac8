"""Finds the stored replies to some requests of an absence.

The join state forgets a request once it is answered or reported, and a request can also be missing because the join
never saw it. So only a stored reply counts as evidence of an answer. The subscription runs in a temporary engine in
which no deadline fires, and a request whose deadlines disappear there has been answered.

A reply after the deadline must count too. Therefore the documents get timestamps that are microseconds apart. These
keep the order of the replies and the windows' starts, so the lower bound applies, but the upper bound is never reached.
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import pyarrow as pa

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import outline_of
from sardonyx.joins.reception import Reception
from sardonyx.model import Document, Subscription, from_microseconds, to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, holding
from sardonyx.store.reading import history
from sardonyx.store.records import StoredDocument

__all__ = ["Allowance", "ReplySearch"]

_START_US, _END_US = 10**15, 2**59
_TIMELESS = {"lateness_us": 2**60, "grace_us": 0, "results": False}
_STATE_BYTES = 256 * 2**20
_REFUSALS = frozenset({"cost_limit", "state_limit"})


@dataclass(slots=True)
class Allowance:
    """The CPU time and the bytes that remain for the searches of one page or export."""

    cpu_seconds: float
    payload_bytes: float


class ReplySearch:
    """The search for one join. It blocks, and is not thread-safe. Raises `SubscriptionError`."""

    def __init__(self, account: Account, join: Subscription) -> None:
        running = account.stages.publishing.deadlines.join_broker(account.scope.prefix)
        self._settings = account.owner.budget() if running is None else running.settings
        self._account, self._name = account, join.subscription_id
        self._index = alone(account, join, self._settings).index
        outline = outline_of(self._index, self._name)
        assert outline is not None
        self.outline, self._reception = outline, Reception(self._settings.joins)
        self._last_reply_us = 0

    def request_time_us(self, document: StoredDocument) -> int | None:
        """The time of a document if it is a request, which opens a deadline; otherwise None."""
        if self.outline.streams[0] not in (None, document.stream):
            return None
        with holding(document.size):
            engine, loaded = self._engine(), self._load(document, str(document.number))
            self._join(engine, loaded, _START_US)
            return self._time_us(loaded) if engine.open_deadlines else None

    def answered(self, requests: Mapping[StoredDocument, int], allowance: Allowance) -> tuple[set[int], bool]:
        """The numbers of the answered requests, and whether the others certainly have no reply.

        `requests` has the result of `request_time_us` for at least one document.
        """
        (lower_us, upper_us), (request_stream, reply_stream) = self.outline.windows_us[0], self.outline.streams
        shift_us = lower_us or 0
        if (upper_us or 0) - shift_us < 2 * len(requests):
            return set(), False
        # Among equal times, the order of arrival decides, so that a document does not answer itself.
        is_one_stream = request_stream == reply_stream or None in self.outline.streams
        counts_ties = lower_us is not None and not is_one_stream
        starts = {
            request: (time_us + shift_us, 0 if counts_ties else request.number) for request, time_us in requests.items()
        }
        ordered, opened = sorted(starts.values()), set[int]()

        def with_requests() -> JoinEngine:
            fresh = self._engine()
            for request, start in starts.items():
                with holding(request.size):
                    stamp_us = _START_US + 2 * bisect_left(ordered, start) - shift_us
                    if self._join(fresh, self._load(request, str(request.number)), stamp_us):
                        opened.add(request.number)
            return fresh

        engine = with_requests()

        def unanswered() -> set[int]:
            _, pending = engine.pending(self._name, engine.pending(self._name, 0)[0])
            return opened.intersection(int(names[0]) for names, _ in pending if names[0].isdigit())

        since = from_microseconds(min(max(ordered[0][0], 0), to_microseconds(self._account.clock.now())))
        # The new timestamps can change the rule about heartbeats, which only matters within one stream.
        is_complete = len(opened) == len(requests) and not (is_one_stream and shift_us)
        first_number = min(request.number for request in requests)
        rows = history.published_around(self._account.store, reply_stream, self._account.scope, first_number, since)
        started, was_refused = time.thread_time(), False
        for count, row in enumerate(rows, 1):
            allowance.payload_bytes -= row.size
            if allowance.payload_bytes < 0 or time.thread_time() - started > allowance.cpu_seconds:
                is_complete = False
                break
            with holding(row.size):
                reply = self._load(row, f"reply {row.number}")
                self._last_reply_us = self._time_us(reply)
                position = bisect_left(ordered, (self._last_reply_us, row.number))
                was_refused |= not self._join(engine, reply, _START_US + 2 * position - 1)
            if was_refused and len(requests) == 1:  # `reply_time_us` needs the search to stop at the reply
                engine, was_refused, is_complete = with_requests(), False, False
            if not was_refused and (len(requests) == 1 or count.bit_count() == 1) and not unanswered():
                break
        answered = opened - unanswered()
        if was_refused:  # a deadline that the refused document may have ended is not pending, but gives a dead letter
            undecided = engine.advance(_END_US, _END_US).errors["document_id"].to_pylist()
            answered.difference_update(int(name) for name in undecided if name and name.isdigit())
        allowance.cpu_seconds -= time.thread_time() - started
        return answered, is_complete and not was_refused

    def reply_time_us(self, request: StoredDocument, since_us: int, allowance: Allowance) -> tuple[int | None, bool]:
        """The time of some reply to a request from `since_us` on, or None, and whether the search was complete."""
        answered, is_complete = self.answered({request: since_us - (self.outline.windows_us[0][0] or 0)}, allowance)
        return self._last_reply_us if answered else None, is_complete

    def keeps_replies(self, request_time_us: int, now: datetime) -> bool:
        """Whether retention cannot have deleted a reply to a request yet."""
        age_us = to_microseconds(now) - request_time_us - (self.outline.windows_us[0][0] or 0)
        stream, keep_days = self.outline.streams[1], self._account.stages.publishing.population.keep_days
        limits = (keep_days.get(name) for name in (self._account.streams if stream is None else [stream]))
        return all(days is None or age_us < days * timedelta(days=1).total_seconds() * 1e6 for days in limits)

    def _engine(self) -> JoinEngine:
        joins = self._settings.joins
        options = joins.for_core() | _TIMELESS | {"state_bytes": min(joins.state_bytes, _STATE_BYTES)}
        return JoinEngine(self._index, options, self._settings.limits.cost_limit)

    def _load(self, row: Any, name: str) -> Document:
        payload = row.payload or history.payload_of(self._account.store, row.number) or b""
        by_arrival = row.stream in self._account.references.streams.by_arrival
        timestamp = row.received_at if by_arrival else row.timestamp
        return Document(name, payload, row.stream or None, timestamp, arrival=row.received_at)

    def _time_us(self, document: Document) -> int:
        assert document.arrival is not None
        return stated_times(self._settings, [document]).get(0, to_microseconds(document.arrival))

    def _join(self, engine: JoinEngine, document: Document, stamp_us: int) -> bool:
        """Join a document with a timestamp that `datetime` may not hold. Returns whether no limit has refused it."""
        arrived = self._reception.receive([document], self._account.clock.now())
        arrived = arrived._replace(timestamps_us=pa.array([stamp_us], pa.int64()), arrivals_us=None)
        return _REFUSALS.isdisjoint(engine.join(arrived).errors["kind"].to_pylist())
