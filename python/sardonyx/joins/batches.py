"""The answers of the core for published documents, gathered into `PublishTables`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import asdict, replace
from itertools import accumulate, chain
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.hits import HITS, with_hits
from sardonyx.joins.output import JOIN_ERRORS, JoinOutput
from sardonyx.joins.reception import Arrived
from sardonyx.model import to_microseconds
from sardonyx.notification_ids import NotificationIds
from sardonyx.report_schemas import (
    DEAD_LETTERS_SCHEMA,
    DERIVED_SCHEMA,
    NO_DEAD_LETTERS,
    NO_DERIVED,
    NOTIFICATIONS_SCHEMA,
)
from sardonyx.reports import PublishReport, PublishTables
from sardonyx.system.arrays import array_of, scalar_of

__all__ = ["BatchTables", "DerivedMatches", "as_tables", "without_uncertainty"]

DerivedMatches = Iterable[tuple[slice, Sequence[pa.RecordBatch]]]
"""Rows of the derived documents, each time with the core's tables of their matches and errors."""

_CONVERTED_TOGETHER = 16
"""Join outputs are converted in runs, which is several times as fast because the code stays in the CPU's cache."""


class BatchTables:
    """Collects the notifications, dead letters and derived documents of one call."""

    def __init__(self, notification_ids: NotificationIds, has_hits: bool) -> None:
        self._has_hits = has_hits
        self._schema = with_hits(NOTIFICATIONS_SCHEMA, has_hits)
        self._notification_ids = notification_ids
        self._notifications: list[pa.RecordBatch] = []
        self._unconverted: list[JoinOutput] = []
        self._letters: list[pa.RecordBatch] = []
        self._derived: list[pa.RecordBatch] = []
        self._repetitions = 0

    def add_report(self, report: PublishReport) -> None:
        """Add the results of an earlier call."""
        tables = as_tables(report, self._has_hits)
        self._notifications += tables.notifications.to_batches()
        self._letters += tables.dead_letters.to_batches()
        self._derived += tables.derived.to_batches()

    def add_matches(
        self,
        tables: Sequence[pa.RecordBatch],
        ids: pa.Array,
        streams: pa.Array | None,
        uncertainties: pa.Array | None = None,
    ) -> None:
        """Add the matches and errors that `_core.Index.match_batch` gave for documents with these ids and streams."""
        matches, errors = tables
        self._add_errors(errors, ids)
        if not (count := matches.num_rows):
            return
        rows, rule = matches["document"], self._notification_ids
        names, subscriptions = ids.take(rows), matches["subscription_id"].cast(pa.string())
        own = pa.nulls(count, pa.string()) if streams is None else streams.take(rows)
        columns = {
            "document_id": names,
            "subscription_id": subscriptions,
            "notification_id": rule.make_array(names, subscriptions, own),
            "documents": pa.ListArray.from_arrays(pa.repeat(scalar_of(0, pa.int32()), count + 1), names[:0]),
            "kind": pa.repeat(scalar_of("match", pa.string()), count),
        }
        columns |= {name: matches[name] for name in ("result", "hits") if name in matches.schema.names}
        if uncertainties is not None:
            columns["uncertainty"] = uncertainties.take(rows)
        self._convert_joined()
        self._notifications.append(_batch(self._schema, **columns))

    def add_joined(self, output: JoinOutput, arrived: Arrived | None, matches: DerivedMatches) -> None:
        """Add the output of documents or of an advance, and the `matches` of what it published."""
        self._repetitions += output.repetitions
        if output.notifications.num_rows:
            self._unconverted.append(output)
            if len(self._unconverted) == _CONVERTED_TOGETHER:
                self._convert_joined()
        if (errors := output.errors).num_rows:
            is_own = pc.or_(
                pc.is_in(errors["kind"], array_of(JOIN_ERRORS, pa.string())), pc.is_valid(errors["subscription_id"])
            )
            own = output.named_errors(None if arrived is None else arrived.ids).filter(is_own)
            self._letters.append(_batch(DEAD_LETTERS_SCHEMA, **{name: own[name] for name in own.schema.names}))
        if (derived := output.derived).num_rows:
            named = {name: derived[name] for name in ("document_id", "payload", "stream")}
            self._derived.append(_batch(DERIVED_SCHEMA, **named, timestamp=derived["timestamp_us"]))
            uncertainties = output.derived_uncertainties()
            for rows, tables in matches:
                self.add_matches(tables, derived["document_id"][rows], derived["stream"][rows], uncertainties[rows])

    def _convert_joined(self) -> None:
        while self._unconverted:
            self._notifications.append(_batch(self._schema, **self._unconverted.pop(0).columns()))

    def _add_errors(self, errors: pa.RecordBatch, ids: pa.Array) -> None:
        if errors.num_rows:
            reasons = {name: errors[name] for name in DEAD_LETTERS_SCHEMA.names[1:]}
            self._letters.append(_batch(DEAD_LETTERS_SCHEMA, document_id=ids.take(errors["document"]), **reasons))

    def report(self, documents: int) -> PublishTables:
        """The report of a call that was given so many documents."""
        self._convert_joined()
        return PublishTables(
            pa.Table.from_batches(self._notifications, self._schema),
            pa.Table.from_batches(self._letters, DEAD_LETTERS_SCHEMA),
            documents,
            self._repetitions,
            pa.Table.from_batches(self._derived, DERIVED_SCHEMA),
        )


