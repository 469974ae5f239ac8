"""`Runner`: the loop of one source: read, publish, acknowledge, and wait."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import aclosing, nullcontext, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.bodies import is_packed
from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.intake.decoding import Decoder
from sardonyx.publishing.intake.policy import FILES, MESSAGES
from sardonyx.publishing.intake.seen_records import DeliveredRecords, SeenRecords, SnapshotRecords, root_digest
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.joins import Input, SourceProgress
from sardonyx.service.sources.context import Context, Shared, Tenancy
from sardonyx.service.sources.extractor import Extractor
from sardonyx.service.sources.first_poll import FirstPoll
from sardonyx.service.sources.health import Health, NoProducerError, printable
from sardonyx.service.sources.masking import Masker
from sardonyx.service.sources.memory import Memory
from sardonyx.service.sources.pipelines import PipelineSource
from sardonyx.service.sources.record_notices import record_source, watch
from sardonyx.store.db.failures import DATABASE_ERRORS, failure_of
from sardonyx.store.details import Outage
from sardonyx.store.pipelines import Pipeline
from sardonyx.store.records import Published
from sardonyx.system.backoff import Backoff
from sardonyx.system.threads import OwnThreads

__all__ = ["Runner"]

_logger = logging.getLogger("sardonyx")
_RECONNECTING = Backoff(1, 10, is_linear=True)
_LONGEST_BACKOFF_SECONDS = 60.0
_BUSY = Backoff(0.05, 1)
_REPORT_SECONDS = 10.0
"""The interval at which the state of a working pushed source is saved."""
_NEXT_REPORT = timedelta(minutes=1)
_RECOVERY_SECONDS = 3.0
"""After a failure, empty batches count as success only so long after connecting: the next message may fail again."""
_OVERDUE_SECONDS = 30.0
"""A source has a backlog if it has not caught up for so long, beyond two polling intervals."""
_CLOSE_SECONDS = 5.0
_STUCK_SECONDS = 3600.0
"""A source is stuck if it has not moved for so long, beyond two intervals. A clock that is set does not count."""
_STUCK = "it reports no error, but has neither brought a document nor caught up for more than an hour"
_NOT_AWAITED = (
    "its backlog has its first documents of the stream {}. Deadlines of that stream have not waited for these, so "
    "absences and totals that were reported meanwhile may be false. From now on they wait"
)
_NOT_KEPT = (
    "{} has not kept some messages until they were read. Keep their retention above the longest downtime, in a durable "
    "topic or queue that is not created again"
)
_END = MessageBatch()


async def _written[T](blocking: Callable[..., T], *arguments: Any) -> T:
    """Write a source's state. A cancellation waits for that, or it would overwrite what follows a source's removal."""
    writing = asyncio.ensure_future(asyncio.to_thread(blocking, *arguments))
    try:
        return await asyncio.shield(writing)
    except asyncio.CancelledError:
        writing.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.wait([writing], timeout=_CLOSE_SECONDS)
        raise


def _faults(messages: Sequence[Message | Document]) -> list[DeadLetter]:
    return [each.fault for each in messages if isinstance(each, Message) and each.fault is not None]


class Runner:
    """Runs one source. No error of the source or the store ends it, or reaches another source. For one event loop."""

    def __init__(
        self,
        shared: Shared,
        name: str,
        stream: str,
        make: Callable[[Context], Source],
        peer: str,
        poll_seconds: float | None = None,
        workers: asyncio.Semaphore | None = None,
        decoder: Decoder | None = None,
        extractor: Extractor | None = None,
        *,
        is_inbound: bool = True,
        notifies_backlog: bool = True,
        is_added: bool = False,
        tenancy: Tenancy | None = None,
        masker: Masker | None = None,
        ignore_formatting: bool = False,
    ) -> None:
        """`name` and `stream` are its key in the store. `peer` and `poll_seconds` are those of `SourceSettings`.

        Deadlines wait for a runner that `is_inbound`: one without which documents do not arrive. A feed that
        `is_added` at run time has a backlog each time it is added, even if it was followed before.
        """
        self.name, self.stream, self.peer, self.is_inbound = name, stream, peer, is_inbound
        self.reporter = shared.intake.conditions.about(name, stream)
        self.health = Health(name, stream, shared.clock, self.reporter, is_pushed=poll_seconds is None)
        self._moved_at: float | None = None
        """When the source last brought documents or caught up, or began to be read after a failure or a start."""
        self._positions = 0
        self.memory: Memory | None = None
        self._shared, self._make, self.poll_seconds = shared, make, poll_seconds
        self._workers, self._decoder = workers or nullcontext(), decoder
        self.extractor, self._masker = extractor, masker or Masker()
        self._source: Source | None = None
        self._ignore_formatting = ignore_formatting
        self._records: SeenRecords | None = None
        self.notifies_backlog, self._is_added, self._tenancy = notifies_backlog, is_added, tenancy
        self._first_poll: FirstPoll | None = None
        self._threads = OwnThreads(f"source {shown_url(name)}")
        self._report_at, self._reporting = 0.0, asyncio.Lock()
        self._is_stopping = False
        self._is_asked, self._next_poll = False, asyncio.Event()
        """Set by `poll_now`, and at the end of the poll that has not begun yet."""
        self._waiting: asyncio.Timeout | None = None
        self._inputs: dict[int | None, Input] = {None: self._input(None)}
        """By partition. It is replaced whole, since other threads read it."""
        self._stream_count: int | None = None
        self._named: Collection[str] = ()
        """The source's `other_streams` before its latest batch."""

    @property
    def key(self) -> tuple[str, str]:
        """Its name and stream."""
        return self.name, self.stream

    @property
    def pipeline(self) -> Pipeline | None:
        """The last known state of a source that Spark publishes. Thread-safe."""
        return self._source.state if isinstance(self._source, PipelineSource) else None

    async def run(self) -> None:
        """Follow the source until this is cancelled, and close it."""
        try:
            wait = await self.open()
            while self._source is None:
                await asyncio.sleep(wait)
                wait = await self.open()
            while True:
                await self._wait(max(wait, self._source.delay_seconds))
                began, this_poll, self._next_poll = time.monotonic(), self._next_poll, asyncio.Event()
                async with nullcontext() if self._tenancy is None else self._tenancy.polls:
                    wait = await self._read_in_task()
                this_poll.set()
                if not self.health.failures:
                    # Counted from the start of a poll: feeds that finish together after a backlog stay spread out.
                    wait -= (time.monotonic() - began) % wait
        except Exception:
            _logger.exception("%s breaks the contract of sources, and is not read until a restart", self.health.name)
            await self._report("its connector is faulty; see the log", _NEXT_REPORT, is_partial=False)
        finally:
            self._is_stopping = True
            await self._close()

    async def poll_now(self) -> None:
        """End the wait of a polled source that is being `run`, and return when a new poll is complete."""
        if self._waiting is not None and not (self._is_asked or self._is_stopping):
            self._waiting.reschedule(0)
        self._is_asked = True
        await self._next_poll.wait()

    async def _wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(None) as self._waiting:
                await asyncio.sleep(0 if self._is_asked else seconds)
        self._is_asked, self._waiting = False, None

    async def open(self) -> float:
        """Load what the store remembers, and make the source. Returns the seconds until it is read, or tried again."""
        shared = self._shared
        try:
            async with self._workers:
                memory = await _written(Memory, shared.store, shared.clock, self.name, self.stream)
            self.memory = memory
            if memory.had_failed_entries:
                self.health.entry_failed_at = shared.clock.now()
            self._masker.has_masked |= memory.has_masked and bool(self._masker.secrets)
            is_known = memory.has_had_backlog if self._is_added else memory.was_polled
            if memory.backlog_since is not None or not (self.notifies_backlog or is_known):
                self._first_poll = FirstPoll(shared, memory)
                if self.notifies_backlog and not self._is_added:  # the setting was removed during that poll
                    await self._end_first_poll()
            context = Context(
                shared, memory, self._workers, self._tenancy, self._masker, self._inputs[None], self._backlog_since
            )
            if (decoder := self._decoder) is not None:
                watch(decoder, context.reporter)
                if decoder.may_skip_records:
                    own = record_source(context, ignore_formatting=self._ignore_formatting)
                    if self.poll_seconds is None:
                        self._records = DeliveredRecords(own, decoder.record_key)
                    else:
                        has_events = shared.intake.has_events(self.stream)
                        self._records = SnapshotRecords(own, decoder.record_key, has_events=has_events)
            self._source = self._make(context)
            self._named = tuple(self._source.other_streams)
        except Exception as error:  # noqa: BLE001  it is shown, and must not end the source
            return await self._fail(error)
        if self.poll_seconds is None or not memory.failures or memory.due_at is None:
            return 0
        # A restart is no reason to bother a server that is in trouble. If the clock was set back meanwhile, this
        # waits no longer than was meant.
        now = shared.clock.now()
        return max((memory.due_at - max(now, memory.checked_at or now)).total_seconds(), 0)

    async def read(self) -> float:
        """Publish one poll, or pushed batches until an error. Returns the seconds until the next call. After `open`."""
        source, memory, problem = self._source, self.memory, None
        assert source is not None
        assert memory is not None
        began, asked_at, is_first = time.monotonic(), self._shared.clock.now(), True
        try:
            if self._tenancy is not None:
                self._tenancy.admit()
            batches = source.batches() if self._first_poll is None else self._first_batches(source, self._first_poll)
            try:
                while (batch := await self._in_time(source, "yield a batch", anext(batches, _END))) is not _END:
                    if not isinstance(batch, MessageBatch):
                        raise SourceError(f"batches must yield Batch, but the connector gave {type(batch).__name__}")
                    self.health.is_answering |= bool(batch.messages)
                    if batch.messages:
                        self._note_moved()
                    self.health.note_warnings(batch.warnings)
                    if batch.follows_loss:
                        self.health.note_loss(memory.succeeded_at, _NOT_KEPT.format(self.peer))
                    await self._tell_of_new_streams(source)
                    await self.reporter.stored()  # after this batch, the source could not find a loss again
                    self._follow_inputs(source)
                    await self._publish(batch)
                    memory.note(batch.marks)
                    if batch.marks and isinstance(self._records, SnapshotRecords):
                        await _written(memory.save_items)  # an older snapshot must not be compared with this one
                    await self._in_time(source, "acknowledge a batch", source.acknowledge(batch))
                    problem = batch.problem or problem
                    if self.poll_seconds is None:
                        await self._note_working(batch, time.monotonic() - began)
                        is_quiet = not (batch.messages or is_first)
                        if (
                            is_quiet if batch.is_caught_up is None else batch.is_caught_up
                        ) and not self.health.failures:
                            moment = min(asked_at, batch.produced_until or asked_at)
                            self._note_caught_up(moment, has_problem=batch.problem is not None)
                        for partition in self._inputs.keys() & batch.caught_up_partitions:
                            self._inputs[partition].caught_up_at = asked_at
                        asked_at, is_first = self._shared.clock.now(), False
                    await asyncio.sleep(0)  # a source that never waits must not hold up the service
            finally:
                await self._in_time(source, "disconnect", batches.aclose())
        except (Exception, asyncio.CancelledError) as error:
            # Client libraries cancel their own futures when a connection is lost.
            if self._is_stopping:
                raise asyncio.CancelledError from error
            return await self._fail(error)
        if self.poll_seconds is None:
            return await self._fail(SourceError("the connection has ended"))
        await self._report(problem, timedelta(seconds=self.poll_seconds), is_partial=True)
        self._note_caught_up(asked_at - timedelta(seconds=source.lag_seconds), has_problem=problem is not None)
        return self.poll_seconds

    async def _tell_of_new_streams(self, source: Source) -> None:
        """Deadlines have not waited for the streams that only a backlog shows the source to have."""
        if len(source.other_streams) == len(self._named) or not self.stream:
            return
        known, self._named = {self.stream, *self._named}, tuple(source.other_streams)
        new, own = sorted(set(self._named) - known), next(self.progress(self._shared.clock.now()))
        is_behind = own.outage is not None and not own.is_starting
        if is_behind and await asyncio.to_thread(self._shared.intake.has_timed_without, new, known):
            self.reporter.event("source-warning", printable(_NOT_AWAITED.format(", ".join(new))), cause="new stream")

    def _follow_inputs(self, source: Source) -> None:
        """Joins must know of new partitions and streams before they get a document of these."""
        keys: Collection[int | None] = source.partitions or (None,)
        if self._inputs.keys() != set(keys) or self._stream_count != len(source.other_streams):
            self._inputs = {key: self._inputs.get(key) or self._input(key) for key in keys}
            self._stream_count = len(source.other_streams)
            self._shared.intake.note_new_inputs()

    def _input(self, partition: int | None) -> Input:
        return Input(f"{self.name}\n{self.stream}\n{partition}")

    def _note_caught_up(self, moment: datetime, *, has_problem: bool) -> None:
        for each in self._inputs.values():
            each.caught_up_at = moment
        self.health.note_caught_up(moment, has_problem=has_problem)
        self._note_moved()

    def _note_moved(self) -> None:
        self._moved_at = time.monotonic()
        self.reporter.end("source-stuck", cause="idle")

    def check_progress(self) -> None:
        """Report a source that is stuck. Call it every few seconds."""
        if (source := self._source) is None or not self.is_inbound:
            return
        now, positions = time.monotonic(), sum(each.position for each in self._inputs.values())
        interval = max(self.poll_seconds or 0, source.producer_seconds, source.delay_seconds)
        if positions != self._positions:
            self._positions = positions
            self._note_moved()
        elif self._moved_at is None or self.health.failures:
            self._moved_at = now
        elif now - self._moved_at > _STUCK_SECONDS + 2 * interval:
            self.reporter.begin("source-stuck", _STUCK, cause="idle")

    async def _first_batches(self, source: Source, first_poll: FirstPoll) -> AsyncGenerator[MessageBatch]:
        """The batches of a poll that does not notify. If the service fails or stops, the next poll goes on with that.

        An error of the source after a batch ends it: the fault may last, and nothing would ever notify.
        """
        asked_at, has_begun = self._shared.clock.now(), False
        try:
            async with aclosing(source.batches()) as batches:
                async for batch in batches:
                    if not (has_begun or first_poll.is_over):
                        await _written(first_poll.begin, asked_at)
                    has_begun = True
                    yield batch
        except Exception as error:
            if has_begun and not isinstance(error, DATABASE_ERRORS):
                await self._end_first_poll()
            raise
        await self._end_first_poll()

    async def _end_first_poll(self) -> None:
        if self._first_poll is not None:
            await _written(self._first_poll.end)
            self._first_poll = None

    def unpacks(self, message: Message) -> bool:
        """Whether it would unpack a message, or split it into records."""
        decoder = self._decoder
        return decoder is not None and (decoder.reader.record is not None or is_packed(message.payload or b""))

    async def publish_again(self, message: Message, *, extracts: bool) -> Published | DeadLetter:
        """Publish the documents in the message of a dead letter. Returns the first result, or why there is none.

        If it `extracts`, the message is JSON that holds or links to files.
        Raises `InvalidFieldError` if nothing of it is new, and what `Intake.publish` raises.
        """
        assert self._decoder is not None
        files: list[Message | Document] = [message]
        if extracts and self.extractor is not None:
            files = [each async for portion in self.extractor.portions(files) for each in portion]
        # Nothing is written while all of it fails, so that the dead letter does not multiply.
        first = await asyncio.to_thread(next, self._decoder.portions(files), list[Message | Document]())
        if faults := _faults(files) or (_faults(first) if len(_faults(first)) == len(first) else []):
            return faults[0]
        policy, results = MESSAGES if self.poll_seconds is None else FILES, list[Published]()
        await self._shared.intake.publish(files, self.stream, policy, decoder=self._decoder, results=results)
        if not results:
            raise InvalidFieldError("its file has no document that is new to the stream; discard the dead letter")
        return results[0]

    def progress(self, now: datetime) -> Iterator[SourceProgress]:
        """How far it has been read, for each of its streams. Thread-safe."""
        health, outage, is_starting = self.health, None, False
        caught_up_at, failing_since = health.caught_up_at, health.failing_since
        since = caught_up_at or health.started_at
        is_overdue = self._is_overdue(now - since)
        if failing_since is not None:
            outage = Outage("backlog" if health.is_answering and caught_up_at is None else "failing", failing_since)
        elif caught_up_at is None or is_overdue:
            outage, is_starting = Outage("backlog", since), not is_overdue
        others = tuple(self._source.other_streams) if self.stream and self._source is not None else ()
        lost, inputs = health.loss(now), tuple(self._inputs.values())
        for stream in dict.fromkeys((self.stream or None, *others)):
            own = outage and replace(outage, source=self.name, stream=stream)
            loss = None if lost is None else Outage("lost", *lost, self.name, stream)
            yield SourceProgress(
                self.name,
                stream,
                caught_up_at,
                own,
                is_starting,
                loss,
                inputs,
                self._overdue_seconds,
                health.entry_failed_at,
            )

    @property
    def _overdue_seconds(self) -> float:
        interval = self.poll_seconds or (0 if self._source is None else self._source.producer_seconds)
        return 2 * interval + _OVERDUE_SECONDS

    def _is_overdue(self, unread_for: timedelta) -> bool:
        return unread_for.total_seconds() > self._overdue_seconds

    def _backlog_since(self) -> datetime | None:
        """Since when documents may have waited, if the source is overdue, catches up, or retries single entries."""
        caught_up_at, failing_since = self.health.caught_up_at, self.health.failing_since
        if caught_up_at is not None and not self._is_overdue(self._shared.clock.now() - caught_up_at):
            return failing_since
        since = self.health.unread_since(None if self.memory is None else self.memory.succeeded_at)
        return min(since, failing_since or since)

    async def _in_time[T](self, source: Source, action: str, step: Awaitable[T]) -> T:
        """Await a step of the source. After its timeout the step is cancelled, and again if its clean-up hangs too."""
        limit = asyncio.timeout(seconds := source.timeout_seconds)
        try:
            async with asyncio.timeout(None if seconds is None else seconds + _CLOSE_SECONDS), limit:
                with self._threads.used_by(source):
                    return await step
        except TimeoutError:
            if not limit.expired():
                raise
            raise SourceError(
                f"it did not {action} within {seconds:g} s, which is its connector's time limit"
            ) from None

    async def _read_in_task(self) -> float:
        """A source may cancel the task that it runs in, as its `TaskGroup` does. That must not look like a shutdown."""
        reading = asyncio.create_task(self.read())
        try:
            return await asyncio.shield(reading)
        finally:
            if not reading.done():
                self._is_stopping = True
                reading.cancel()
                await asyncio.wait([reading], timeout=_CLOSE_SECONDS)

    async def _publish(self, batch: MessageBatch) -> None:
        """While the service is busy or a link fails, the batch waits, and the source is asked for nothing more.

        The records of a polled batch are one snapshot.
        """
        if not (messages := [self._shared.intake.named(each, self.stream) for each in batch.messages]):
            return
        snapshot = batch.records or (self._records if isinstance(self._records, SnapshotRecords) else None)
        if snapshot is not None:
            snapshot.discard()
            is_known = any(isinstance(each, Message) and each.since for each in messages)
            await asyncio.to_thread(snapshot.begin, batch.snapshot_of, was_in_source=is_known)
            snapshot.note_faults(messages)
        first = messages[0]
        if self.extractor is None:
            self.health.duplicates += await self._commit(messages, batch)
        else:
            async for files in self.extractor.portions(messages, self._note_retry):
                if snapshot is not None and files:
                    snapshot.note_faults(files)
                    first = files[0]
                self.health.duplicates += await self._commit(files, batch)
        if snapshot is not None and batch.is_whole_snapshot:
            root = await asyncio.to_thread(root_digest, first.payload or b"", self._shared.settings.broker.limits)
            await asyncio.to_thread(snapshot.end, root)
            await _written(snapshot.save)
        elif snapshot is not None:
            await _written(snapshot.prune)

    async def _commit(self, messages: Sequence[Message | Document], batch: MessageBatch) -> int:
        """Publish messages of a batch; returns the number of duplicates."""
        attempts, first_poll = 0, self._first_poll
        if batch.is_backlog is not None and self.memory is not None:
            first_poll = FirstPoll(self._shared, self.memory) if batch.is_backlog else None
        mark = None if first_poll is None or first_poll.is_over else first_poll.mark
        # A fault may last. If such a batch counted as progress, the source's hold would never end.
        inputs = self._inputs if batch.is_in_order or (batch.is_progress and batch.problem is None) else {}
        records = batch.records or self._records
        while messages:
            try:
                if records is not None:
                    records.discard()
                async with self._workers:
                    duplicates = await self._shared.intake.publish(
                        messages, self.stream or None, batch.policy, before=batch.before_commit, decoder=self._decoder,
                        is_polled=self.poll_seconds is not None, mark=mark, inputs=inputs,
                        is_in_order=batch.is_in_order,
                        backlog_since=self._backlog_since() if mark is None else None,
                        select=None if records is None else records.without_repeats,
                    )  # fmt: skip
                    if records is not None:
                        await _written(records.save)
            except BusyError:
                attempts += 1
                await asyncio.sleep(_BUSY.seconds(attempts))
            else:
                return 0 if attempts else duplicates  # an earlier attempt may have stored some
        return 0

    async def _note_retry(self, reason: str) -> None:
        async with self._reporting:
            await self._report(f"a download is tried again: {reason}", _NEXT_REPORT, is_partial=True)
        self._report_at = 0.0  # the end of the batch clears that

    async def _note_working(self, batch: MessageBatch, connected_seconds: float) -> None:
        if self.health.failures and not batch.messages and connected_seconds < _RECOVERY_SECONDS:
            return
        if batch.marks or batch.problem or self.health.is_disconnected or time.monotonic() >= self._report_at:
            self._report_at = time.monotonic() + _REPORT_SECONDS
            await self._report(batch.problem, _NEXT_REPORT, is_partial=True)

    async def _fail(self, error: BaseException) -> float:
        """Report an error; returns the backoff."""
        source, memory = self._source, self.memory
        reason = None if source is None else source.explain(error)
        if reason is None and not self.health.failures and failure_of(error) != "unavailable":
            _logger.error("reading %s failed", self.health.name, exc_info=error)
        # The backoff of a polled source goes on after a restart.
        failures = self.health.failures if memory is None or self.poll_seconds is None else memory.failures
        if source is not None and source.backoff is not None:
            backoff = source.backoff
        elif (interval := self.poll_seconds) is None:
            backoff = _RECONNECTING
        else:
            backoff = Backoff(interval, None if source is None else max(interval, _LONGEST_BACKOFF_SECONDS))
        asked = error.retry_after if isinstance(error, SourceError) else None
        wait = asked or timedelta(seconds=backoff.seconds(failures + 1))
        # The text of an unexpected error may hold a secret.
        detail = getattr(error, "orig", error) if isinstance(error, DATABASE_ERRORS) else "the log has the details"
        message = reason or f"{type(error).__name__}: {detail}"
        await self._report(message, wait, is_partial=False, lacks_producer=isinstance(error, NoProducerError))
        return wait.total_seconds()

    async def _report(
        self, error: str | None, wait: timedelta, *, is_partial: bool, lacks_producer: bool = False
    ) -> None:
        error = error and printable(error)
        self.health.note(error, is_partial=is_partial, lacks_producer=lacks_producer)
        try:
            if self.memory is not None:
                self.memory.has_masked = self._masker.has_masked
                async with self._workers:
                    await _written(partial(self.memory.keep, error, wait, is_partial=is_partial))
        except Exception as failure:  # noqa: BLE001  the store may be what failed
            if error is None or failure_of(failure) != "unavailable":  # otherwise each retry would log the outage
                cause = getattr(failure, "orig", failure)
                _logger.warning("the state of %s cannot be saved: %s", self.health.name, cause)

    async def _close(self) -> None:
        try:
            if self._source is not None:
                with self._threads.used_by(self._source):
                    await asyncio.wait_for(self._source.close(), _CLOSE_SECONDS)
        except Exception:
            _logger.exception("closing %s failed", self.health.name)
