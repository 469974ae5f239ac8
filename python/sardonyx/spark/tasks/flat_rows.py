"""The flat rows of `read` and of pipelines, from the nested values of the matcher's column."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pyarrow as pa

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.exploding import Explosion, beside_parents
from sardonyx.inputs.file_batches import escaped
from sardonyx.spark.schemas import FILE_PATH, HITS, REASON, arrow_type, field_types
from sardonyx.spark.worker import structs

__all__ = ["FlatRows"]

_NOTIFICATION = ("subscription_id", "notification_id", "result")
_ERROR = pa.struct([*arrow_type(REASON), ("field", pa.string()), ("value", pa.string())])


class FlatRows:
    """A row for each document or notification, times the elements of `explode`, and a row for each error.

    Immutable and picklable.
    """

    def __init__(
        self,
        fields: Fields | None,
        explode: str | None,
        has_subscriptions: bool,
        error_column: str,
        has_paths: bool = False,
        has_hits: bool = False,
    ) -> None:
        """Raises `SettingsError` for a wrong `explode`, and if two columns would have one name."""
        self._notification = [*_NOTIFICATION, *["hits"] * has_hits] if has_subscriptions else []
        keys = ["document_id", *[FILE_PATH] * has_paths, *self._notification]
        self._explosion = Explosion(() if fields is None else fields._columns, explode, keys, "the rows have")
        self._field_names = [] if fields is None else fields.schema.names
        self._has_subscriptions, self.error_column = has_subscriptions, error_column
        if error_column.lower() in map(str.lower, [*keys, *self._explosion.schema.names]):
            raise SettingsError(f"the rows have a column {error_column!r} already; choose another error_column")
        columns = [
            *((key, arrow_type(HITS) if key == "hits" else pa.string()) for key in keys),
            *self._explosion.schema,
            (error_column, _ERROR),
        ]
        self.schema = field_types(pa.schema(columns))
        """Spark's type of the rows."""
        self._type = arrow_type(self.schema)

    def __call__(self, documents: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
        """The rows for a result of `matched`, in parts of bounded size."""
        keys, matches = pa.table(documents).drop_columns("matches"), documents["matches"]
        errors = matches.field("error")
        if errors.null_count < len(errors):
            yield self._error_rows(keys.filter(errors.is_valid()), errors.drop_null())
            keys, matches = keys.filter(errors.is_null()), matches.filter(errors.is_null())
        for table in self._results(keys, matches) if len(keys) else ():
            for part in self._explosion(table):
                yield from map(self._rows, part.to_batches())
        for member in ("undecided", "field_errors") if self._field_names else ("undecided",):
            for parents, reasons in _with_elements(keys, matches.field(member)):
                yield self._error_rows(parents, reasons)

    def warning_rows(self, messages: Sequence[str]) -> pa.RecordBatch:
        """For each message, a row without a document, with an error of the kind `warning`."""
        errors = pa.array([{"kind": "warning", "message": escaped(message)} for message in messages], _ERROR)
        return self._error_rows(pa.table({"document_id": pa.nulls(len(messages), pa.string())}), errors)

    def _results(self, keys: pa.Table, matches: pa.StructArray) -> Iterator[pa.Table]:
        values = matches.field("fields").flatten() if self._field_names else []
        table = pa.table([*keys.columns, *values], [*keys.column_names, *self._field_names])
        if not self._has_subscriptions:
            yield table
            return
        for rows, notifications in _with_elements(table, matches.field("notifications")):
            yield pa.table([*rows.columns, *notifications.flatten()], [*rows.column_names, *self._notification])

    def _error_rows(self, keys: pa.Table, errors: pa.StructArray) -> pa.RecordBatch:
        reasons = pa.record_batch(errors.flatten(), schema=pa.schema(errors.type))
        columns = {name: keys[name].combine_chunks() for name in keys.column_names}
        columns[self.error_column] = structs(reasons, _ERROR)
        if "subscription_id" in reasons.schema.names:
            columns["subscription_id"] = reasons["subscription_id"]
        return self._rows(pa.record_batch(columns))

    def _rows(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        """Rows of the schema, with nulls for the columns that are not given."""
        return pa.RecordBatch.from_struct_array(structs(rows, self._type))


def _with_elements(table: pa.Table, lists: pa.ListArray) -> Iterator[tuple[pa.Table, pa.Array]]:
    """The elements of a column of lists, beside a copy of the table's row for each element."""
    if len(elements := lists.flatten()):
        yield from beside_parents(table, lists.value_parent_indices(), elements)
