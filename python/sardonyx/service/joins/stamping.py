"""Gives undated documents the time of their arrival, in the order in which the joins will get them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from types import MappingProxyType
from typing import NamedTuple

import pyarrow.compute as pc

from sardonyx.inputs.columns import DocumentColumns
from sardonyx.inputs.items import numbers
from sardonyx.joins.undated import ArrivalClock, is_undated
from sardonyx.model import Document, Stamp, to_microseconds
from sardonyx.service.clock import Clock
from sardonyx.service.joins.time.input_reports import BatchProgress
from sardonyx.service.joins.time.read_notes import ReadNotes
from sardonyx.settings import JoinSettings
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.pipelines import Unjoined

__all__ = ["Stamped", "Stamper"]


class Stamped(NamedTuple):
    """The documents of one request, ready for publishing. Only the joins read the other fields."""

    documents: Sequence[Document]
    is_dated: Mapping[str, bool] = MappingProxyType({})
    """By stream, whether all its documents have stated their own time."""
    progress: BatchProgress | None = None
    """Given for the documents of a source."""

    def part(self, rows: slice) -> Stamped:
        """The same request with only some of its documents."""
        is_last = rows.stop == len(self.documents)
        if is_last and not rows.start:
            return self
        progress = self.progress
        if progress is not None and not is_last:
            # The source's progress holds only once its last document is written.
            progress = progress._replace(largest_us={})
        return Stamped(self.documents[rows], self.is_dated, progress)


class Stamper:
    """Stamps undated documents. The stamps are stored with the documents, because a replay of the joins needs them.

    Use it on the event loop, and hand its results to the publishing thread without waiting in between. Documents
    that overtook each other would make each other late.
    """

    def __init__(self, settings: JoinSettings, clock: Clock, notes: ReadNotes) -> None:
        self._settings = settings
        self._clock = clock
        self._notes = notes
        self._arrival_clock = ArrivalClock(settings.ahead)

    async def stamp(self, documents: Sequence[Document], progress: BatchProgress | None) -> Stamped:
        """Stamp the new documents of one request, and note how their streams get documents."""
        if progress is not None:
            undated = {document.stream or "" for document in documents if is_undated(document, self._settings)}
            await self._notes.note_undated(undated, progress.backlog_since)
            if not progress.is_in_order:
                self._notes.note_unordered({document.stream or "" for document in documents})
        if isinstance(documents, DocumentColumns):
            stamped = self._stamp_columns(documents, progress)
        else:
            stamped = self._stamp_objects(documents, progress)
        if progress is None:
            self._notes.note_published(stamped.is_dated)
        return stamped

    def _stamp_columns(self, documents: DocumentColumns, progress: BatchProgress | None) -> Stamped:
        is_declared = documents.stream in (self._settings.timestamps or ())
        undated_count = 0 if is_declared else documents.times_us.null_count
        if undated_count:
            stamps = pc.add(numbers(0, undated_count), self._first_stamp_us(undated_count))
            is_stamped = documents.times_us.is_null()
            times_us = pc.replace_with_mask(documents.times_us, is_stamped, stamps)
            documents = replace(documents, times_us=times_us, is_stamped=is_stamped)
        return Stamped(documents, {documents.stream or "": not undated_count}, progress)

    def _stamp_objects(self, documents: Sequence[Document], progress: BatchProgress | None) -> Stamped:
        dated = list(documents)
        is_dated: dict[str, bool] = {}
        undated_positions = []
        for position, document in enumerate(dated):
            if is_undated(document, self._settings):
                undated_positions.append(position)
                is_dated[document.stream or ""] = False
            elif document.stream != NOTICES and not prefix_in(document.stream):
                is_dated.setdefault(document.stream or "", True)
        if undated_positions:
            for time_us, position in enumerate(undated_positions, self._first_stamp_us(len(undated_positions))):
                dated[position] = replace(dated[position], timestamp=Stamp.at(time_us))
        return Stamped(dated, is_dated, progress)

    async def stamp_stored(self, page: Unjoined, backlog_since: datetime | None) -> Unjoined:
        """A pipeline's page whose undated documents have the current time, and are therefore its last ones."""
        undated_streams = {
            document.stream or ""
            for _, document in page.documents
            if is_undated(document, self._settings) or isinstance(document.timestamp, Stamp)
        }
        await self._notes.note_undated(undated_streams, backlog_since)
        self._notes.note_unordered(undated_streams)  # Spark's tasks store their documents in any order
        undated = {number: document for number, document in page.documents if is_undated(document, self._settings)}
        if not undated:
            return page
        rows = [row for row in zip(page.documents, page.times_us, strict=True) if row[0][0] not in undated]
        stamps = {}
        for time_us, (number, document) in enumerate(undated.items(), self._first_stamp_us(len(undated))):
            stamps[number] = Stamp.at(time_us)
            rows.append(((number, replace(document, timestamp=stamps[number])), time_us))
        return page._replace(
            documents=[numbered for numbered, _ in rows], times_us=[time_us for _, time_us in rows], stamps=stamps
        )

    def _first_stamp_us(self, count: int) -> int:
        """Reserve `count` consecutive microseconds, and return the first."""
        return self._arrival_clock.stamp(to_microseconds(self._clock.now()), count)
