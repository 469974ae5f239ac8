"""Documents on their way through the joins of an index, and what they join with, as values of Python."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import groupby
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import EncodingError
from sardonyx.inputs.parsed import trees_of
from sardonyx.inputs.payloads import arrivals_us, single
from sardonyx.joins.small_times import SmallTimes
from sardonyx.model import DeadLetter, Document, Notification, from_microseconds, is_unicode, to_microseconds
from sardonyx.settings import JoinSettings, microseconds

__all__ = [
    "JOIN_ERRORS",
    "Arrived",
    "JoinSession",
    "Joined",
    "Reception",
    "dated",
    "from_microseconds",
    "join_in_step",
    "payloads_of",
    "to_microseconds",
]


def sharing(origins: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Among how many documents of one origin its budget is shared, and the rows, from and to, for which that is so.

    >>> list(sharing([0, 1, 1, 1, 2, 3]))
    [(1, 0, 1), (3, 1, 4), (1, 4, 6)]
    """
    counts, start = Counter(origins), 0
    for count, rows in groupby(counts[origin] for origin in origins):
        end = start + sum(1 for _ in rows)
        yield count, start, end
        start = end


@dataclass(frozen=True, slots=True)
class Joined:
    """What documents joined with."""

    notifications: tuple[Notification, ...]
    """The notifications."""
    derived: tuple[Document, ...]
    """Results that are documents of derived streams; joins have received them already."""
    origins: tuple[int, ...]
    """For each of these the number of the document that it comes from, ascending."""
    dead_letters: tuple[DeadLetter, ...]
    """Documents that joins refused, and subscriptions that failed on one."""
    repetitions: int
    """Documents received before."""
    view: _core.View
    """The subscriptions of the moment in which they were joined."""


class Arrived(NamedTuple):
    """Documents with their arrival, as the columns that the core takes. Any number of sessions may join them."""

    documents: Sequence[Document]
    columns: tuple[pa.Array, pa.Array, pa.Array, pa.Array, pa.Array | None]
    """Payloads, ids, timestamps, streams and texts."""
    arrivals_us: list[int]
    now: datetime
    """The `Document.arrival` of those that have none."""
    now_us: pa.Array | int

    def slice(self, start: int, end: int) -> Arrived:
        """Some consecutive documents; no payload is copied."""
        if start == 0 and end >= len(self.documents):
            return self
        (payloads, ids, times, streams, texts), rows = self.columns, end - start
        columns = (
            payloads.slice(start, rows),
            ids.slice(start, rows),
            times.slice(start, rows),
            streams.slice(start, rows),
            None if texts is None else texts.slice(start, rows),
        )
        now_us = self.now_us if isinstance(self.now_us, int) else self.now_us.slice(start, rows)
        return Arrived(self.documents[start:end], columns, self.arrivals_us[start:end], self.now, now_us)


class Reception:
    """Gives documents their time of arrival, and a timestamp if they need one. For one thread.

    In a replay the time is each document's `arrival`, so that joins refuse the documents that they refused then.
    """

    def __init__(self, settings: JoinSettings, *, is_replay: bool = False) -> None:
        self._settings, self._is_replay = settings, is_replay
        self._ahead_us = microseconds(settings.ahead)
        self._arrival = 0

    def _arrives(self, document: Document) -> int:
        """When a document arrives that comes now; if that is its timestamp, it is later than the one before."""
        if self._is_replay and document.arrival is not None:
            now = max(to_microseconds(document.arrival), self._arrival)
        else:
            now = time.time_ns() // 1000
        least = self._arrival if document.timestamp is not None else self._arrival + 1
        # Clocks are set back a little at times. One that is set back by more was wrong before.
        self._arrival = least if now < least <= now + self._ahead_us else now
        return self._arrival

    def _timestamp(self, document: Document, arrival: int) -> int | None:
        if document.timestamp is not None:
            return to_microseconds(document.timestamp)
        says_itself = document.stream is not None and document.stream in (self._settings.timestamps or {})
        return None if says_itself else arrival

    def receive(self, documents: Sequence[Document], now: datetime) -> Arrived:
        """Convert documents, whose ids must be Unicode; those without an arrival arrive `now`."""
        arrivals = [self._arrives(d) for d in documents]
        payloads, texts = payloads_of(documents)
        ids = pa.array([d.document_id for d in documents], pa.string())
        times = pa.array(list(map(self._timestamp, documents, arrivals)), pa.int64())
        streams = pa.array([d.stream for d in documents], pa.string())
        now_us = arrivals_us([d.arrival for d in documents], now)
        return Arrived(documents, (payloads, ids, times, streams, texts), arrivals, now, now_us)


