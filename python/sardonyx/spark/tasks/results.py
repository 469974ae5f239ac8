"""The rows that a worker makes of its documents: notifications, or the tables of `sardonyx convert`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark import Accumulator, TaskContext

from sardonyx.broker import QuietBroker
from sardonyx.fields import FieldTally
from sardonyx.inputs.files import Run
from sardonyx.inputs.rows import Rows
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.spark.column.answers import _not_utf8, _unreadable
from sardonyx.spark.column.compressed import unpacked
from sardonyx.spark.column.findings import Findings
from sardonyx.spark.column.task import ColumnTask
from sardonyx.spark.schemas import FILE_PATH, JOINED, arrow_type
from sardonyx.spark.sources.files import TaskInput
from sardonyx.spark.tasks.batches import TaskBatch, TaskBatches
from sardonyx.spark.tasks.flat_rows import FlatRows
from sardonyx.spark.tasks.matching import matched
from sardonyx.spark.worker import structs
from sardonyx.tables.converter import Converter
from sardonyx.tables.layouts import DEAD_LETTERS, NamedRows

__all__ = ["MATCH_COUNTS", "RESULT_SCHEMAS", "TABLE_COUNTS", "ResultTask", "TableTask", "runs_of"]

MATCH_COUNTS = ("documents", "matched_documents", "notifications", "dead_letters", "undecided_pairs")
TABLE_COUNTS = ("documents", "rows", "dead_letters", "field_errors")

_RESULT = arrow_type(JOINED)
RESULT_SCHEMAS = {"": pa.schema(_RESULT)}
"""The results are one table, which has no folder of its own."""


@dataclass(frozen=True, slots=True)
class ResultTask:
    """Matches documents."""

    task: ColumnTask
    arrival_us: int

    def matches(self, documents: TaskInput) -> Iterator[pa.RecordBatch]:
        """The columns `document_id` and `matches`."""
        return matched(self.task, documents, self.arrival_us)

    def __call__(self, documents: TaskInput, counts: Counter[str]) -> Iterator[NamedRows]:
        """The rows of `result_rows` without fields, and the `MATCH_COUNTS`."""
        layout = FlatRows(None, None, has_subscriptions=True, error_column="error")
        for batch in self.matches(documents):
            notifications, errors, undecided = batch["matches"].flatten()
            notified = notifications.value_parent_indices()
            counts.update(documents=len(batch), matched_documents=len(notified.unique()), notifications=len(notified))
            counts.update(dead_letters=len(errors) - errors.null_count, undecided_pairs=len(undecided.flatten()))
            yield from (("", pa.Table.from_struct_array(structs(rows, _RESULT))) for rows in layout(batch))


@dataclass(frozen=True, slots=True)
class TableTask:
    """Parses each document once, for the rows of all tables."""

    converter: Converter
    findings: Accumulator[Any]
    """The collector of `DocumentAdvice`."""

    def __call__(self, documents: TaskInput, counts: Counter[str]) -> Iterator[NamedRows]:
        """The rows, and the `TABLE_COUNTS`."""
        limits, tally = self.converter.reader.limits, FieldTally(self.converter.fields)
        broker = QuietBroker(BrokerSettings(limits=limits, threads=1))
        broker._repairer.logs = False
        batches = TaskBatches(documents._replace(runs=_decompressed(documents.runs, limits)), self.converter.fields)
        for given in _with_distinct_ids(batches):
            batch, paths = given
            ((report, tables, _features),) = self.converter.convert([batch], broker)
            if split := batches.split(given, report.errors["document"].to_pylist()):
                batches.insert(given, {row: split.get(row) or [batch[row]] for row in range(len(batch))})
                continue
            tally.add(report.fields, report.errors, report.field_errors)
            counts.update(documents=report.documents, dead_letters=len(report.errors))
            counts.update(field_errors=len(report.field_errors or ()))
            for name, rows in tables:
                counts["rows"] += 0 if name == DEAD_LETTERS else len(rows)
                files = None if paths is None else paths.take(pc.index_in(rows["document_id"], batch.ids()))
                yield name, rows if files is None else rows.append_column(FILE_PATH, files)
        context = TaskContext.get()
        self.findings.add([(context and context.partitionId(), Findings(broker._repairer.tally, tally))])


def _with_distinct_ids(batches: Iterable[TaskBatch]) -> Iterator[TaskBatch]:
    """Rows find their paths by id, so files with equal ids are parted."""
    for batch in batches:
        if batch.paths is None or len(batch.documents.ids().unique()) == len(batch.documents):
            yield batch
        else:
            for start, end in pairwise([0, *pc.run_end_encode(batch.paths).run_ends.to_pylist()]):
                yield batch.slice(start, end - start)


def runs_of(documents: Iterable[pa.RecordBatch], paths: list[str] | None = None) -> Iterator[Run]:
    """The documents in the columns `document_id`, `payload`, `stream` and perhaps `error` of a `PipelineSource`."""
    for batch in documents:
        if paths is not None:
            paths += batch[FILE_PATH].to_pylist()
        invalid = _not_utf8(batch, "payload") | _unreadable(batch)
        reasons = {row: {"kind": kind, "message": message} for row, (kind, message) in invalid.items()}
        if "error" in batch.schema.names:
            failed = pc.indices_nonzero(batch["error"].is_valid()).to_pylist()
            reasons |= zip(failed, batch["error"].drop_null().to_pylist(), strict=True)
        yield from _with_letters(Rows("", None, 1, batch), reasons)


def _decompressed(runs: Iterable[Run], limits: Limits) -> Iterator[Run]:
    """The payloads of tables and topics may be compressed, as for the matching column."""
    for run in runs:
        if not (isinstance(run, Rows) and {"document_id", "payload"} <= {*run.columns.schema.names}):
            yield run
            continue
        first = run.first
        for part, failed in unpacked(run.columns.select(["document_id", "payload"]), limits):
            reasons = {row: {"kind": error.kind, "message": error.message} for row, error in failed.items()}
            yield from _with_letters(run._replace(first=first, columns=part), reasons)
            first += len(part)


def _with_letters(rows: Rows, reasons: dict[int, dict[str, Any]]) -> Iterator[Run]:
    """The rows, with a dead letter in the place of each row that has a reason."""
    letters = {}
    for row, reason in reasons.items():
        name = rows.columns["document_id"].slice(row, 1).cast(pa.large_string()).cast(pa.large_binary())[0].as_py()
        letters[row] = DeadLetter(
            document_id=None if name is None else name.decode(errors="backslashreplace"), **reason
        )
    return rows.with_letters(letters)