def as_tables(report: PublishReport, has_hits: bool) -> PublishTables:
    """A report of Python objects as Arrow tables."""
    return PublishTables(
        _table_of(report.notifications, with_hits(NOTIFICATIONS_SCHEMA, has_hits)),
        _table_of(report.dead_letters, DEAD_LETTERS_SCHEMA) if report.dead_letters else NO_DEAD_LETTERS.slice(),
        report.documents,
        report.repetitions,
        _table_of(report.derived, DERIVED_SCHEMA) if report.derived else NO_DERIVED.slice(),
    )


def without_uncertainty(report: PublishTables) -> PublishTables:
    """The report without the column `uncertainty`."""
    return replace(report, notifications=report.notifications.drop_columns(["uncertainty"]))


def _table_of(items: Sequence[Any], schema: pa.Schema) -> pa.Table:
    """The attributes of some objects as columns. Lone surrogates, as in some names of files, are escaped."""

    def storable(value: object) -> Any:
        return value.encode(errors="backslashreplace").decode() if isinstance(value, str) else value

    def column(field: pa.Field) -> pa.Array:
        if field == HITS:
            return pa.array([list(map(asdict, item.hits)) for item in items], field.type)
        values = [storable(getattr(item, field.name)) for item in items]
        if pa.types.is_dictionary(field.type):  # before version 25, PyArrow cannot build one of large strings directly
            return array_of(values, field.type.value_type).dictionary_encode().cast(field.type)
        if pa.types.is_timestamp(field.type):
            return array_of([each and to_microseconds(each) for each in values], pa.int64()).cast(field.type)
        if pa.types.is_list(field.type):
            ends = array_of(list(accumulate(map(len, values), initial=0)), pa.int32())
            return pa.ListArray.from_arrays(ends, array_of(list(chain(*values)), field.type.value_type), field.type)
        return array_of(values, field.type)

    return pa.Table.from_arrays([column(field) for field in schema], schema=schema)


def _batch(schema: pa.Schema, **columns: pa.Array) -> pa.RecordBatch:
    """A batch with the types of a schema; columns that are not given are null."""
    count = len(columns["document_id"])
    given = [columns[each.name] if each.name in columns else pa.nulls(count, each.type) for each in schema]
    return pa.RecordBatch.from_arrays(given, schema=schema)