class JoinSession:
    """The state of the joins of one broker: what was published and may still join."""

    def __init__(self, settings: JoinSettings, cost_limit: int) -> None:
        """An empty state."""
        self.state = _core.JoinState(cost_limit=cost_limit, **settings.for_core())
        self._reception = Reception(settings)
        self._small_times, self._lateness_us = SmallTimes(), microseconds(settings.lateness)

    def publish(
        self, index: _core.Index, documents: Sequence[Document], together: bool, threads: int, now: datetime
    ) -> Joined:
        """Join documents, each as a batch of its own or all `together`; those without an arrival arrive `now`.

        What is wrong with a document altogether (not well-formed, ...) is not reported here but where it is matched.
        """
        letters = [DeadLetter.of(_unnamed(d)) for d in documents if not is_unicode(d.document_id)]
        documents = [d for d in documents if is_unicode(d.document_id)] if letters else documents
        joined = self.join(index, self._reception.receive(documents, now), together, threads)
        return replace(joined, dead_letters=(*letters, *joined.dead_letters)) if letters else joined

    def join(self, index: _core.Index, arrived: Arrived, together: bool = False, threads: int = 1) -> Joined:
        """As `publish`, for documents that a `Reception` with the same `ahead` and `timestamps` has converted."""
        trees = trees_of([each.payload for each in arrived.documents])
        said = self.state.publish(
            index, *arrived.columns, together, threads, arrived.arrivals_us, arrived.now_us, trees
        )
        return self._read(said, arrived)

    def _read(self, said: dict[str, Any], arrived: Arrived) -> Joined:
        documents = arrived.documents
        self._small_times.see(self.state.watermark_us, self._lateness_us)
        derived, errors = said["derived"], said["errors"]
        if not (said["notifications"].num_rows or derived.num_rows or errors.num_rows):
            return Joined((), (), (), (), said["repetitions"], said["view"])
        rows = derived.to_pylist()
        made = [
            Document(
                row["document_id"],
                row["payload"],
                row["stream"],
                from_microseconds(row["timestamp_us"]),
                arrival=documents[row["document"]].arrival or arrived.now,
            )
            for row in rows
        ]
        letters = [
            DeadLetter(document_id=documents[error.pop("document")].document_id, **error)
            for error in errors.to_pylist()
            if error["kind"] in JOIN_ERRORS or error["subscription_id"] is not None
        ]
        return Joined(
            tuple(_notifications(said["notifications"])),
            tuple(made),
            tuple(row["document"] for row in rows),
            tuple(letters),
            said["repetitions"],
            said["view"],
        )


def join_in_step(
    sessions: Sequence[tuple[JoinSession, _core.Index]],
    readers: Sequence[Sequence[int]],
    arrived: Arrived,
    size_limit: int,
    follow_up_limit: int,
) -> tuple[int, dict[int, Joined]]:
    """Join the first documents in several sessions; the arguments and the answer are as in `_core.join_in_step`."""
    states = [(session.state, index) for session, index in sessions]
    trees = trees_of([each.payload for each in arrived.documents])
    given = (*arrived.columns, arrived.arrivals_us, arrived.now_us, trees)
    count, answers = _core.join_in_step(states, readers, *given, size_limit, follow_up_limit)
    return count, {at: sessions[at][0]._read(said, arrived) for at, said in answers.items()}


def dated(documents: Sequence[Document | bytes | str]) -> list[tuple[bytes | str, str | None, str, int]]:
    """Documents for the blocks of a join: payload, stream, id and timestamp in microseconds."""
    given = []
    before = 0
    for number, document in enumerate(documents):
        payload, stream, name, _ = single(document)
        moment = document.timestamp if isinstance(document, Document) else None
        before = before + 1_000_000 if moment is None else to_microseconds(moment)
        if name is None or not is_unicode(name):
            name = f"document {number + 1}"
        given.append((payload, stream, name, before))
    return given


def payloads_of(documents: Sequence[Document]) -> tuple[pa.Array, pa.Array | None]:
    """Documents as the core's state of joins takes them: those given as bytes, and beside them those given as text.

    Text that is not Unicode is in neither.
    """
    payloads: list[bytes | None] = [d.payload if not isinstance(d.payload, str) else None for d in documents]
    texts = [d.payload if isinstance(d.payload, str) and is_unicode(d.payload) else None for d in documents]
    has_texts = any(text is not None for text in texts)
    return pa.array(payloads, pa.large_binary()), pa.array(texts, pa.large_string()) if has_texts else None


def _unnamed(document: Document) -> EncodingError:
    message = "the id has a lone surrogate, with which joins cannot keep it"
    return EncodingError(message, document_id=document.document_id)


JOIN_ERRORS = ("late_document", "future_timestamp", "state_limit", "timestamp")
"""What is wrong with documents for joins alone; what else is wrong with them is reported where they are matched."""


def _notifications(table: pa.RecordBatch) -> list[Notification]:
    # Column by column: a row at a time takes several times as long, and there may be a hundred thousand.
    if not table.num_rows:
        return []
    documents = table["document_ids"]
    ids, ends = documents.values.to_pylist(), documents.offsets.to_pylist()
    columns = [table[name].to_pylist() for name in ("subscription_id", "notification_id")]
    results = table["result"]
    texts: list[str | None] = [*results.dictionary.to_pylist(), None]
    return [
        Notification(
            document_id=ids[end - 1],
            subscription_id=subscription_id,
            notification_id=notification_id,
            result=texts[-1 if text is None else text],
            documents=tuple(ids[start:end]),
        )
        for start, end, subscription_id, notification_id, text in zip(
            ends, ends[1:], *columns, results.indices.to_pylist(), strict=False
        )
    ]
