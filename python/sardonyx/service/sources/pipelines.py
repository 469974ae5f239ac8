"""`PipelineSource`: follows a source that Spark publishes, and gives the joins the documents that it has stored."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Mapping
from datetime import UTC

from sardonyx.inputs.messages import Message
from sardonyx.model import to_microseconds
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.notices.conditions import Reporter
from sardonyx.service.sources.context import Context, Shared
from sardonyx.service.sources.health import NoProducerError
from sardonyx.service.sources.named_streams import NamedStreams
from sardonyx.service.sources.record_notices import report_reformatted
from sardonyx.store import kafka_samples
from sardonyx.store.pipelines import STOPPED, Key, Options, Pipeline, add_reformatted, add_repaired, add_replays, load
from sardonyx.store.service import pipelines

__all__ = ["PipelineSource", "new_loss", "report_replay", "retire_pipelines", "take_back"]

_POLL_SECONDS = 0.5
_SILENT_SECONDS = 30.0
"""A run that has not reported for so long counts as dead."""
_LOSS = "lost"
"""The mark with the time of the last loss that the joins know of."""
_UNFOLLOWED = "joins do not wait for this job, because it reports no progress; call `follow` with its query"
_REPLAYED = (
    "the settings changed before Spark had finished some messages. These are published again, and notify twice if the "
    "new settings give them other ids, as a change of `record` or `unwrap` does"
)
_REPAIRED = "Spark has repaired malformed documents; the log of its driver has the kinds of repair"
_logger = logging.getLogger("sardonyx")

_Start = Callable[[], Awaitable[pipelines.Start]]


class PipelineSource(Source):
    """Yields no messages, only the progress of the pipeline, which is one input of the joins."""

    timeout_seconds = None  # joining takes as long as publishing does

    def __init__(self, context: Context, options: Options, start: _Start | None = None) -> None:
        """For a topic, `start` takes it back from Spark, and says where Spark begins."""
        self._shared, self._store, self._options, self._start = context.shared, context.shared.store, options, start
        self._key, self._marks, self._input = (
            Key(context.memory.source_id, context.stream),
            context.marks,
            context.input,
        )
        self._named, self._reporter = NamedStreams(context), context.reporter
        self._backlog_since = context.backlog_since
        self.other_streams = self._named.names
        self.state: Pipeline | None = None
        """As of the last look. Any thread may read it."""

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """Join each completed batch of the pipeline. Raises `SourceError` while no run publishes the source."""
        await self._grant()
        joined = 0
        while True:
            state = await self._look()
            await self._report_counts(state)
            if new_loss(state, self._marks):
                yield MessageBatch(follows_loss=True, is_caught_up=False)
            while joined != state.batches:
                page = await asyncio.to_thread(pipelines.unjoined, self._store, self._key, state.batches)
                if page.documents:
                    yield await self._join(state, page)
                joined = joined if page.has_more else state.batches
            yield self._progress(state, await self._transaction_warnings(state))
            await asyncio.sleep(_POLL_SECONDS)

    async def _report_counts(self, state: Pipeline) -> None:
        """Turn the counts of Spark's tasks into notices. A count is reduced only after its notice is stored."""
        if state.reformatted > 0:
            report_reformatted(self._reporter, state.reformatted)
            await self._reporter.stored()
            await asyncio.to_thread(add_reformatted, self._store, self._key, -state.reformatted)
        if state.repaired > 0:
            self._reporter.event("source-warning", _REPAIRED, cause="repaired", count=state.repaired)
            await self._reporter.stored()
            await asyncio.to_thread(add_repaired, self._store, self._key, -state.repaired)
        if state.replays > 0:
            report_replay(self._reporter)
            await self._reporter.stored()
            await asyncio.to_thread(add_replays, self._store, self._key, -state.replays)

    async def _grant(self) -> None:
        store, key, options = self._store, self._key, self._options
        state = await asyncio.to_thread(load, store, key)
        if state is not None and not state.is_revoked:
            return  # it got its options when the service shared its settings
        if self._start is not None:
            await asyncio.to_thread(pipelines.grant, store, key, options, await self._start())
        else:
            await _retire(self._shared, key)
            await asyncio.to_thread(pipelines.grant, store, key, options)

    async def _look(self) -> Pipeline:
        before, state = self.state, await asyncio.to_thread(load, self._store, self._key)
        if state is None or state.is_revoked:
            raise SourceError("its state has gone from the store")
        # A long batch keeps its hold on the joins for as long as its offsets move.
        if before is not None and before.offsets != state.offsets:
            self._input.position += 1
        self._input.is_merged = self._start is None or len(state.offsets) > 1
        self.state, self.producer_seconds = state, state.interval_seconds or 0
        return state

    async def _join(self, state: Pipeline, page: pipelines.Unjoined) -> MessageBatch:
        marks = self._named.note(Message(None, stream=each.stream) for _, each in page.documents)
        if self.other_streams != self._named.names:
            self.other_streams = self._named.names
            self._shared.intake.note_new_inputs()
        by_arrival = self._shared.intake.references.streams.by_arrival
        has_dated = any(document.stream not in by_arrival for _, document in page.documents)
        # The last page waits for the next look at the topic, like the documents of a source that the service reads.
        if self._start is not None and has_dated and page.has_more and state.completed_until is not None:
            await self._raise_progress(page.times_us[0], to_microseconds(state.completed_until))
        # Of a job, only reports count as progress: if it never catches up, its hold must end.
        await self._shared.intake.join_stored(page, None if self._start is None else self._input, self._backlog_since())
        return MessageBatch(marks=marks, is_caught_up=False)

    async def _raise_progress(self, page_start_us: int, completed_until_us: int) -> None:
        """Count a topic as read up to the start of a page, if the batch is all that the topic had at one moment.

        Under overlapping transactions, a batch also has newer records, whose partners may still be hidden.
        """
        overlap_us = await asyncio.to_thread(kafka_samples.load_overlap, self._store, self._key)
        if overlap_us is None or overlap_us < completed_until_us:
            read_us = min(page_start_us, completed_until_us)
            self._input.largest_us = max(read_us, self._input.largest_us or read_us)

    async def _transaction_warnings(self, state: Pipeline) -> list[str]:
        """The driver's warning about a long Kafka transaction, if joins wait for the records behind it."""
        if not (state.lag_records and self._shared.intake.orders_polls):
            return []
        warning = await asyncio.to_thread(kafka_samples.load_warning, self._store, self._key)
        return [] if warning is None else [warning]

    def _progress(self, state: Pipeline, warnings: list[str]) -> MessageBatch:
        """What the pipeline has completed, all of which is joined."""
        is_followed = self._start is not None or state.interval_seconds is not None
        if state.error is not None:
            raise (NoProducerError if state.error == STOPPED else SourceError)(f"on Spark: {state.error}")
        if is_followed and state.silent_seconds is None:
            raise NoProducerError("no run has begun; start one with `sardonyx run --service FILE`")
        if is_followed and (state.silent_seconds or 0) > _SILENT_SECONDS:
            raise SourceError(f"Spark's driver has not reported for more than {_SILENT_SECONDS:g} s")
        # A loss lasts until its batch is joined, also across a restart.
        loss = {} if is_followed and state.completed_until is None else new_loss(state, self._marks)
        is_unaware = not is_followed and state.batches and self._shared.intake.orders_polls
        return MessageBatch(
            marks=loss, warnings=[_UNFOLLOWED] if is_unaware else warnings,
            is_caught_up=not is_followed or state.completed_until is not None, produced_until=state.completed_until,
        )  # fmt: skip


