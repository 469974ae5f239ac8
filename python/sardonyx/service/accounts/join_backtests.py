"""Trying a join on stored documents, in the order in which they came."""

from __future__ import annotations

import heapq
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime
from functools import partial
from itertools import islice, takewhile
from operator import attrgetter
from typing import Any

from sardonyx.broker import QuietBroker
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.outline import JoinOutline, outline_of
from sardonyx.joins.output import Joined
from sardonyx.joins.reception import Reception
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document, Stamp, Subscription, to_microseconds
from sardonyx.publishing.clocks import apply_clocks
from sardonyx.publishing.references import Streams
from sardonyx.service.accounts.backtesting import SHOWN, RowBatches, Select, alone, holding
from sardonyx.service.settings import RequestLimits
from sardonyx.service.summaries.rule_comments import comment_in
from sardonyx.service.summaries.wording import short
from sardonyx.settings import BrokerSettings
from sardonyx.store.reading import history
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Backtest, BlockTrial
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.stored_batch import StoredBatch
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.unreadable import UnreadableTally

__all__ = ["backtest", "sampled_streams", "warnings"]

_STEP = 16
"""Notifications of one advance."""
_TRIED_FOR_WARNING = 1000
_PATH_CHARACTERS = 200


def backtest(
    queries: Queries,
    limits: RequestLimits,
    draft: Subscription,
    documents: int,
    select: Select | None,
    streams: Streams,
    *,
    with_samples: bool = True,
    until: datetime | None = None,
) -> Backtest:
    """What a join would have notified, had it been registered before the newest stored documents of its streams.

    Time ends at the largest timestamp, or for undated documents at `until`. Results of other joins are left out.
    `select` applies an area to the document of each notification. It stops at one of the `limits`. Raises
    `SubscriptionError`.
    """
    index, settings = alone(queries, draft).index, queries.broker_settings or BrokerSettings()
    outline = outline_of(index, draft.subscription_id)
    assert outline is not None
    scale = max(1, documents / 1000) if queries.scope.tenant is None else 1
    deadline = time.thread_time() + scale * limits.backtest_seconds
    most_bytes = scale * limits.backtest_bytes
    stored = _newest(queries, outline.streams, with_samples=with_samples)
    rows, cut_short = _take(stored, documents, most_bytes)
    has_older = cut_short is not None or next(stored, None) is not None
    engine = JoinEngine(index, settings.joins.for_core(), settings.limits.cost_limit)
    reception, now = Reception(settings.joins, is_replay=True), datetime.now(UTC)
    tally = _Tally(index.last_block_stream(draft.subscription_id))
    blocks = _Blocks(draft, outline, settings)
    unreadable = UnreadableTally(index)
    is_stamped: dict[str | None, bool] = {}
    while rows:
        if tally.tried and time.thread_time() > deadline:
            cut_short = "limits.backtest_seconds"
            break
        tally.note(row := rows.pop())
        with holding(row.size):
            # The document may have been stored before its stream got its present clock.
            (document,) = apply_clocks(streams, [_document(queries, row, row.document_id)])
            is_stamped[document.stream] = isinstance(document.timestamp, Stamp) or is_undated(document, settings.joins)
            tally.add(engine.join(arrived := reception.receive([document], now)).objects(arrived))
            unreadable.add([replace(document, document_id=str(row.number))])
            blocks.add(document)
    if not rows and (clock_us := engine.clock_us) is not None:
        now_us = to_microseconds(now)
        if until is not None and all(is_stamped.values()):
            clock_us = max(clock_us, to_microseconds(until))
        # As by a clock, so that the upload time of a sample does not fire the deadlines of older, dated documents.
        stream_sets = [stream_set.stream_set_id for stream_set in engine.stream_sets()]
        while tally.add(engine.advance(clock_us + 1, now_us, (), _STEP, stream_sets).objects(now_us)) >= _STEP:
            pass
    name = draft.subscription_id
    matched = [
        row
        for row in sorted(tally.notified.values(), key=attrgetter("number"), reverse=True)
        if select is None or select(_document(queries, row, str(row.number)), [name])
    ]
    per_day: dict[date, tuple[int, int]] = {day: (count, 0) for day, count in reversed(tally.days.items())}
    for row in matched:
        tried, fitting = per_day[day := row.received_at.date()]
        per_day[day] = (tried, fitting + 1)
    return Backtest(
        tally.tried, len(matched), tuple(queries.documents(numbers=[it.number for it in matched[:SHOWN]], limit=SHOWN)),
        per_day, tally.since, cut_short, len(tally.undecided), tally.reason, unreadable.found, unreadable.cut_short,
        notifications=sum(tally.counts[row.number] for row in matched),
        open_deadlines=engine.pending(name, 0)[0] if index.has_deadlines else None,
        blocks=tuple(blocks.trials), samples=tally.samples, has_older=has_older,
    )  # fmt: skip


def sampled_streams(queries: Queries, limits: RequestLimits, join: Subscription) -> Sequence[str | None]:
    """The streams that a join reads, if a backtest of the default size counts any of their samples; otherwise none."""
    outline = outline_of(alone(queries, join).index, join.subscription_id)
    assert outline is not None
    rows, _ = _take(_newest(queries, outline.streams), _TRIED_FOR_WARNING, limits.backtest_bytes)
    return outline.streams if any(row.is_sample for row in rows) else ()


