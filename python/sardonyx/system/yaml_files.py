"""The one loader of YAML for settings, fields and profiles, and the advice for faults of YAML's syntax."""

from __future__ import annotations

import os
import re
from collections.abc import Hashable
from typing import IO, Any

import yaml

from sardonyx.errors import SettingsError

__all__ = ["advice", "load", "read_mapping"]

_QUOTING = '\nPut a value in quotes if it has brackets or commas, or begins with @, * or !, as in {path: "(//a)[1]"}'
_UNKNOWN_NAME = re.compile(r"found undefined (alias|tag handle)|could not determine a constructor for the tag")
"""The problems of a value that begins with * or !. PyYAML goes on to quote the value, which may be a password."""
_TABS = "\nIndent with spaces, not tabs"
_PASTING = {
    "character '\\t'": _TABS,
    "tab character": _TABS,
    "character '`'": "\nRemove the lines with Markdown's ```",
    "expected ':'": "\nPut a colon and an ordinary space after each name",
    "mapping values are not allowed": "\nCheck the indentation, and that an ordinary space follows each name's colon, "
    "also in the line above. Put a value in quotes if it has a colon before a space",
}


class _Loader(yaml.SafeLoader):
    """Refuses a repeated key, which would silently replace the first value."""

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        # Later, a mapping also has the keys that `<<` merges into it, which it may override.
        node = super().compose_mapping_node(anchor)
        seen: set[Hashable] = set()
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode):
                # Keys that are spelled differently can be equal, as `1` and `01` are.
                value = self.construct_object(key, deep=True) if key.tag in self.yaml_constructors else key.value
                if value in seen:
                    remedy = "Merge several mappings as <<: [*a, *b]" if value == "<<" else "Write it once"
                    raise yaml.MarkedYAMLError(
                        problem=f"{key.value!r} occurs twice", problem_mark=key.start_mark, note=remedy
                    )
                seen.add(value)
        return node


def load(source: str | IO[bytes]) -> Any:
    """The value of a YAML text, or of a file in UTF-8 or UTF-16. Raises `ValueError`, with the place and a remedy.

    >>> load("{a: &first {x: 1, y: 2}, b: {<<: *first, y: 3}}")["b"]
    {'x': 1, 'y': 3}
    """
    try:
        return yaml.load(source, _Loader)  # noqa: S506
    except (yaml.YAMLError, RecursionError) as error:
        remedy = advice(error)
        if isinstance(error, yaml.MarkedYAMLError) and (unknown := _UNKNOWN_NAME.match(error.problem or "")):
            error.problem = unknown[0]
            remedy = _QUOTING
        raise ValueError(f"{error}{remedy}") from None


def read_mapping(path: str | os.PathLike[str], what: str = "settings") -> dict[str, Any]:
    """The mapping in a file, which may be empty; messages call it `what`. Raises `SettingsError`."""
    try:
        # Given a text instead of a file, PyYAML would quote the faulty line, which may hold a password.
        with open(path, "rb") as file:
            content = load(file)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise SettingsError(f"the {what} in {os.fspath(path)} cannot be read: {reason}") from None
    if not isinstance(content, dict | None):
        raise SettingsError(f"the {what} in {os.fspath(path)} must be a mapping, with lines such as `name: value`")
    return {str(name): value for name, value in (content or {}).items()}


def advice(error: Exception) -> str:
    """The likely remedy for an error of YAML's syntax, on a line of its own; empty for any other error."""
    if isinstance(error, yaml.reader.ReaderError):
        if error.reason.endswith("characters are not allowed"):
            return "\nSave the file as UTF-8, without control characters"
        return "\nThe file is in another encoding. Save the file as UTF-8"
    if not isinstance(error, yaml.parser.ParserError | yaml.scanner.ScannerError):
        return ""
    return next((remedy for problem, remedy in _PASTING.items() if problem in (error.problem or "")), _QUOTING)
