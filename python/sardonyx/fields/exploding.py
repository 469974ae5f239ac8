"""A row for each element of an array, with the values of the structs and the document around it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SettingsError
from sardonyx.fields.declarations import Field, each_field

__all__ = ["Explosion", "beside_parents"]

_PART_BYTES = 16 * 1024 * 1024


class Explosion:
    """Replaces an array by its elements, and an array of structs by their members. Immutable.

    So do the structs and arrays around it. A row without elements stays, with nulls, as in Spark's `explode_outer`.
    """

    def __init__(self, columns: Sequence[Field], full_name: str | None, reserved: Collection[str], owner: str) -> None:
        """Raises `SettingsError` if the field is no array, or if a name would occur twice or be `reserved`.

        `owner` says who has the reserved names, as in "the results have".
        """
        arrays = {each.full_name: each for each in each_field(columns) if each.is_array}
        if full_name is not None and full_name not in arrays:
            names = ", ".join(name for name, each in arrays.items() if not each.is_rescued)
            choice = f"one of the arrays {names}" if names else "a field that is an array, but there is none"
            raise SettingsError(f"explode is {full_name!r}; it must name {choice}")
        self.steps: list[Field] = []
        """The fields that are replaced, from the outermost. Each is a column after the step before."""
        schema = [(each, each.type) for each in columns]
        for name in () if full_name is None else arrays[full_name].names:
            at, step = next((at, each) for at, (each, _) in enumerate(schema) if each.name == name)
            self.steps.append(step)
            schema[at : at + 1] = [(each, each.type) for each in step.members] or [(step, step.type.value_type)]
            _check_distinct([each for each, _ in schema])
        if taken := [
            each for each, _ in (*schema, *((step, None) for step in self.steps)) if each.name.lower() in reserved
        ]:
            raise SettingsError(f"field {taken[0].full_name!r}: {owner} a column of this name already; rename it")
        self.schema = pa.schema([each.column.with_type(kind) for each, kind in schema])
        """The columns of the fields afterwards."""
        self.rescued = next((field.name for field in columns if field.is_rescued and field.name != full_name), None)
        """The name of the rescued column, whose values only the first row of a document keeps."""

    def __call__(self, table: pa.Table) -> Iterator[pa.Table]:
        """The rows for a table that has the fields among its columns; in parts, since each row repeats its parent."""
        if self.steps and self.rescued:
            return _exploded_without_copies(table, self.steps, self.rescued)
        return _exploded(table, self.steps)


def _exploded_without_copies(table: pa.Table, steps: Sequence[Field], name: str) -> Iterator[pa.Table]:
    """Only the first row of a document keeps the column `name`.

    The rescued values grow with the document, so their copies would take quadratic space.
    """
    values, last_document = table[name], pa.array([-1])
    numbers = pa.array(range(len(table)), pa.int64())
    for rows in _exploded(table.set_column(table.column_names.index(name), name, numbers), steps):
        documents = rows[name].combine_chunks()
        is_first = pc.not_equal(documents, pa.concat_arrays([last_document, documents[:-1]]))
        yield rows.set_column(rows.column_names.index(name), name, values.take(pc.if_else(is_first, documents, None)))
        last_document = documents[-1:]


def _exploded(table: pa.Table, steps: Sequence[Field]) -> Iterator[pa.Table]:
    if not steps:
        yield table
        return
    step, at = steps[0], table.column_names.index(steps[0].name)
    values, table = table.column(at).combine_chunks(), table.remove_column(at)
    for rows, own in beside_parents(table, *_elements(values)) if step.is_array else [(table, values)]:
        added = list(zip(step.members, own.flatten(), strict=True)) if step.members else [(step, own)]
        columns, names = rows.columns, rows.column_names
        columns[at:at], names[at:at] = [column for _, column in added], [each.name for each, _ in added]
        yield from _exploded(pa.table(columns, names), steps[1:])


def beside_parents(table: pa.Table, parents: pa.Array, values: pa.Array) -> Iterator[tuple[pa.Table, pa.Array]]:
    """The rows `parents`, which ascend, with their `values`; in parts of one row, or of at most `_PART_BYTES`."""
    if not len(parents):
        return
    first = parents[0].as_py()
    rows = table.slice(first, parents[-1].as_py() + 1 - first)
    most_copies = pc.max(pc.value_counts(parents).field("counts")).as_py()
    if len(parents) == 1 or rows.nbytes * most_copies <= _PART_BYTES:
        yield rows.take(pc.subtract(parents, parents[0])), values
        return
    half = len(parents) // 2
    yield from beside_parents(table, parents[:half], values[:half])
    yield from beside_parents(table, parents[half:], values[half:])


def _check_distinct(columns: Sequence[Field]) -> None:
    seen: dict[str, Field] = {}
    for each in columns:
        if (other := seen.setdefault(each.name.lower(), each)) is not each:
            both = f"the fields {other.full_name!r} and {each.full_name!r}"
            raise SettingsError(f"explode would give {both} the same name; rename one of them")


def _elements(arrays: pa.ListArray) -> tuple[pa.Array, pa.Array]:
    """The row and the value of each element. An array without elements gives one null."""
    lengths = arrays.value_lengths().fill_null(0)
    ends = pc.cumulative_sum(pc.max_element_wise(lengths, pa.scalar(1, pa.int32())))
    offsets = pa.concat_arrays([pa.array([0], pa.int32()), ends])
    parents = pa.ListArray.from_arrays(offsets, pa.nulls(offsets[-1].as_py())).value_parent_indices()
    if pc.min(lengths).as_py():
        return parents, arrays.flatten()
    is_element = pc.greater(lengths, 0).take(parents)
    places = pc.subtract(pc.cumulative_sum(is_element.cast(pa.int64())), 1)
    return parents, arrays.flatten().take(pc.if_else(is_element, places, None))
