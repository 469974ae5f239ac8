"""A row for each element of an array, with the values of the structs and the document around it."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SettingsError
from sardonyx.fields.declarations import Field, each_field

__all__ = ["Explosion"]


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
            choice = (
                f"one of the arrays {', '.join(arrays)}" if arrays else "a field that is an array, but there is none"
            )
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
        self.schema = pa.schema([(each.name, kind) for each, kind in schema])
        """The columns of the fields afterwards."""

    def __call__(self, table: pa.Table) -> pa.Table:
        """The rows for a table that has the fields among its columns."""
        for step in self.steps:
            at = table.column_names.index(step.name)
            values, table = table.column(at).combine_chunks(), table.remove_column(at)
            if step.is_array:
                parents, values = _elements(values)
                table = table.take(parents)
            added = zip(step.members, values.flatten(), strict=True) if step.members else [(step, values)]
            for place, (each, column) in enumerate(added, at):
                table = table.add_column(place, each.name, column)
        return table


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
    is_element = pc.greater(lengths, 0).take(parents)
    places = pc.subtract(pc.cumulative_sum(is_element.cast(pa.int64())), 1)
    return parents, arrays.flatten().take(pc.if_else(is_element, places, None))
