"""The work of one task of `read`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import pyarrow as pa

from sardonyx.inputs.file_batches import Batch
from sardonyx.spark.accumulators import task_log
from sardonyx.spark.column.findings import is_summary
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.sources.reader import SplitReader
from sardonyx.spark.sources.splits import Split
from sardonyx.spark.tasks.flat_rows import FlatRows
from sardonyx.spark.tasks.matching import matched
from sardonyx.tables.converter import bounded_batches

__all__ = ["ReadTask"]


@dataclass(frozen=True, slots=True)
class ReadTask:
    """Reads, matches and casts, with one parse of each document. Thread-safe and picklable."""

    source: SplitReader
    match: MatchTask
    layout: FlatRows
    warns_in_rows: bool = False
    """Whether the task's warnings become rows, which are all that reaches a client of Spark Connect."""

    def __call__(self, splits: Iterable[Split], now_us: int) -> Iterator[pa.RecordBatch]:
        """The rows of some splits. `now_us` is the value of `current-dateTime()`."""
        return self.rows(self.source.batches(splits), now_us)

    def rows(self, batches: Iterable[Batch], now_us: int) -> Iterator[pa.RecordBatch]:
        """The rows of documents that have been read."""
        if not self.warns_in_rows:
            yield from self._rows(batches, now_us)
            return
        with task_log() as log:
            # Otherwise sound documents would add error rows to every task and micro-batch.
            log.addFilter(lambda record: not is_summary(record))
            yield from self._rows(batches, now_us)
        if log.messages:
            yield self.layout.warning_rows(log.messages)

    def _rows(self, batches: Iterable[Batch], now_us: int) -> Iterator[pa.RecordBatch]:
        for documents in matched(self.match, bounded_batches(batches, self.match.fields), now_us, self.source.reader):
            yield from self.layout(documents)