def report_replay(reporter: Reporter) -> None:
    """Tell the user that Spark publishes some messages a second time, under other settings."""
    reporter.event("source-repeat", _REPLAYED, cause="settings")


def new_loss(state: Pipeline, marks: Mapping[str, str]) -> dict[str, str]:
    """The mark of a loss that Spark has found, unless the source has that mark."""
    loss = None if state.lost_at is None else state.lost_at.astimezone(UTC).isoformat()
    return {} if loss is None or loss == marks.get(_LOSS) else {_LOSS: loss}


async def take_back(shared: Shared, key: Key) -> Pipeline | None:
    """End Spark's right to publish a source, and join all that it has stored. Returns its state, if it has any."""
    state = await asyncio.to_thread(pipelines.revoke, shared.store, key)
    while (
        state is not None and (page := await asyncio.to_thread(pipelines.unjoined, shared.store, key, None)).documents
    ):
        stored_at = min((document.arrival for _, document in page.documents if document.arrival), default=None)
        await shared.intake.join_stored(page, backlog_since=stored_at)
    return state


async def _retire(shared: Shared, key: Key) -> None:
    """The offsets of a topic stay for a source that reads it again."""
    if (state := await take_back(shared, key)) is not None and state.options.group is None:
        await asyncio.to_thread(pipelines.remove, shared.store, key)


async def retire_pipelines(shared: Shared, followed: Collection[tuple[str, str]]) -> None:
    """Take back the sources that the settings no longer have. It tries until that succeeds."""
    while shared.settings.is_postgresql:
        try:
            for key in await asyncio.to_thread(pipelines.keys, shared.store):
                if key not in followed:
                    await _retire(shared, key)
        except Exception as error:  # noqa: BLE001  the store may be away
            _logger.error("a former source cannot be taken from Spark; retrying: %s", getattr(error, "orig", error))
            await asyncio.sleep(_SILENT_SECONDS)
        else:
            return
