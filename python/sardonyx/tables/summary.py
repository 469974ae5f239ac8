"""The counts of a conversion, and the warnings at its end."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.inputs.repair.tally import RepairTally
from sardonyx.model import DeadLetter
from sardonyx.reports import MatchReport
from sardonyx.tables.converter import Converter, field_tally
from sardonyx.tables.layouts import DEAD_LETTERS, DOCUMENTS

__all__ = ["Summary", "TablesReport"]

_SHOWN_LETTERS = 5
_LONG_ARRAY = 10
_CHECKED_IDS = 250_000
"""A repeated id is noticed within so many documents."""


@dataclass(frozen=True, slots=True)
class TablesReport:
    """The counts of one pass of `Tables` over its files."""

    documents: int
    """How many documents there were, including those that could not be read."""
    rows: Mapping[str, int]
    """How many rows each table has, also `dead_letters`."""
    rescued_values: int
    """How many values are in the rescued column."""
    rescued_paths: Mapping[str, int]
    """The ten most frequent paths of these values, with their counts."""
    repairs: Mapping[str, int]
    """How many documents needed each kind of repair."""
    truncated_times: tuple[str, ...]
    """The fields whose times have lost digits below a microsecond."""


class Summary:
    """Counts one pass in bounded memory. Not thread-safe."""

    def __init__(self, converter: Converter, repairs: RepairTally, *, is_drafted: bool, checks_ids: bool) -> None:
        """With `checks_ids`, it looks for a repeated `document_id`, which only the rows of a table can have."""
        self.documents = 0
        self._rows = dict.fromkeys(converter.schemas, 0)
        self._fields = field_tally(converter.fields, converter.reader, "the namespaces of the fields")
        if is_drafted:  # a schema gives many optional fields
            self._fields.unseen = []
        self._repairs, self._checks_ids = repairs, checks_ids
        self._letters: list[DeadLetter] = []
        self._ids: set[str] = set()
        self._repeated_id: str | None = None
        self._arrays = [field.name for field in converter.fields._columns if field.is_array and not field.is_rescued]
        self._longest_array = 0, ""
        """The length and the name of the longest array in the first row."""

    def add_documents(self, report: MatchReport) -> None:
        """Count a batch of documents."""
        self.documents += report.documents
        self._fields.add(report.fields, report.errors, report.field_errors)

    def add_rows(self, name: str, rows: pa.Table) -> None:
        """Count rows of a table."""
        self._rows[name] += rows.num_rows
        if name == DOCUMENTS and self._rows[name] == 1:
            arrays = [
                array for array in self._arrays if array in rows.column_names and pa.types.is_list(rows[array].type)
            ]
            lengths = [(pc.list_value_length(rows[array])[0].as_py() or 0, array) for array in arrays]
            self._longest_array = max(lengths, key=lambda entry: entry[0], default=(0, ""))
        if name == DEAD_LETTERS:
            shown = rows.slice(0, _SHOWN_LETTERS - len(self._letters)).drop_columns(["field", "value"])
            self._letters += [DeadLetter(**row) for row in shown.to_pylist()]
        elif name == DOCUMENTS and self._checks_ids and self._repeated_id is None:
            self._check_ids(rows["document_id"].to_pylist())

    def _check_ids(self, ids: list[str]) -> None:
        if len(self._ids) > _CHECKED_IDS:
            self._ids.clear()
        for document_id in ids:
            if document_id in self._ids:
                self._repeated_id = document_id
            self._ids.add(document_id)

    def report(self) -> TablesReport:
        """The counts so far."""
        rescued = self._fields.rescued_values, dict(self._fields.rescued_paths())
        return TablesReport(
            self.documents,
            dict(self._rows),
            *rescued,
            dict(self._repairs.kinds),
            tuple(self._fields.details.truncated_times),
        )

    def warnings(self, remedy: str) -> Iterator[str]:
        """The Python warnings to give after the last document. The `remedy` is for rescued values."""
        yield from (f"dead letter: {letter}" for letter in self._letters)
        if more := self._rows[DEAD_LETTERS] - len(self._letters):
            yield f"the table {DEAD_LETTERS} has these and {more:,} more"
        if self._repeated_id is not None:
            yield f"several documents have the id {self._repeated_id!r}, so joining the tables would mix their rows"
        yield from self._fields.warnings(is_complete=True)
        if self._fields.has_unread_values:
            yield from filter(None, [self._fields.rescued_summary(remedy)])
        yield from self._repairs.warnings()

    def log_messages(self, remedy: str) -> Iterator[tuple[int, str]]:
        """The levels and messages for the logger, on cases in which earlier releases raised no warning."""
        if not self._fields.has_unread_values and (rescued := self._fields.rescued_summary(remedy)):
            yield logging.WARNING, rescued
        length, array = self._longest_array
        if self._rows[DOCUMENTS] == 1 and length >= _LONG_ARRAY:
            hint = f"the table has 1 row, with {length:,} elements in {array!r}; --explode {array} gives one for each"
            yield logging.INFO, hint
