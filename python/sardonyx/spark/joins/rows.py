"""The output of joins, as rows of `frames.ROWS`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import pyarrow as pa

from sardonyx import _core
from sardonyx.joins.output import JoinOutput, sharing
from sardonyx.notification_ids import NotificationIds
from sardonyx.spark.column.task import notification_columns
from sardonyx.spark.joins.frames import ROWS
from sardonyx.spark.schemas import REASON, arrow_type
from sardonyx.spark.worker import structs

__all__ = ["error_rows", "joined_rows"]

DERIVED_BYTES = 1024 * 1024
"""Derived documents are matched in portions whose rows have about this size."""


def joined_rows(
    index: _core.Index,
    document_ids: pa.Array | None,
    output: JoinOutput,
    rule: NotificationIds,
    arrival_us: int | None,
) -> Iterator[pa.RecordBatch]:
    """The output of some documents, or of an advance without any, as rows of `ROWS`.

    The first batch has the notifications and the second the errors. The others come from matching derived documents.
    """
    yield _rows(output.notifications, **output.columns())
    yield _errors(output.named_errors(document_ids))
    derived, count = output.derived.append_column("uncertainty", output.derived_uncertainties()), 16
    for shares, first, end in sharing(derived.column("budget").to_pylist()):
        rest = derived.slice(first, end - first)
        while part := rest.slice(0, count):
            yield from (rows := list(_matched(index, part, shares, rule, arrival_us)))
            rest = rest.slice(len(part))
            count = max(1, min(2 * count, len(part) * DERIVED_BYTES // (1 + sum(each.nbytes for each in rows))))


def _matched(
    index: _core.Index, documents: pa.RecordBatch, shares: int, rule: NotificationIds, arrival_us: int | None
) -> Iterable[pa.RecordBatch]:
    """What filters and transformations say of documents that joins made; each may cost one part of `shares`."""
    found, errors = map(
        pa.record_batch,
        index.match_batch(documents["payload"], documents["stream"], threads=1, sharing=shares, arrivals_us=arrival_us),
    )
    ids = documents.column("document_id")
    columns = notification_columns(documents, found, rule)
    inherited = {name: documents[name].take(found["document"]) for name in ("document_id", "uncertainty")}
    yield _rows(pa.record_batch(columns), **inherited, kind=pa.repeat("match", len(found)))
    yield error_rows(ids, errors)


def error_rows(document_ids: pa.Array, errors: pa.RecordBatch) -> pa.RecordBatch:
    """Errors whose column `document` indexes `document_ids`."""
    return _errors(errors, document_id=document_ids.take(errors.column("document")))


def _errors(errors: pa.RecordBatch, **columns: pa.Array) -> pa.RecordBatch:
    return _rows(errors.drop_columns("kind"), error=structs(errors, arrow_type(REASON)), **columns)


def _rows(found: pa.RecordBatch, **columns: pa.Array) -> pa.RecordBatch:
    """Rows of `ROWS`: the given columns, those of `found`, and nulls elsewhere."""
    arrays = []
    for field in ROWS:
        array = columns.get(field.name)
        if array is None and field.name in found.schema.names:
            array = found.column(field.name)
        arrays.append(pa.nulls(found.num_rows, field.type) if array is None else array.cast(field.type))
    return pa.record_batch(arrays, schema=ROWS)