def warnings(queries: Queries, limits: RequestLimits, join: Subscription) -> list[str]:
    """A warning for each block that matches none of the newest stored documents of its stream, if there are any."""
    outline = outline_of(alone(queries, join).index, join.subscription_id)
    assert outline is not None
    blocks = _Blocks(join, outline, queries.broker_settings or BrokerSettings())
    deadline = time.thread_time() + limits.backtest_seconds
    newest = islice(_newest(queries, outline.streams, is_brief=True), _TRIED_FOR_WARNING)
    for rows in RowBatches(newest, limits.backtest_bytes):
        with holding(rows[-1].size):
            blocks.add_stored(rows, partial(history.payload_of, queries.store), deadline)
        if time.thread_time() > deadline or all(each.matched for each in blocks.trials):
            break
    return [str(each) for each in blocks.trials if each.tried and not each.matched]


def _take(rows: Iterator[Any], count: int, most_bytes: float) -> tuple[list[Any], str | None]:
    """The first `count` rows, and the name of the limit if their size has cut them short."""
    taken, size = list[Any](), 0
    for row in islice(rows, max(count, 0)):
        if (size := size + row.size) > most_bytes and taken:
            return taken, "limits.backtest_bytes"
        taken.append(row)
    return taken, None


def _newest(
    queries: Queries, streams: Sequence[str | None], *, with_samples: bool = True, is_brief: bool = False
) -> Iterator[Any]:
    """The documents of some streams that joins get, newest first."""
    read = [None] if None in streams else set(streams)
    newest = partial(history.newest_documents, only_own_samples=True) if with_samples else history.newest_published
    rows = (newest(queries.store, stream, queries.scope, is_brief=is_brief) for stream in read)
    for row in heapq.merge(*rows, key=attrgetter("number"), reverse=True):
        if not (prefix := prefix_in(row.stream)) or row.stream != prefix + NOTICES:
            yield row


def _document(queries: Queries, row: Any, name: str) -> Document:
    payload = row.payload or history.payload_of(queries.store, row.number) or b""
    return Document(name, payload, row.stream or None, history.timestamp_of(row), arrival=row.received_at)


class _Blocks:
    """Counts the documents that each block of a join matches as a filter, with the paths of its operands."""

    def __init__(self, join: Subscription, outline: JoinOutline, settings: BrokerSettings) -> None:
        self._broker = QuietBroker(settings)
        self.trials: list[BlockTrial] = []
        for number, block in enumerate(outline.blocks, 1):
            own = replace(join, subscription_id=str(number), query=block.filter, language="xpath", stream=block.stream)
            drafts = [own, replace(own, language="xpath3")] if comment_in(join.query) else [own]
            if any(self._broker.index.register_one(**tabular.row_of(draft)) is None for draft in drafts):
                self.trials.append(BlockTrial(number, short(block.filter, _PATH_CHARACTERS), block.stream, 0, 0))

    def add(self, document: Document) -> None:
        """Count a document, unless it cannot be evaluated."""
        try:
            matched = {name for name, _ in self._broker.results(document)}
        except DocumentError, EvaluationError:
            return
        self._count([(document.stream, matched)])

    def add_stored(self, rows: Sequence[Any], payload_of: Callable[[int], bytes | None], deadline: float) -> None:
        """As `add`, for rows from `history`. Costly rows are tried only until the `deadline`, a `time.thread_time`."""
        batch = StoredBatch(rows, payload_of)
        if (found := batch.match(self._broker)) is None:
            for row in takewhile(lambda _: time.thread_time() <= deadline, rows):
                self.add_stored([row], payload_of, deadline)
            return
        failed = {letter.document_id for letter in found.letters}
        documents = zip(batch.names, batch.streams, strict=True)
        self._count([(stream, found.ids[name]) for name, stream in documents if name not in failed])

    def _count(self, documents: Sequence[tuple[str | None, Collection[str]]]) -> None:
        """Each document is given as its stream and the blocks that it matches."""
        for at, trial in enumerate(self.trials):
            name = str(trial.block)
            fitting = [name in matched for stream, matched in documents if trial.stream in (None, stream)]
            self.trials[at] = replace(trial, tried=trial.tried + len(fitting), matched=trial.matched + sum(fitting))


class _Tally:
    """Counts documents and what they lead to. Notifications name documents of `stream`; None if of any."""

    def __init__(self, stream: str | None) -> None:
        self._stream = stream
        self._rows: dict[str, Any] = {}
        self.tried = 0
        self.samples = 0
        self.since: datetime | None = None
        self.days: dict[date, int] = {}
        self.notified: dict[int, Any] = {}
        self.counts: dict[int, int] = {}
        self.undecided: set[str | None] = set()
        self.reason: str | None = None

    def note(self, row: Any) -> None:
        """Count the next document."""
        self.tried, self.since = self.tried + 1, self.since or row.received_at
        self.samples += row.is_sample
        self.days[row.received_at.date()] = self.days.get(row.received_at.date(), 0) + 1
        if self._stream in (None, row.stream):
            self._rows[row.document_id] = row

    def add(self, joined: Joined) -> int:
        """Count notifications and dead letters; returns how many these and the derived documents are."""
        for each in joined.notifications:
            if (row := self._rows.get(each.document_id)) is not None:
                self.notified[row.number] = row
                self.counts[row.number] = self.counts.get(row.number, 0) + 1
        for letter in joined.dead_letters:
            self.undecided.add(letter.document_id)
            self.reason = letter.message
        return len(joined)
