"""The rules by which a stream's table may change between two runs. They need no JVM.

The schema decides whether old and new files can be read together. The `Definition` decides whether their values mean
the same. Both keep the columns that the fields no longer have, because earlier batches still hold these.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from pyspark.sql.types import ArrayType, DataType, DecimalType, StructField, StructType

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.declarations import Field, as_list, each_field
from sardonyx.spark.settings import PipelineSettings
from sardonyx.tables.layouts import DEAD_LETTERS, DOCUMENTS, LinkedTables

__all__ = ["Definition", "SchemaMerger", "definitions", "reads_as"]

_WIDER_TYPES = {
    "tinyint": ("smallint", "int", "bigint", "double"),
    "smallint": ("int", "bigint", "double"),
    "int": ("bigint", "double"),
    "float": ("double",),
}
_INTEGER_DIGITS = {"tinyint": 10, "smallint": 10, "int": 10, "bigint": 20}
"""The digits that Spark's Parquet reader demands of a decimal for each integer type."""
_WIDENING_FORMATS = ("json", "orc", "parquet")
_MOST_DIGITS = 38

_Properties = dict[str, Any]
"""The properties that define a column. A list holds alternatives, such as date formats, and may grow at its end."""


def reads_as(written: DataType, wanted: DataType, file_format: str) -> bool:
    """Whether Spark reads every value of files with one scalar type as another type, without loss."""
    if file_format not in _WIDENING_FORMATS:
        return False
    if not isinstance(wanted, DecimalType):
        return wanted.simpleString() in _WIDER_TYPES.get(written.simpleString(), ())
    digits = _digits(written)
    return digits is not None and digits[0] <= wanted.precision - wanted.scale and digits[1] <= wanted.scale


def _digits(kind: DataType) -> tuple[int, int] | None:
    """The digits before and after the point; None unless the type is an exact number."""
    if isinstance(kind, DecimalType):
        return kind.precision - kind.scale, kind.scale
    return (_INTEGER_DIGITS[kind.simpleString()], 0) if kind.simpleString() in _INTEGER_DIGITS else None


class SchemaMerger:
    """Finds the schema with which a sink's earlier files and new files are read together. Not thread-safe."""

    def __init__(self, sink: str, file_format: str) -> None:
        self._sink, self._format = sink, file_format
        self.retyped: list[str] = []
        """The full names of the fields whose type differs between the files."""

    def merge(self, stored: StructType, new: StructType, prefix: str = "") -> StructType:
        """All columns and members, each with the wider type. Raises `SettingsError` if there is no such schema."""
        merged = {field.name.lower(): field for field in stored}
        for field in new:
            earlier = merged.get(field.name.lower(), field)
            if earlier.name != field.name:
                raise self._refusal(prefix + earlier.name, earlier.dataType, "keep its spelling")
            kind = self._merge_types(prefix + field.name, earlier.dataType, field.dataType)
            merged[field.name.lower()] = StructField(field.name, kind)
        return StructType(list(merged.values()))

    def _merge_types(self, name: str, stored: DataType, new: DataType) -> DataType:
        if stored == new:
            return stored
        if isinstance(stored, StructType) and isinstance(new, StructType):
            return self.merge(stored, new, f"{name}.")
        if isinstance(stored, ArrayType) and isinstance(new, ArrayType):
            return ArrayType(self._merge_types(name, stored.elementType, new.elementType))
        for narrow, wide in ((stored, new), (new, stored)):
            if reads_as(narrow, wide, self._format):
                self.retyped.append(name)
                return wide
        remedy = "keep the type"
        if (before := _digits(stored)) and (after := _digits(new)) and self._format in _WIDENING_FORMATS:
            whole, scale = max(before[0], after[0]), max(before[1], after[1])
            if whole + scale <= _MOST_DIGITS:
                remedy = f"use decimal({whole + scale},{scale})"
        reason = f"its {self._format} files cannot be read as {new.simpleString()}"
        raise self._refusal(name, stored, f"{reason}, so {remedy}")

    def _refusal(self, name: str, stored: DataType, remedy: str) -> SettingsError:
        return SettingsError(
            f"the sink {self._sink} holds the field {name!r} of the type {stored.simpleString()}: {remedy}, or give "
            "the changed field a new name"
        )


