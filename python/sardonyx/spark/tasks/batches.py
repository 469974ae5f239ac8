"""The batches of one task, to which the documents of a concatenated file are added after its parse has failed."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from itertools import repeat
from typing import NamedTuple

import pyarrow as pa

from sardonyx.fields import Fields
from sardonyx.inputs.file_batches import Batch, batches, row_count
from sardonyx.inputs.files import Run
from sardonyx.spark.sources.files import TaskInput
from sardonyx.tables.converter import bounded_batches

__all__ = ["TaskBatch", "TaskBatches"]

_LOG = logging.getLogger("sardonyx")


class TaskBatch(NamedTuple):
    """Documents, and the path of each document's file if paths are needed."""

    documents: Batch
    paths: pa.Array | None

    def slice(self, start: int, length: int) -> TaskBatch:
        """At most `length` of the rows."""
        paths = None if self.paths is None else self.paths.slice(start, length)
        return TaskBatch(self.documents.slice(start, length), paths)


class TaskBatches:
    """Batches whose fields take bounded memory. Not thread-safe."""

    def __init__(self, documents: TaskInput, fields: Fields | None) -> None:
        self._documents = documents
        self._fields = fields
        self._waiting = [self._batches(documents)]

    def __iter__(self) -> Iterator[TaskBatch]:
        while self._waiting:
            if (batch := next(self._waiting[-1], None)) is None:
                self._waiting.pop()
            else:
                yield batch

    def split(self, batch: TaskBatch, failed_rows: Iterable[int]) -> Mapping[int, Iterable[Run]]:
        """The documents of each failed row that is a concatenated file."""
        if (whole := self._documents.whole_files) is None:
            return {}
        files = ((row, batch.documents[row]) for row in failed_rows)
        return whole.reader.split_failed((each for each in files if each[1].document_id in whole.names), _LOG.warning)

    def insert(self, batch: TaskBatch, runs_by_row: Mapping[int, Iterable[Run]]) -> None:
        """Let these documents come next. Each has the path of its row in the batch."""
        paths: list[str] = []

        def runs() -> Iterator[Run]:
            for row, row_runs in runs_by_row.items():
                for run in row_runs:
                    if batch.paths is not None:
                        paths.extend(repeat(batch.paths[row].as_py(), row_count(run)))
                    yield run

        self._waiting.append(self._batches(TaskInput(runs(), None if batch.paths is None else paths)))

    def _batches(self, documents: TaskInput) -> Iterator[TaskBatch]:
        for batch in bounded_batches(batches(documents.runs), self._fields):
            yield TaskBatch(batch, None if documents.paths is None else documents.take_paths(len(batch)))
