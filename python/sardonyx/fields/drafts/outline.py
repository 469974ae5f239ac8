"""The elements and attributes of one kind of documents, and the fields that read them.

Each node with a value becomes a field. A repeated element becomes an array, and all other nesting is flattened.
The last field is the rescued column, which takes the values that the outline does not foresee.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Literal

from sardonyx.fields import Fields, FieldSpec
from sardonyx.fields.drafts.naming import DraftedField, assign_names, snake_case

__all__ = ["MOST_NODES", "Node", "Outline", "ValueType"]

MOST_NODES = 2000
"""The maximum number of nodes in an outline."""

_RESCUED = "rescued"
_YAML_WORDS = ("y", "n", "yes", "no", "on", "off", "true", "false", "null")


@dataclass(frozen=True)
class ValueType:
    """How to read the value of an element or attribute."""

    name: str = "string"
    """A type of fields that is no array."""
    formats: tuple[str, ...] = ()
    """The formats of a date."""
    remark: str = ""
    """The comment beside the field, such as an example."""


@dataclass
class Node:
    """All elements or attributes with one path."""

    step: str
    """Such as `p:name` or `@name`. A root has `*` if the documents have several root elements."""
    value: ValueType | None = None
    """None if the node has no direct text. A node without children is then read as a string."""
    children: list[Node] = field(default_factory=list)
    """Attributes and elements, with distinct steps."""
    is_repeated: bool = False
    text: Literal["own"] | None = None
    """Set if the value is only the direct text, without the text of child elements."""


@dataclass
class Outline:
    """A tree of nodes, from which fields are written."""

    root: Node
    namespaces: dict[str, list[str]] = field(default_factory=dict)
    """The URIs of each prefix in the steps, except `xml`."""
    notes: list[str] = field(default_factory=list)
    """Sentences for the user on the parts that the tree leaves out."""
    record: str | None = None
    """The pattern that splits files into the documents that the tree describes."""

    def fields(self, reserved: Collection[str] = ()) -> Fields:
        """The fields that `yaml` writes."""
        return Fields({**_specs(self._columns(reserved)), _RESCUED: {"type": "rescued"}}, self.namespaces or None)

    def yaml(self, reserved: Collection[str] = ()) -> str:
        """A file for `Fields.read`, with the notes and remarks as comments. No field has a `reserved` name."""
        lines = [_comment(note) for note in self.notes]
        if self.record is not None:
            lines.append(f"record: {_quoted(self.record)}")
        if self.namespaces:
            lines += ["field_options:", "  namespaces:"]
        for prefix, uris in self.namespaces.items():
            lines.append(f"    {_key(prefix)}: {_quoted(uris if len(uris) > 1 else uris[0])}")
        lines += ["fields:", *_lines(self._columns(reserved), "  ")]
        lines.append(f'  {_RESCUED}: {{type: "rescued"}}  # each value that no other field takes')
        return "".join(f"{line}\n" for line in lines)

    def _columns(self, reserved: Collection[str]) -> list[DraftedField]:
        if self.root.step == "*":
            columns = [DraftedField("local-name(/*)", ["root"]), *_fields(self.root, "/*", ["root"])]
        else:
            columns = list(_fields(self.root, f"/{self.root.step}", [snake_case(self.root.step)]))
        assign_names(columns, {*reserved, _RESCUED})
        return columns


def _fields(node: Node, path: str, words: list[str]) -> Iterator[DraftedField]:
    """The fields for the value of one node, and for all that is inside it."""
    if _has_field(node):
        yield _value_field(node, path, [*words, "value"] if path == "." else words)
    for child in node.children:
        child_path = child.step if path == "." else f"{path}/{child.step}"
        child_words = [*words, snake_case(child.step)]
        if not child.is_repeated:
            # If the element repeats after all, arrays would merge the contents of all its occurrences.
            yield from _fields(child, f"{child_path}[1]" if _has_only_arrays(child) else child_path, child_words)
        elif child.children:
            yield DraftedField(child_path, child_words, members=list(_fields(child, ".", child_words)))
        else:
            yield _value_field(child, child_path, child_words, is_array=True)


def _has_field(node: Node) -> bool:
    return node.value is not None or not node.children


def _has_only_arrays(node: Node) -> bool:
    return not _has_field(node) and all(child.is_repeated or _has_only_arrays(child) for child in node.children)


def _value_field(node: Node, path: str, words: list[str], *, is_array: bool = False) -> DraftedField:
    value = node.value or ValueType()
    drafted = DraftedField(path, words, remark=value.remark)
    if is_array or value.name != "string":
        drafted.options["type"] = f"array<{value.name}>" if is_array else value.name
    if value.formats:
        drafted.options["format"] = list(value.formats) if len(value.formats) > 1 else value.formats[0]
    if node.text:
        drafted.options["text"] = node.text
    return drafted


def _specs(fields: list[DraftedField]) -> dict[str, FieldSpec]:
    return {
        drafted.name: {"each": drafted.path, "fields": _specs(drafted.members)}
        if drafted.members
        else {"path": drafted.path, **drafted.options}
        for drafted in fields
    }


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


def _quoted(value: str | list[str]) -> str:
    """JSON, which is YAML too."""
    return json.dumps(value, ensure_ascii=not "".join(value).isprintable())
