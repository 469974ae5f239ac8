"""New names for the fields that are named like a column of a pipeline's results, as drafted fields may be."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

from sardonyx.fields.declarations import declared, each_field

__all__ = ["FreeNames", "with_free_names"]

_PREFIX = "field_"


class FreeNames(NamedTuple):
    """The settings `fields` and `explode` under the new names."""

    fields: dict[str, Any]
    explode: str | None
    renamed: dict[str, str]
    """The new name of each column whose field has another."""


def with_free_names(
    fields: Mapping[str, Any], explode: str | None, reserved: Collection[str], linked: bool = False
) -> FreeNames:
    """Rename the fields, and the members that `explode` or `linked` may make columns. Raises `SettingsError`.

    >>> with_free_names({"line": {"each": "//line", "fields": {"kind": "@kind"}}}, "line", {"line", "kind"})[1:]
    ('field_line', {'kind': 'field_kind'})
    """
    steps = next((field.names for field in each_field(declared(fields)) if field.full_name == explode), ())
    renamed: dict[str, str] = {}
    new_steps: list[str] = []

    def rename(members: Mapping[str, Any], remaining: Sequence[str]) -> dict[str, Any]:
        taken, result = {*reserved, *map(str.lower, members)}, {}
        for name, spec in members.items():
            new_name = _free(name, taken) if name.lower() in reserved else name
            result[new_name] = spec
            if is_step := name in remaining[:1]:
                new_steps.append(new_name)
            if (is_step or linked) and isinstance(spec, Mapping) and "fields" in spec:
                result[new_name] = {**spec, "fields": rename(spec["fields"], remaining[1:])}
            if new_name != name and (linked or result[new_name] is spec):
                renamed[name] = new_name
        return result

    return FreeNames(rename(fields, steps), ".".join(new_steps) or explode, renamed)


def _free(name: str, taken: Collection[str]) -> str:
    return _free(_PREFIX + name, taken) if name.lower() in taken else name