@dataclass(frozen=True, slots=True)
class Definition:
    """Where the rows and the columns of one table come from."""

    rows: _Properties
    namespaces: dict[str, list[str]]
    columns: dict[str, _Properties]
    """By the full name of each column and member."""
    is_enforced: bool = True
    """False for a sink that an earlier release began, in which a change only gets a warning."""

    @classmethod
    def from_json(cls, content: bytes, path: str) -> Definition:
        """Read the result of `to_json`; raises `SettingsError`, which names the `path`."""
        try:
            return cls(**json.loads(content))
        except ValueError, TypeError:
            raise SettingsError(f"{path} is damaged, or not Sardonyx's: move it away") from None

    @property
    def field_names(self) -> list[str]:
        """The `columns` whose values come from the documents."""
        return [name for name, properties in self.columns.items() if properties]

    def to_json(self) -> str:
        """The text that is stored with the sink."""
        return json.dumps(asdict(self))

    def changes(self, new: Definition) -> Iterator[str]:
        """Describe each change by which new rows would not mean what the earlier rows mean."""
        if not new.columns:
            return
        yield from _differences(self.rows, new.rows)
        for prefix, uris in self.namespaces.items():
            if lost := set(uris) - set(new.namespaces.get(prefix, uris)):
                yield f"the prefix {prefix!r} no longer stands for {min(lost)!r}"
        for name, properties in new.columns.items():
            for difference in _differences(self.columns.get(name, properties), properties):
                yield f"field {name!r}: {difference}"

    def updated(self, new: Definition) -> Definition:
        """The definition to store once rows of `new` are written."""
        if not new.columns:
            return self
        namespaces, columns = self.namespaces | new.namespaces, self.columns | new.columns
        return replace(self, rows=new.rows, namespaces=namespaces, columns=columns)


def _differences(stored: _Properties, new: _Properties) -> Iterator[str]:
    for name in stored | new:
        before, after = stored.get(name), new.get(name)
        is_extended = isinstance(before, list) and isinstance(after, list) and after[: len(before)] == before
        states_default = (name, before, after) == ("time_zone", None, "UTC")  # earlier local times were taken for UTC
        if before != after and not (is_extended or states_default):
            was, now = (repr(value) if value else "not set" for value in (before, after))
            yield f"{name} was {was}, and is now {now}"


def definitions(settings: PipelineSettings, fields: Fields | None) -> dict[str, Definition]:
    """The definition of each table, given the `typed_fields`. The results of subscriptions count as `documents`."""
    tables = dict.fromkeys((DOCUMENTS, DEAD_LETTERS), Definition({}, {}, {}))
    if fields is None:
        return tables
    options = settings.field_options
    rows: _Properties = {"explode": settings.explode, "linked": settings.linked}
    rows |= {"source.record": settings.source.record, **options.model_dump(exclude={"namespaces", "truncate_times"})}
    rows["null_values"] = as_list(options.null_values)
    # The sinks of earlier releases lack these options.
    rows |= {name: rows[name] or None for name in ("record_kinds", "whole_files", "trim", "null_values")}
    namespaces = {"": [""]} | {prefix: as_list(uris) for prefix, uris in settings._namespaces().items()}
    by_names = {field.names: field for field in each_field(fields._columns)}
    exploded = {step.names for step in settings.explosion().steps}

    def columns(members: Sequence[Field], prefix: str = "") -> Iterator[tuple[str, _Properties]]:
        for field in members:
            if field.names in exploded and field.members:
                yield from columns(field.members, prefix)
            elif not (settings.linked and field.is_array):
                yield prefix + field.name, _properties(field, by_names)
                yield from columns(field.members, f"{prefix}{field.name}.")

    # An earlier run may have had a field of this name.
    own: dict[str, _Properties] = {"uncertainty": {}} if settings.with_uncertainty else {}
    tables[DOCUMENTS] = Definition(rows, namespaces, {"document_id": {}} | own | dict(columns(fields._columns)))
    if settings.linked:
        arrays = [field for field in by_names.values() if field.is_array]
        for array, (name, schema) in zip(arrays, list(LinkedTables(fields).schemas.items())[1:], strict=True):
            values = dict(columns(array.members)) if array.members else {array.name: _properties(array, by_names)}
            keys = ", ".join(column for column in schema.names if column not in values)
            source = {"the array": _properties(array, by_names)["the path"], "the key": keys}
            tables[name] = Definition(rows | source, namespaces, {"document_id": {}} | values)
    return tables


def _properties(field: Field, by_names: Mapping[tuple[str, ...], Field]) -> _Properties:
    if field.is_rescued:  # its path only says which values to ignore
        return {"the path": None}
    paths = (by_names[field.names[:depth]].path.strip() for depth in range(1, len(field.names) + 1))
    return {
        "the path": " > ".join(paths),
        "the content": field.content or "all",
        "format": as_list(field.options["format"]) if "format" in field.options else None,
        "time_zone": field.options.get("time_zone"),
        "decimal_mark": field.options.get("decimal_mark"),
        "trim": field.options.get("trim"),
        "null_values": field.options.get("null_values"),
    }
