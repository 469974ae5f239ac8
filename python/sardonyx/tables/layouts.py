"""Which tables the fields of documents become: one table, or a linked table for each array."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.declarations import Field, each_field
from sardonyx.fields.exploding import Explosion
from sardonyx.inputs.items import numbers
from sardonyx.wording import numbered

__all__ = ["DEAD_LETTERS", "DOCUMENTS", "OWN_COLUMNS", "Layout", "LinkedTables", "NamedRows", "OneTable"]

DOCUMENTS, DEAD_LETTERS = "documents", "dead_letters"
"""The names of the tables that every conversion has."""

_DOCUMENT_ID = pa.field("document_id", pa.string())
_FILE_KEYS = pa.field("file_id", pa.string()), pa.field("file_offset", pa.int64())
OWN_COLUMNS = pa.schema([_DOCUMENT_ID, ("subscription_ids", pa.list_(pa.string()))])
"""The columns that the table of `sardonyx match --output` has before the fields. Drafts avoid these names."""

_NAME_BYTES = 120
"""The name of a table is a part of a file's name, which has at most 255 bytes."""
_ID_BYTES = 16 * 1024 * 1024
"""Each row repeats the id of its document, so a table comes in parts whose ids take about this much."""

type NamedRows = tuple[str, pa.Table]
"""The name of a table, and some of its rows."""


class OneTable:
    """A row for each document, or for each element of the array `explode`. Immutable and picklable."""

    def __init__(self, fields: Fields | None, explode: str | None, keys: Sequence[pa.Field] = (_DOCUMENT_ID,)) -> None:
        """`keys` are the columns before the fields. Raises `SettingsError` for a wrong `explode` or a name in use."""
        reserved = [key.name for key in keys]
        self._explosion = Explosion(fields._columns if fields else (), explode, reserved, "the table has")
        self.schemas = {DOCUMENTS: pa.schema([*keys, *self._explosion.schema])}

    def tables(self, documents: pa.Table) -> Iterator[NamedRows]:
        """The rows for a table that has the keys and the fields of each document."""
        for rows in self._explosion(documents):
            yield DOCUMENTS, _table(rows.columns, self.schemas[DOCUMENTS])


@dataclass(frozen=True, slots=True)
class _Linked:
    """One of the linked tables."""

    name: str
    schema: pa.Schema
    children: dict[tuple[int, ...], _Linked]
    """The table of each array, by the positions of the column and of the struct members that lead to that array."""


class LinkedTables:
    """A table of documents, and a table for each array at any depth. Immutable and picklable.

    The key of a row is its parent's key and its own position in the array, so it does not depend on other documents.
    """

    def __init__(self, fields: Fields, record: str | None = None) -> None:
        """With `record_kinds` and a `record` such as `/export/*`, the table of each kind ends in the `file_keys`.

        Raises `SettingsError` if a column would be called `document_id`.
        """
        self.schemas: dict[str, pa.Schema] = {}
        self._taken_columns = {field.name.lower() for field in each_field(fields._columns)}
        self._taken_tables = {DOCUMENTS, DEAD_LETTERS}
        self._root = self._link(DOCUMENTS, [_DOCUMENT_ID], list(fields.schema), fields._columns)
        self._kinds = {self._root.children[route].name for route in _kinds(fields, record)}
        self.file_keys = pa.schema([key.with_name(_free_name([key.name], self._taken_columns)) for key in _FILE_KEYS])
        self.schemas |= {name: pa.schema([*self.schemas[name], *self.file_keys]) for name in self._kinds}

    def _link(self, name: str, keys: list[pa.Field], columns: list[pa.Field], fields: Sequence[Field]) -> _Linked:
        """Plan a table and its child tables. `fields` declare the `columns`, if these can hold arrays."""
        values = _without_arrays(columns)
        if any(column.name.lower() == _DOCUMENT_ID.name for column in values):
            raise SettingsError(f"field 'document_id': the table {name} has a column of this name already; rename it")
        self.schemas[name] = pa.schema([*keys, *values])
        children = {}
        for route, array in _arrays(fields):
            child, element = self._table_name(array), array.type.value_type
            members = list(element) if pa.types.is_struct(element) else [array.column.with_type(element)]
            index = pa.field(_free_name([f"{child}_index"], self._taken_columns), pa.int64())
            children[route] = self._link(child, [*keys, index], members, array.members)
        return _Linked(name, self.schemas[name], children)

    def _table_name(self, array: Field) -> str:
        """The array's unqualified name, or else its full name, in characters that suit files and SQL."""
        plain = (re.sub(r"\W+", "_", name).strip("_") or "table" for name in (array.name, array.full_name))
        return _free_name([name.encode()[:_NAME_BYTES].decode(errors="ignore") for name in plain], self._taken_tables)

    def tables(self, documents: pa.Table) -> Iterator[NamedRows]:
        """The rows for a table that has the id and the fields of each document; parents come before their children."""
        for batch in documents.to_batches():
            ids, *columns = batch.columns
            for name, rows in _linked_rows(self._root, ids.cast(_DOCUMENT_ID.type), [numbers(0, len(ids))], columns):
                yield name, _with_file_keys(rows, self.schemas[name]) if name in self._kinds else rows


