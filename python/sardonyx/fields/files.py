"""A YAML file of fields. It has the keys that declare them in a pipeline, so that it can be pasted there."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

import yaml

from sardonyx.errors import SettingsError

__all__ = ["read_fields"]

_OPTIONS = {"namespaces": dict, "ignore_namespaces": bool, "language": str, "record_kinds": bool, "whole_files": bool}
_QUOTING = '\nPut a path in quotes if it has brackets or commas, or begins with @ or *, as in {path: "(//a)[1]"}'
_PASTING = {
    "character '\\t'": "\nIndent with spaces, not tabs",
    "character '`'": "\nRemove the lines with Markdown's ```",
    "expected ':'": "\nPut a colon and an ordinary space after each name",
    "mapping values are not allowed": "\nCheck the indentation, and that an ordinary space follows each name's colon, "
    "also in the line above. Put a path in quotes if it has a colon before a space",
}


class _Loader(yaml.SafeLoader):
    """Refuses a repeated key, which would silently replace a field."""

    def construct_mapping(self, node: Any, deep: bool = False) -> Any:
        seen = set()
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode):
                if key.value in seen:
                    raise yaml.MarkedYAMLError(problem=f"{key.value!r} occurs twice", problem_mark=key.start_mark)
                seen.add(key.value)
        return super().construct_mapping(node, deep)


def read_fields(path: str | os.PathLike[str]) -> tuple[dict[Any, Any], dict[str, Any], str | None]:
    """The `fields`, the `field_options` and the `record` of a file. Raises `SettingsError`."""
    name = os.fspath(path)
    match _loaded(path):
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
            f"{name}: field_options is {options!r}; it may have namespaces (a mapping), ignore_namespaces, "
            "record_kinds and whole_files (true or false), and language"
        )
    if not isinstance(record, str | None):
        raise SettingsError(f"{name}: record is {record!r}; it must be a pattern such as /posts/row")
    return fields, dict(options), record


def _loaded(path: str | os.PathLike[str]) -> object:
    try:
        with open(path, "rb") as file:
            return yaml.load(file, _Loader)  # noqa: S506
    except (OSError, yaml.YAMLError, RecursionError) as error:
        raise SettingsError(f"the fields in {os.fspath(path)} cannot be read: {error}{_advice(error)}") from None


def _advice(error: Exception) -> str:
    """The likely remedy for an error of YAML's syntax."""
    if isinstance(error, yaml.reader.ReaderError):
        return "\nSave the file as UTF-8, without control characters"
    if not isinstance(error, yaml.parser.ParserError | yaml.scanner.ScannerError):
        return ""
    return next((advice for problem, advice in _PASTING.items() if problem in (error.problem or "")), _QUOTING)
