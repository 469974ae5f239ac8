"""A YAML file of fields. It has the keys that declare them in a pipeline, so that it can be pasted there."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.system.yaml_files import read_mapping

__all__ = ["read_fields"]

_SWITCHES = ("ignore_namespaces", "trim", "truncate_times", "record_kinds", "whole_files")
_OPTIONS: dict[str, Any] = {"namespaces": dict, "language": str, "null_values": list | str}
_OPTIONS |= dict.fromkeys(_SWITCHES, bool)


def read_fields(path: str | os.PathLike[str]) -> tuple[dict[Any, Any], dict[str, Any], str | None]:
    """The `fields`, the `field_options` and the `record` of a file. Raises `SettingsError`."""
    name = os.fspath(path)
    match read_mapping(path, "fields"):
        case {"fields": dict(fields), **others} if others.keys() <= {"field_options", "record"}:
            options, record = others.get("field_options") or {}, others.get("record")
        case _:
            raise SettingsError(
                f"{name} must be a mapping with the key fields, and optionally field_options and record"
            )
    if not isinstance(options, Mapping) or not all(
        isinstance(each, _OPTIONS.get(key, ())) for key, each in options.items()
    ):
        raise SettingsError(
            f"{name}: field_options is {options!r}; it may have namespaces (a mapping), language, "
            f"null_values (a list), and these, which are true or false: {', '.join(_SWITCHES)}"
        )
    if not isinstance(record, str | None):
        raise SettingsError(f"{name}: record is {record!r}; it must be a pattern such as /posts/row")
    return fields, dict(options), record
