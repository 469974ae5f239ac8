"""The work of one task of `read`."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass

import pyarrow as pa

from sardonyx.inputs.documents import FileReader
from sardonyx.spark.accumulators import task_log
from sardonyx.spark.column.findings import RESCUED, SUMMARY
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.sources.files import TaskInput
from sardonyx.spark.tasks.flat_rows import FlatRows
from sardonyx.spark.tasks.matching import matched

__all__ = ["ReadTask"]

_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class ReadTask:
    """Matches and casts, with one parse of each document. Thread-safe and picklable."""

    reader: FileReader
    match: MatchTask
    layout: FlatRows
    now_us: int
    """The value of `current-dateTime()` outside a stream."""
    warns_in_rows: bool = False
    """Whether the task's warnings become rows, which are all that reaches a client of Spark Connect."""
    is_drafted: bool = False
    """Whether the fields come from a sample, so that the count of rescued values is such a warning too."""

    def __call__(self, documents: TaskInput) -> Iterator[pa.RecordBatch]:
        """The rows of one task."""
        if not self.warns_in_rows:
            yield from self._rows(documents)
            return
        with task_log() as log:
            log.addFilter(self._gives_row)
            yield from self._rows(documents)
        if log.messages:
            yield self.layout.warning_rows(log.messages)

    def _gives_row(self, record: logging.LogRecord) -> bool:
        """With rows for summaries, sound documents would add error rows to every task and micro-batch."""
        marks = vars(record).keys()
        return marks.isdisjoint(SUMMARY) or (self.is_drafted and not marks.isdisjoint(RESCUED))

    def _rows(self, documents: TaskInput) -> Iterator[pa.RecordBatch]:
        errors, example = 0, None
        for batch in matched(self.match, documents, documents.now_us or self.now_us, self.reader):
            for rows in self.layout(batch):
                if failed := len(rows) - rows[self.layout.error_column].null_count:  # a part has only errors, or none
                    errors, example = errors + failed, example or rows["document_id"][0].as_py()
                yield rows
        if errors:
            _LOG.warning("rows with an error in a task: %s, such as that of %r", f"{errors:,}", example, extra=SUMMARY)
