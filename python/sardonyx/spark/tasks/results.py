"""The rows that a worker makes of its documents: notifications, or the tables of `sardonyx convert`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark import Accumulator, TaskContext

from sardonyx.broker import QuietBroker
from sardonyx.fields import FieldTally
from sardonyx.inputs.file_batches import batches
from sardonyx.inputs.files import Run
from sardonyx.inputs.rows import Rows
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.spark.column.answers import _not_utf8, _unreadable
from sardonyx.spark.column.compressed import unpacked
from sardonyx.spark.column.findings import Findings
from sardonyx.spark.column.task import ColumnTask
from sardonyx.spark.schemas import JOINED, REASON, arrow_type
from sardonyx.spark.tasks.matching import matched
from sardonyx.spark.worker import OUTPUT_BYTES, structs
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

    def matches(self, documents: Iterator[Run]) -> Iterator[pa.RecordBatch]:
        """The columns `document_id` and `matches`."""
        return matched(self.task, batches(documents), self.arrival_us)

    def __call__(self, documents: Iterator[Run], counts: Counter[str]) -> Iterator[NamedRows]:
        """The rows of `result_rows` without fields, and the `MATCH_COUNTS`."""
        for batch in self.matches(documents):
            ids, (notifications, errors, undecided) = batch["document_id"], batch["matches"].flatten()
            pairs = _elements(undecided)
            pairs = pairs.append_column("error", structs(pairs, arrow_type(REASON)))
            notified = notifications.value_parent_indices()
            outcomes = {
                "notifications": (notified, _elements(notifications)),
                "undecided_pairs": (undecided.value_parent_indices(), pairs),
                "dead_letters": (pc.indices_nonzero(errors.is_valid()), pa.record_batch({"error": errors.drop_null()})),
            }
            counts.update(documents=len(ids), matched_documents=len(notified.unique()))
            # In slices, because each row takes a copy of its document's id.
            step = max(OUTPUT_BYTES // (pc.max(pc.binary_length(ids)).as_py() or 1), 1)
            for name, (parents, rows) in outcomes.items():
                counts[name] += len(rows)
                for start in range(0, len(rows), step):
                    part = rows.slice(start, step).append_column("document_id", ids.take(parents.slice(start, step)))
                    yield "", pa.Table.from_struct_array(structs(part, _RESULT))


def _elements(lists: pa.ListArray) -> pa.RecordBatch:
    """The structs in lists, as rows. In PyArrow 18, `from_struct_array` ignores the length of a slice."""
    return pa.record_batch(lists.flatten().flatten(), schema=pa.schema(lists.type.value_type))


@dataclass(frozen=True, slots=True)
class TableTask:
    """Parses each document once, for the rows of all tables."""

    converter: Converter
    findings: Accumulator[Any]
    """The collector of `DocumentAdvice`."""

    def __call__(self, documents: Iterator[Run], counts: Counter[str]) -> Iterator[NamedRows]:
        """The rows, and the `TABLE_COUNTS`."""
        limits, tally = self.converter.reader.limits, FieldTally(self.converter.fields)
        broker = QuietBroker(BrokerSettings(limits=limits, threads=1))
        broker._repairer.logs = False
        for report, tables, _features in self.converter.convert(batches(_decompressed(documents, limits)), broker):
            tally.add(report.fields, report.errors, report.field_errors)
            counts.update(documents=report.documents, dead_letters=len(report.errors))
            counts.update(field_errors=len(report.field_errors or ()))
            for name, rows in tables:
                counts["rows"] += 0 if name == DEAD_LETTERS else len(rows)
                yield name, rows
        context = TaskContext.get()
        self.findings.add([(context and context.partitionId(), Findings(broker._repairer.tally, tally))])


def runs_of(documents: Iterable[pa.RecordBatch]) -> Iterator[Run]:
    """The documents in the columns `document_id`, `payload`, `stream` and perhaps `error` of `source_documents`."""
    for batch in documents:
        invalid = _not_utf8(batch, "payload") | _unreadable(batch)
        reasons = {row: {"kind": kind, "message": message} for row, (kind, message) in invalid.items()}
        if "error" in batch.schema.names:
            failed = pc.indices_nonzero(batch["error"].is_valid()).to_pylist()
            reasons |= zip(failed, batch["error"].drop_null().to_pylist(), strict=True)
        yield from _with_letters(Rows("", None, 1, batch), reasons)


def _decompressed(runs: Iterable[Run], limits: Limits) -> Iterator[Run]:
    """The payloads of tables and topics may be compressed, as for the matching column."""
    limit_fields = limits.model_dump()
    for run in runs:
        if not (isinstance(run, Rows) and {"document_id", "payload"} <= {*run.columns.schema.names}):
            yield run
            continue
        first = run.first
        for part, failed in unpacked(run.columns.select(["document_id", "payload"]), limit_fields):
            reasons = {row: {"kind": error.kind, "message": error.message} for row, error in failed.items()}
            yield from _with_letters(run._replace(first=first, columns=part), reasons)
            first += len(part)


def _with_letters(rows: Rows, reasons: dict[int, dict[str, Any]]) -> Iterator[Run]:
    """The rows, with a dead letter in the place of each row that has a reason."""
    start = 0
    for row in sorted(reasons):
        if row > start:
            yield rows.slice(start, row - start)
        name = rows.columns["document_id"].slice(row, 1).cast(pa.large_string()).cast(pa.large_binary())[0].as_py()
        yield DeadLetter(document_id=None if name is None else name.decode(errors="backslashreplace"), **reasons[row])
        start = row + 1
    if start < len(rows.columns):
        yield rows.slice(start, len(rows.columns) - start)
