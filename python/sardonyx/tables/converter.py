"""The step from a batch of documents to the rows of tables. It opens no file, and can be sent to other processes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.fields import Fields, FieldTally
from sardonyx.fields.declarations import each_field
from sardonyx.fields.details import LostDetails
from sardonyx.inputs.documents import WITH_ANCESTORS, FileReader
from sardonyx.inputs.file_batches import Batch, escaped
from sardonyx.inputs.files import with_hints
from sardonyx.inputs.items import numbers
from sardonyx.model import DeadLetter
from sardonyx.reports import MatchReport
from sardonyx.settings import Limits
from sardonyx.tables.layouts import DEAD_LETTERS, Layout, NamedRows

__all__ = [
    "Converted",
    "Converter",
    "bounded_batches",
    "document_letters",
    "document_rows",
    "field_tally",
    "parsed_rows",
    "with_flags",
]

_BATCH_CELLS = 2_000_000
"""A batch has at most so many documents times fields, since a null takes memory too."""
_BATCH_DOCUMENTS = 16_384
_DEAD_LETTERS_SCHEMA = pa.schema(
    [
        *((name, pa.string()) for name in ("document_id", "kind", "message", "field", "value")),
        *((name, pa.int64()) for name in ("line", "column")),
    ]
)


class Converted(NamedTuple):
    """The result for one batch."""

    report: MatchReport
    tables: Iterator[NamedRows]
    """The rows of the tables, in parts that are made on demand. No part is empty."""
    features: pa.Table | None
    """The findings of surveying fields, with the columns of `MatchReport.field_errors`."""


@dataclass(frozen=True, slots=True)
class Converter:
    """Parses each document once, for the rows of all tables and the dead letters. Thread-safe and picklable."""

    fields: Fields
    layout: Layout
    reader: FileReader
    """The reader of the documents. Dead letters give hints about its options."""
    arrival: datetime
    """The value of `current-dateTime()` in the fields."""
    names_flags: bool = False
    """Whether dead letters name the flags of `sardonyx convert`, rather than settings."""

    @property
    def schemas(self) -> dict[str, pa.Schema]:
        """The schema of each table, by its name."""
        return {**self.layout.schemas, DEAD_LETTERS: _DEAD_LETTERS_SCHEMA}

    def convert(self, batches: Iterable[Batch], broker: Broker) -> Iterator[Converted]:
        """Convert batches, in parts if large, with the limits and threads of a broker, which counts the repairs."""
        return (self._convert(batch, broker) for batch in bounded_batches(batches, self.fields))

    def _convert(self, batch: Batch, broker: Broker) -> Converted:
        documents, streams = batch.for_matching()
        report = broker._batches.match(
            documents, streams, self.arrival, None, broker.index.view(), fields=self.fields, name=batch.name
        )
        features = None
        if self.fields._survey is not None and (errors := report.field_errors) is not None:
            is_feature = pc.is_in(errors["kind"], pa.array(["feature", "detail"]))
            features = errors.filter(is_feature)
            report = replace(report, field_errors=errors.filter(pc.invert(is_feature)))
        return Converted(report, self._tables(batch, report), features)

    def _tables(self, batch: Batch, report: MatchReport) -> Iterator[NamedRows]:
        if (documents := document_rows(batch, report)).num_rows:
            yield from self.layout.tables(documents)
        if report.errors.num_rows or report.field_errors:
            yield DEAD_LETTERS, self._dead_letters(batch, report)

    def _dead_letters(self, batch: Batch, report: MatchReport) -> pa.Table:
        """The errors of documents and of fields, in the order of the documents."""
        schema = _DEAD_LETTERS_SCHEMA.set(0, pa.field("document", pa.uint32()))
        letters = document_letters(batch, report, self.reader)
        worded = with_flags if self.names_flags else str
        rows = [
            letter.error() | {"document": row, "message": worded(escaped(letter.message))} for row, letter in letters
        ]
        errors = pa.concat_tables([pa.Table.from_pylist(rows, schema), report.field_errors], promote_options="default")
        documents, *others = errors.sort_by("document").select(schema.names).columns
        return pa.table([batch.ids().take(documents), *others], schema=_DEAD_LETTERS_SCHEMA)


def with_flags(message: str) -> str:
    """A message with the flags of `sardonyx convert` in place of the settings that it advises.

    >>> with_flags("the setting limits.repair may help, or raise limits.depth")
    '--repair may help, or raise --limit depth'
    """
    message = re.sub(r"(?:the setting )?\blimits\.repair\b", "--repair", message).replace(
        "source.record (--record)", "--record"
    )
    message = re.sub(r"(?:the setting )?\blimits\.json_documents\b", "--limit json_documents=true", message)
    return re.sub(rf"\blimits\.(?=(?:{'|'.join(Limits.model_fields)})\b)", "--limit ", message)


def bounded_batches(batches: Iterable[Batch], fields: Fields | None) -> Iterator[Batch]:
    """The batches, in parts if their columns of fields would take much memory."""
    columns = 1 if fields is None else len(list(each_field(fields._columns)))
    most_rows = min(_BATCH_CELLS // columns + 1, _BATCH_DOCUMENTS)
    for batch in batches:
        yield from (batch.slice(start, most_rows) for start in range(0, len(batch), most_rows))


def parsed_rows(report: MatchReport) -> pa.Array:
    """The rows of the documents that could be parsed."""
    rows = numbers(0, report.documents)
    if not report.errors.num_rows:
        return rows
    failed = report.errors["document"].filter(report.errors["subscription_id"].is_null())
    return rows.filter(pc.invert(pc.is_in(rows, failed.cast(pa.int64()))))


def document_rows(batch: Batch, report: MatchReport, **keys: pa.Array) -> pa.Table:
    """For each document that could be parsed: its id, further `keys`, and its fields."""
    names, columns = ([], []) if report.fields is None else (report.fields.column_names, report.fields.columns)
    table = pa.table([batch.ids(), *keys.values(), *columns], ["document_id", *keys, *names])
    return table.take(parsed_rows(report)) if report.errors["subscription_id"].null_count else table


def document_letters(batch: Batch, report: MatchReport, reader: FileReader) -> Iterator[tuple[int, DeadLetter]]:
    """The row and the dead letter for each of `MatchReport.errors`."""
    if report.errors.num_rows:
        unread = batch.unread()
        for error in report.errors.to_pylist():
            row = error.pop("document")
            yield row, unread.get(row) or with_hints(DeadLetter(document_id=batch.name(row), **error), reader)


def field_tally(fields: Fields, reader: FileReader, options: str) -> FieldTally:
    """A tally whose advice suits the reader; `options` says where the user binds prefixes."""
    if reader.record is not None and not reader.has_ancestors:
        options += f"; to read the attributes around a record, write --record '{reader.record}{WITH_ANCESTORS}'"
    tally = FieldTally(fields, options)
    tally.details = LostDetails(fields._columns)  # each conversion logs its own losses
    return tally
