"""Documents on their way through the joins of an index, and what they join with, as values of Python."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby, repeat
from typing import Any

import pyarrow as pa

from sardonyx import _core
from sardonyx.inputs.payloads import single
from sardonyx.joins.reception import Arrived, Reception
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
    "named_errors",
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


def named_errors(errors: pa.RecordBatch, ids: pa.Array | None) -> pa.RecordBatch:
    """The errors of a join state, with `document_id` filled in from the `ids` of the batch, and without `document`."""
    names = errors["document_id"]
    if ids is not None and names.null_count:
        names = names.fill_null(ids.take(errors["document"]).cast(names.type))
    return errors.drop_columns(["document", "document_id"]).append_column("document_id", names)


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
    budgets: tuple[int, ...] = ()
    """For each derived document a number, for `sharing`: those of one document or of one deadline share a budget."""

    @classmethod
    def of(cls, said: dict[str, Any], arrived: Arrived | int) -> Joined:
        """What the core said of some documents, or of an advance at the moment `arrived`, in microseconds."""
        derived, errors = said["derived"], said["errors"]
        if not (said["notifications"].num_rows or derived.num_rows or errors.num_rows):
            return cls((), (), (), (), said["repetitions"], said["view"])
        ids, now_us = (None, arrived) if isinstance(arrived, int) else (arrived.ids, arrived.now_us)
        rows = derived.to_pylist()
        made = [
            Document(
                row["document_id"],
                row["payload"],
                row["stream"],
                from_microseconds(row["timestamp_us"]),
                arrival=from_microseconds(now_us if isinstance(now_us, int) else now_us[row["document"]].as_py()),
            )
            for row in rows
        ]
        letters = [
            DeadLetter(**error)
            for error in named_errors(errors, ids).to_pylist()
            if error["kind"] in JOIN_ERRORS or error["subscription_id"] is not None
        ]
        return cls(
            tuple(_notifications(said["notifications"])),
            tuple(made),
            tuple(row["document"] for row in rows),
            tuple(letters),
            said["repetitions"],
            said["view"],
            tuple(row["budget"] for row in rows),
        )


class JoinSession:
    """The state of the joins of one broker: what was published and may still join."""

    def __init__(self, settings: JoinSettings, cost_limit: int) -> None:
        """An empty state."""
        self.state = _core.JoinState(cost_limit=cost_limit, **settings.for_core())
        self.reception = Reception(settings)
        self._small_times, self._lateness_us = SmallTimes(), microseconds(settings.lateness)

    def publish(
        self,
        index: _core.Index,
        arrived: Arrived,
        together: bool = False,
        threads: int = 1,
        matching: tuple[str, int, _core.Index | None] | None = None,
    ) -> dict[str, Any]:
        """Join documents, each as a batch of its own or all `together`. See `_core.JoinState.publish` for the answer.

        `arrived` is from a `Reception` with the same `ahead` and `timestamps` as this session.
        """
        given = (*arrived.columns, together, threads, arrived.arrivals_us, arrived.now_us, arrived.trees, matching)
        said = self.state.publish(index, *given)
        self._check_time()
        return said

    def join(self, index: _core.Index, arrived: Arrived, together: bool = False, threads: int = 1) -> Joined:
        """As `publish`, with the answer as Python objects.

        What is wrong with a document altogether (not well-formed, ...) is not reported here but where it is matched.
        """
        return Joined.of(self.publish(index, arrived, together, threads), arrived)

    def advance(
        self, index: _core.Index, time_us: int, now: datetime, held: Sequence[str] = (), limit: int | None = None
    ) -> Joined:
        """Fire what is due before a time; derived documents arrive `now`. See `_core.JoinState.advance`."""
        now_us = to_microseconds(now)
        return Joined.of(self.state.advance(index, time_us, now_us, list(held), limit), now_us)

    def _check_time(self) -> None:
        self._small_times.see(self.state.watermark_us, self._lateness_us)


def join_in_step(
    sessions: Sequence[tuple[JoinSession, _core.Index]],
    readers: Sequence[Sequence[int]],
    arrived: Arrived,
    size_limit: int,
    follow_up_limit: int,
) -> tuple[int, dict[int, Joined]]:
    """Join the first documents in several sessions; the arguments and the answer are as in `_core.join_in_step`."""
    states = [(session.state, index) for session, index in sessions]
    given = (*arrived.columns, arrived.arrivals_us, arrived.now_us, arrived.trees)
    count, answers = _core.join_in_step(states, readers, *given, size_limit, follow_up_limit)
    for at in answers:
        sessions[at][0]._check_time()
    return count, {at: Joined.of(said, arrived) for at, said in answers.items()}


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
    due: Iterable[datetime | None] = repeat(None)
    kinds: Iterable[Any] = repeat("match")
    if (times := table["time_us"]).null_count < len(times):
        due = (None if us is None else from_microseconds(us) for us in times.to_pylist())
        kinds = table["kind"].to_pylist()
    return [
        Notification(
            document_id=ids[end - 1],
            subscription_id=subscription_id,
            notification_id=notification_id,
            result=texts[-1 if text is None else text],
            documents=tuple(ids[start:end]),
            kind=kind,
            due=time,
        )
        for start, end, subscription_id, notification_id, text, kind, time in zip(
            ends, ends[1:], *columns, results.indices.to_pylist(), kinds, due, strict=False
        )
    ]
