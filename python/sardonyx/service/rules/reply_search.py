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
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from itertools import chain
from typing import Any

import pyarrow as pa

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import outline_of
from sardonyx.joins.output import JoinOutput
from sardonyx.joins.reception import Reception
from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, holding
from sardonyx.store import completeness
from sardonyx.store.joins import included_samples
from sardonyx.store.reading import history
from sardonyx.store.records import StoredDocument, StoredSubscription

__all__ = ["Allowance", "ReplySearch"]

_START_US = 10**15
_END_US = 2**59
_TIMELESS = {"lateness_us": 2**60, "grace_us": 0, "results": False}
_STATE_BYTES = 256 * 2**20
_KEPT_BYTES = 32 * 2**20
_REFUSALS = frozenset({"cost_limit", "state_limit"})


@dataclass(slots=True)
class Allowance:
    """The CPU time and the bytes that remain for the searches of one page or export."""

    cpu_seconds: float
    payload_bytes: float

    @property
    def is_spent(self) -> bool:
        """Whether a search may have stopped for lack of either."""
        return self.cpu_seconds < 0 or self.payload_bytes < 0


class ReplySearch:
    """The search for one join. It blocks, and is not thread-safe. Raises `SubscriptionError`."""

    def __init__(self, account: Account, known: StoredSubscription) -> None:
        join = known.subscription
        self._settings = account.stages.joins.status.settings_of(account.scope.prefix) or account.owner.budget()
        self._account = account
        self._name = join.subscription_id
        self._index = alone(account, join, self._settings).index
        outline = outline_of(self._index, self._name)
        assert outline is not None
        self.outline = outline
        self._reception = Reception(self._settings.joins)
        self._shift_us = (outline.windows_us[0][0] or 0) if outline.windows_us else 0
        self._payloads: dict[int, bytes] = {}
        with account.store.reading() as connection:
            self.samples = included_samples.of_join(connection, known.number)
        self.last_read = 0
        """The greatest number of a published document that the last search has read as a reply."""
        self.is_doubtful = False
        """Whether the last call of `answered` may have missed a reply among the documents that it has read."""

    def requests_among(self, documents: Sequence[StoredDocument]) -> dict[StoredDocument, int]:
        """The documents that open a deadline, with their times. Small payloads are kept for the searches."""
        candidates = [document for document in documents if self.outline.streams[0] in (None, document.stream)]
        small = [document.number for document in candidates if document.size * len(candidates) <= _KEPT_BYTES]
        self._payloads = self._account.payloads(small)
        times_us = {}
        for document in candidates:
            with holding(document.size):
                engine = self._engine()
                loaded = self._load(document, str(document.number))
                self._join(engine, loaded, _START_US)
                if engine.open_deadlines:
                    times_us[document] = self._time_us(loaded)
        return times_us

    def answered(
        self, requests: Mapping[StoredDocument, int], allowance: Allowance, after: int | None = None
    ) -> tuple[set[int], bool]:
        """The numbers of the answered requests, and whether the others certainly have no reply.

        `requests` has at least one item of `requests_among`. A search that is continued later gives `after`: at first
        0, and then the number up to which the documents are covered.
        """
        _, upper_us = self.outline.windows_us[0]
        request_stream, reply_stream = self.outline.streams
        shift_us = self._shift_us
        self.is_doubtful = True
        if (upper_us or 0) - shift_us < 2 * len(requests):
            return set(), False
        # Among equal times, the order of arrival decides, so that a document does not answer itself.
        is_one_stream = request_stream == reply_stream or None in self.outline.streams
        starts = {
            request: (time_us + shift_us, request.number if is_one_stream else 0)
            for request, time_us in requests.items()
        }
        ordered = sorted(starts.values())
        opened = set[int]()

        engine = self._engine()
        for request, start in starts.items():
            with holding(request.size):
                stamp_us = _START_US + 2 * bisect_left(ordered, start) - shift_us
                if _is_accepted(self._join(engine, self._load(request, str(request.number)), stamp_us)):
                    opened.add(request.number)

        def unanswered() -> set[int]:
            _, pending = engine.pending(self._name, engine.pending(self._name, 0)[0])
            return opened.intersection(int(names[0]) for names, _ in pending if names[0].isdigit())

        # The new timestamps can change the rule about heartbeats, which only matters within one stream.
        is_complete = len(opened) == len(requests) and not (is_one_stream and shift_us)
        was_refused = False
        for count, row in enumerate(self._replies(requests, allowance, after), 1):
            with holding(row.size):
                reply = self._load(row, f"reply {row.number}")
                position = bisect_left(ordered, (self._time_us(reply), row.number))
                was_refused |= not _is_accepted(self._join(engine, reply, _START_US + 2 * position - 1))
            if not was_refused and count.bit_count() == 1 and not unanswered():
                break
        answered = opened - unanswered()
        if was_refused:  # a deadline that the refused document may have ended is not pending, but gives a dead letter
            undecided = engine.advance(_END_US, _END_US).errors["document_id"].to_pylist()
            answered.difference_update(int(name) for name in undecided if name and name.isdigit())
        self.is_doubtful = was_refused or not is_complete
        return answered, not (self.is_doubtful or allowance.is_spent)

    def keeps_replies(self, request_time_us: int) -> bool:
        """Whether retention cannot have deleted a reply to a request."""
        return all(to_microseconds(since) <= request_time_us + self._shift_us for since in self._complete_since)

    @cached_property
    def _complete_since(self) -> list[datetime]:
        stream = self.outline.streams[1]
        streams = self._account.scope.streams if stream is None else [stream]
        return list(completeness.complete_since(self._account.store, streams).values())

    def _replies(
        self, requests: Mapping[StoredDocument, int], allowance: Allowance, after: int | None = None
    ) -> Iterator[Any]:
        """The rows of the possible replies, while the allowance lasts. The caller's work on them uses it too."""
        earliest_us = min(max(min(requests.values()) + self._shift_us, 0), to_microseconds(self._account.clock.now()))
        stream = self.outline.streams[1]
        first_number = after + 1 if after else min(request.number for request in requests)
        since = None if after else from_microseconds(earliest_us)
        samples = (row for row in self.samples if since and row.received_at >= since and stream in (None, row.stream))
        store = self._account.store
        scope = self._account.scope
        started = time.thread_time()
        self.last_read = after or 0
        published = history.published_around(store, stream, scope, first_number, since, earlier_first=after is not None)
        for row in chain(samples, published):
            now = time.thread_time()
            allowance.cpu_seconds = allowance.cpu_seconds - (now - started)
            started = now
            allowance.payload_bytes -= row.size
            if allowance.is_spent:
                return
            self.last_read = self.last_read if row.is_sample else max(self.last_read, row.number)
            yield row

    def _engine(self) -> JoinEngine:
        joins = self._settings.joins
        options = joins.for_core() | _TIMELESS | {"state_bytes": min(joins.state_bytes, _STATE_BYTES)}
        return JoinEngine(self._index, options, self._settings.limits.cost_limit)

    def _load(self, row: Any, name: str) -> Document:
        payload = row.payload or self._payloads.get(row.number) or history.payload_of(self._account.store, row.number)
        by_arrival = row.stream in self._account.references.streams.by_arrival
        timestamp = row.received_at if by_arrival else row.timestamp
        return Document(name, payload or b"", row.stream or None, timestamp, arrival=row.received_at)

    def _time_us(self, document: Document) -> int:
        assert document.arrival is not None
        return stated_times(self._settings, [document]).get(0, to_microseconds(document.arrival))

    def _join(self, engine: JoinEngine, document: Document, stamp_us: int) -> JoinOutput:
        """Join a document with a timestamp that `datetime` may not hold."""
        arrived = self._reception.receive([document], self._account.clock.now())
        arrived = arrived._replace(timestamps_us=pa.array([stamp_us], pa.int64()), arrivals_us=None, undated=False)
        return engine.join(arrived)


def _is_accepted(output: JoinOutput) -> bool:
    """Whether no limit has refused the document."""
    return _REFUSALS.isdisjoint(output.errors["kind"].to_pylist())
