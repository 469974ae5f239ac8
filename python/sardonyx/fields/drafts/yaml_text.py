"""A draft as the text of a file of fields."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

from sardonyx.fields.drafts.naming import DraftedField
from sardonyx.fields.drafts.outline import Outline

__all__ = ["RESCUED", "yaml_text"]

RESCUED = "rescued"
"""The name of the rescued column of a draft."""

_YAML_WORDS = ("y", "n", "yes", "no", "on", "off", "true", "false", "null")
_OPTION_REMARKS = {
    "trim": "strings lose the white space around them",
    "null_values": "these texts mean null",
    "truncate_times": "times lose their digits below a microsecond",
    "record_kinds": "linked records get file_id and file_offset",
    "whole_files": "a file that is not split has no offset in its id",
}


def yaml_text(outline: Outline, columns: list[DraftedField], options: Mapping[str, bool | list[str]]) -> str:
    """The named columns, the rescued column and the `field_options`, with the record, namespaces and notes."""
    lines = [_comment(note) for note in (*outline.notes, *outline.remarks)]
    if outline.record is not None:
        lines.append(f"record: {_quoted(outline.record)}")
    lines.append("field_options:")
    lines += [f"  {name}: {_quoted(value)}  # {_OPTION_REMARKS[name]}" for name, value in options.items()]
    if outline.namespaces:
        lines.append("  namespaces:")
    for prefix, uris in outline.namespaces.items():
        lines.append(f"    {_key(prefix)}: {_quoted(uris if len(uris) > 1 else uris[0])}")
    lines += ["fields:", *_lines(columns, "  ")]
    lines.append(f'  {RESCUED}: {{type: "rescued"}}  # each value that no other field takes')
    return "".join(f"{line}\n" for line in lines)


def _lines(fields: list[DraftedField], indent: str) -> Iterator[str]:
    for drafted in fields:
        start, path = f"{indent}{_key(drafted.name)}:", _quoted(drafted.path)
        if drafted.members:
            yield from (start, f"{indent}  each: {path}", f"{indent}  fields:")
            yield from _lines(drafted.members, f"{indent}    ")
        else:
            options = "".join(f", {key}: {_quoted(value)}" for key, value in drafted.options.items())
            line = f"{start} {{path: {path}{options}}}" if options else f"{start} {path}"
            yield f"{line}  {_comment(drafted.remark)}" if drafted.remark else line


def _comment(text: str) -> str:
    return "# " + "".join(filter(str.isprintable, " ".join(text.split())))


def _key(name: str) -> str:
    return name if re.fullmatch(r"[^\W\d]\w*", name) and name.lower() not in _YAML_WORDS else _quoted(name)


def _quoted(value: bool | str | list[str]) -> str:
    """JSON, which is YAML too."""
    return json.dumps(value, ensure_ascii=isinstance(value, bool) or not "".join(value).isprintable())
