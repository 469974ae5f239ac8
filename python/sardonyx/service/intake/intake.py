"""`Intake`: publishes the messages of the service's sources."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

from sardonyx.inputs.messages import Message
from sardonyx.joins.reception import is_too_far_ahead
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.intake.decoding import Decoder
from sardonyx.publishing.intake.policy import MESSAGES, Policy
from sardonyx.publishing.intake.reader import Brought, DocumentPreparer, letter_times
from sardonyx.service.intake.stage import PublishingStage
from sardonyx.service.joins import BatchProgress, Input
from sardonyx.store import sources
from sardonyx.store.db.failures import retried
from sardonyx.store.outlines import Outlines
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Published
from sardonyx.store.refusals import around_refusals
from sardonyx.store.service.maintenance.retention import delete_dead_letter
from sardonyx.store.service.pipelines import Unjoined

__all__ = ["Intake"]

_AT_A_TIME = 100


class _Publication(NamedTuple):
    """How the messages of one call of `Intake.publish` are committed. The fields are its arguments."""

    stream: str | None
    policy: Policy
    source: str | None
    """The name of the source whose decoder has decoded the messages."""
    before: Callable[[Sequence[Document]], None] | None
    results: list[Published] | None
    is_polled: bool
    mark: Callable[[Sequence[Document]], list[Document]] | None
    inputs: Mapping[int | None, Input]
    is_in_order: bool
    backlog_since: datetime | None


class Intake(DocumentPreparer):
    """Thread-safe; the synchronous methods may block, unless they say so."""

    def __init__(self, publishing: PublishingStage) -> None:
        super().__init__(publishing.population, publishing.tenants, publishing.joins.status)
        self._publishing = publishing
        self._join_status = publishing.joins.status
        self.conditions = publishing.conditions

    @property
    def orders_polls(self) -> bool:
        """Whether the documents of a polled batch are published in the order of their times. Does not block."""
        return self._join_status.has_joins

    def note_new_inputs(self) -> None:
        """Have the progress of the sources read again before the next document is joined. Does not block."""
        self._publishing.joins.reread_progress()

    def has_deadlines(self) -> bool:
        """Whether any join needs time to pass. Does not block."""
        return self._join_status.has_deadlines

    def has_timed_without(self, new: Collection[str], known: Collection[str]) -> bool:
        """Whether time has passed for joins that read any of some `new` streams, and no `known` one. It blocks."""
        return self._join_status.has_timed_without(new, known)

    def undated_for_joins(self, documents: Sequence[Document]) -> list[Document]:
        """Those of some documents that a join reads, and that state no timestamp for it."""
        if not (documents and self._joins.has_joins):
            return []
        dated = self.event_times(documents)
        undated = [each for at, each in enumerate(documents) if at not in dated]
        return [undated[at] for at in self._join_status.readers(undated)]

    def last_number(self) -> int:
        """The number of the newest document, for `Message.since`; 0 if there is none."""
        newest = Queries(self._store).documents(limit=1)
        return newest[0].number if newest else 0

    async def publish(
        self,
        messages: Sequence[Message | Document],
        stream: str | None,
        policy: Policy = MESSAGES,
        *,
        before: Callable[[Sequence[Document]], None] | None = None,
        decoder: Decoder | None = None,
        select: Callable[[Sequence[Message | Document]], list[Message | Document]] | None = None,
        results: list[Published] | None = None,
        is_polled: bool = False,
        mark: Callable[[Sequence[Document]], list[Document]] | None = None,
        inputs: Mapping[int | None, Input] | None = None,
        is_in_order: bool = True,
        backlog_since: datetime | None = None,
    ) -> int:
        """Commit the new documents and the dead letters of a source's messages; returns the number of duplicates.

        A `Document` is the result of an earlier `read`. `before` may block, and gets the new documents just before they
        are stored. A `decoder` unpacks and splits the messages first. `results` gets what became of each new document.
        If the source `is_polled`, the documents are sorted by time, so that none makes another late for joins. `mark`
        may block, and replaces the new documents. `inputs`, by `Message.partition`, get the progress; `is_in_order` is
        that of `MessageBatch`.
        `select` may block, and leaves out decoded messages, which count as duplicates.
        `backlog_since` is as in `BatchProgress`.
        Raises `OSError` if the disk is nearly full, `BusyError`, and `InvalidFieldError` if only the service may
        publish to `stream`. After an error, the same messages can be published again.
        """
        self._publishing.tenants.require_open(stream)
        how = _Publication(
            stream,
            policy,
            source=None if decoder is None else decoder.source,
            before=before,
            results=results,
            is_polled=is_polled,
            mark=mark,
            inputs=inputs or {},
            is_in_order=is_in_order,
            backlog_since=backlog_since,
        )
        if decoder is None or not (select or decoder.is_needed(messages)):
            return await self._commit(messages, how)
        portions = decoder.portions(messages)
        duplicates = 0
        while portion := await asyncio.to_thread(next, portions, None):
            kept = portion if select is None else await asyncio.to_thread(select, portion)
            duplicates += len(portion) - len(kept) + await self._commit(kept, how)
        return duplicates

    async def accept(self, documents: Sequence[Document], read: BatchProgress | None = None) -> Sequence[Published]:
        """As `PublishingStage.accept`, and the dead letters of refused documents keep the event times.

        Publishing itself cannot tell these from the arrival times that it gives to undated documents.
        """
        published = await self._publishing.accept(documents, read)
        if times := letter_times(documents, published):
            await asyncio.to_thread(self._date_letters, times)
        return published

    async def join_stored(
        self, page: Unjoined, source: Input | None = None, backlog_since: datetime | None = None
    ) -> None:
        """As `Joins.join_stored`; that counts as progress of the `source`."""
        self._note_reading(filter(None, [source]))
        await self._publishing.joins.join_stored(page, backlog_since)

    def _date_letters(self, times: Mapping[int, datetime]) -> None:
        with self._store.writing() as connection:
            sources.date_letters(connection, times)

    async def _commit(self, messages: Sequence[Message | Document], how: _Publication) -> int:
        """As `publish`, for the decoded or faulty messages."""
        documents, faulty = await asyncio.to_thread(
            self.read_all, messages, how.stream, how.policy, is_polled=how.is_polled
        )
        duplicates = len(documents)
        for start in range(0, len(documents), _AT_A_TIME):
            some = documents[start : start + _AT_A_TIME]
            read = self._progress(some, how.inputs if how.is_in_order else {})
            read = read._replace(backlog_since=how.backlog_since, is_in_order=how.is_in_order)
            new = await asyncio.to_thread(self._new, some, how.policy)
            if new:
                if how.mark is not None:
                    new = await asyncio.to_thread(how.mark, new)
                if how.before is not None:
                    await asyncio.to_thread(how.before, new)
                self._note_reading(how.inputs[key] for key in how.inputs.keys() & {each.partition for each in some})
                published = await self._accept_new(new, read, how.policy)
                self.log_refusals(published)
                if how.results is not None:
                    how.results.extend(published)
                duplicates -= len(new)
            for own, time_us in read.largest_us.items():
                own.largest_us = time_us
        if faulty:
            await asyncio.to_thread(self._quarantine, faulty, how)
        return duplicates

    def _new(self, brought: Sequence[Brought], policy: Policy) -> list[Document]:
        """The new documents. Outlines of unwanted alerts are stored at once."""

        def attempt() -> list[Document]:
            new, outlines = self.new(brought, policy)
            Outlines(self.references.lookup.source).add([each.row() for each in outlines], self._tenants.now())
            return new

        return retried(lambda: around_refusals(attempt))

    async def _accept_new(self, documents: list[Document], read: BatchProgress, policy: Policy) -> list[Published]:
        """As `accept`. A document whose id another writer has taken since `_new` gets a longer one."""
        published = list(await self.accept(documents, read))
        for at, each in enumerate(published):
            if each.refused is not None and each.refused.kind == "document_differs" and each.dead_letter is not None:
                again = await asyncio.to_thread(self._new, [Brought(documents[at], 0, None)], policy)
                if again and again[0].document_id != each.document_id:
                    (published[at],) = await self._accept_new(again, read, policy)
                    await asyncio.to_thread(delete_dead_letter, self._store, each.dead_letter)
        return published

    def _quarantine(self, faulty: Sequence[tuple[Message, DeadLetter]], how: _Publication) -> None:
        with self._store.writing() as connection:
            self.quarantine(connection, faulty, how.stream, how.source)

    def _note_reading(self, inputs: Iterable[Input]) -> None:
        """An input whose hold has ended holds again from the first documents of its backlog on."""
        for each in inputs:
            each.position += 1
            if self._join_status.has_stopped_waiting_for(each):
                self.note_new_inputs()

    def _progress(self, brought: Sequence[Brought], inputs: Mapping[int | None, Input]) -> BatchProgress:
        """A timestamp in the future moves no watermark past the present, and none at all if joins refuse it."""
        now_us = time.time_ns() // 1000
        largest_us = dict[Input, int]()
        dated = [(each, each.time_us) for each in brought if each.time_us is not None]
        for each, time_us in dated:
            is_refused = is_too_far_ahead(self._settings.broker.joins, each.document.stream, time_us - now_us)
            if not is_refused and (own := inputs.get(each.partition)) is not None:
                known_us = largest_us.get(own, own.largest_us)
                read_us = min(time_us, now_us)
                largest_us[own] = read_us if known_us is None else max(known_us, read_us)
                own.disorder_us = max(own.disorder_us, largest_us[own] - read_us)
        return BatchProgress(largest_us, [time_us for each, time_us in dated if each.document.timestamp is None])