type Layout = OneTable | LinkedTables


def _kinds(fields: Fields, record: str | None) -> list[tuple[int, ...]]:
    """The positions that lead to the array of each kind of record."""
    if not fields._record_kinds:
        return []
    from sardonyx.fields.drafts.dumps import is_kind  # most programs start without drafts

    return [route for route, array in _arrays(fields._columns) if is_kind(array.full_path, record)]


def _with_file_keys(rows: pa.Table, schema: pa.Schema) -> pa.Table:
    """Add the two parts of each record's id, which join it to its header. A whole file has no offset."""
    ids = rows[_DOCUMENT_ID.name]
    files, offsets = pc.extract_regex(ids, "(?s)^(?P<file>.*)@(?P<offset>[0-9]{1,18})$").flatten()
    return _table([*rows.columns, pc.coalesce(files, ids), offsets], schema)


def _linked_rows(table: _Linked, ids: pa.Array, keys: list[pa.Array], columns: list[pa.Array]) -> Iterator[NamedRows]:
    """The rows of a table and its child tables. The first of the `keys` is the document's position in `ids`."""
    values = [_drop_arrays(column) for column in columns if not pa.types.is_list(column.type)]
    part_rows = max(_ID_BYTES // (pc.max(pc.binary_length(ids)).as_py() or 1), 1)
    for start in range(0, len(keys[0]), part_rows):
        documents, *others = (column.slice(start, part_rows) for column in (*keys, *values))
        yield table.name, _table([ids.take(documents), *others], table.schema)
    for (position, *route), child in table.children.items():
        arrays = pc.struct_field(columns[position], route) if route else columns[position]
        if len(elements := arrays.flatten()):
            parents, indexes = _positions(arrays)
            members = elements.flatten() if pa.types.is_struct(elements.type) else [elements]
            yield from _linked_rows(child, ids, [*(key.take(parents) for key in keys), indexes], members)


def _positions(arrays: pa.ListArray) -> tuple[pa.Array, pa.Array]:
    """For each element, the row of its array and its position in that array.

    >>> [part.to_pylist() for part in _positions(pa.array([["x"], ["a", "b"], None, ["c"]])[1:])]
    [[0, 0, 2], [0, 1, 0]]
    """
    ends = pc.cumulative_sum(arrays.value_lengths().fill_null(0))
    offsets = pa.concat_arrays([pa.array([0], pa.int32()), ends])
    parents = pa.ListArray.from_arrays(offsets, pa.nulls(offsets[-1].as_py())).value_parent_indices()
    return parents, pc.subtract(numbers(0, len(parents)), offsets.take(parents))


def _arrays(fields: Sequence[Field]) -> Iterator[tuple[tuple[int, ...], Field]]:
    """The outermost arrays, also inside structs, each with the positions that lead to it."""
    for position, field in enumerate(fields):
        if field.is_array:
            yield (position,), field
        else:
            yield from (((position, *route), array) for route, array in _arrays(field.members))


def _without_arrays(columns: Sequence[pa.Field]) -> list[pa.Field]:
    """The columns that stay in their table, with the types that `_drop_arrays` gives them."""
    staying = (column for column in columns if not pa.types.is_list(column.type))
    return [column.with_type(_drop_arrays(pa.nulls(0, column.type)).type) for column in staying]


def _drop_arrays(column: pa.Array) -> pa.Array:
    """A column without the arrays in its structs. A struct of nothing but arrays becomes whether it is there."""
    if not pa.types.is_struct(column.type):
        return column
    members = zip(column.type, column.flatten(), strict=True)
    staying = [(member, _drop_arrays(values)) for member, values in members if not pa.types.is_list(member.type)]
    if not staying:
        return column.is_valid()
    fields = [member.with_type(values.type) for member, values in staying]
    return pa.StructArray.from_arrays([values for _, values in staying], fields=fields, mask=column.is_null())


def _free_name(choices: Sequence[str], taken: set[str]) -> str:
    """Take the first choice that is not taken in any case of its letters, or else the last one with a number."""
    name = next(name for name in chain(choices, numbered(choices[-1], "_")) if name.lower() not in taken)
    taken.add(name.lower())
    return name


def _table(columns: Sequence[pa.Array | pa.ChunkedArray], schema: pa.Schema) -> pa.Table:
    """Columns as a table of a schema. `Table.cast` would be slow even for columns that have the right type."""
    typed = zip(columns, schema.types, strict=True)
    return pa.table([column if column.type == kind else column.cast(kind) for column, kind in typed], schema=schema)
