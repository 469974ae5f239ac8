"""Finds the values of a document that are neither in its row nor rescued, with lxml and none of the product's code.

It follows the paths of a draft. A cell accounts only for one occurrence, which must have the cell's value.
A row is wrong if a cell has a value that no node has, or if its cells come from two occurrences of a flattened element.
The path of a rescued value must select exactly one node, which has its text, or the children that its text names.
Fields for the presence and position of elements are passed over.
"""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from email.utils import parsedate_to_datetime
from typing import Any, NamedTuple

from lxml import etree

_SPACE = " \t\r\n"
_XSI = "{http://www.w3.org/2001/XMLSchema-instance}"
_NO_VALUES = {f"{_XSI}{name}" for name in ("nil", "schemaLocation", "noNamespaceSchemaLocation")}
_RESCUED_STEP = re.compile(r"/(@?(?:Q\{[^}]*})?[^/\[]+)(?:\[(\d+)])?")
_DIRECTIVES = {"y": "%Y", "M": "%m", "d": "%d"}


class WrongRowError(AssertionError):
    """A row has an invented value, or merges two elements."""


class Value(NamedTuple):
    """An attribute, or a text node that is not blank."""

    element: Any
    place: str | int
    """The attribute's name, or the number of the text in its element."""
    text: str

    @property
    def path(self) -> str:
        """With local names, and without positions."""
        steps = [etree.QName(element).localname for element in (self.element, *self.element.iterancestors())][::-1]
        attribute = [f"@{etree.QName(self.place).localname}"] if isinstance(self.place, str) else []
        return "/".join(["", *steps, *attribute])


class _Source(NamedTuple):
    """A place from which a cell may come."""

    flattened: dict[tuple[str, ...], Any]
    """The element at each start of the field's path."""
    values: list[Value]


def values_in(root: Any) -> list[Value]:
    """All values in and below an element."""
    return [value for element in root.iter("*") for value in (*_attributes(element), *_texts(element))]


def lost_values(root: Any, draft: dict[str, Any], row: dict[str, Any]) -> Counter[tuple[str, str]]:
    """How often each path and text is missing from the row, which was read with the YAML `draft`."""
    namespaces = {"": "", "xml": "http://www.w3.org/XML/1998/namespace"}
    namespaces |= draft.get("field_options", {}).get("namespaces", {})
    fields = {name: spec for name, spec in draft["fields"].items() if name != "rescued" and spec != "local-name(/*)"}
    paths = _Paths(namespaces)
    kept = {*paths.struct([root], fields, row), *(paths.rescued(root, **entry) for entry in row.get("rescued") or ())}
    return Counter((value.path, value.text) for value in values_in(root) if value not in kept)


class _Paths:
    """Follows child and attribute steps, whose prefixes may have several URIs."""

    def __init__(self, namespaces: dict[str, str | list[str]]) -> None:
        self._uris = {prefix: [uris] if isinstance(uris, str) else uris for prefix, uris in namespaces.items()}

    def struct(self, context: Any, fields: dict[str, Any], row: dict[str, Any] | None) -> list[Value]:
        """The values that the cells of a row or struct hold."""
        cells = {name: row[name] for name in fields if row and row[name] is not None and not _is_probe(fields[name])}
        sources = {name: list(self._sources(context, fields[name], cell)) for name, cell in cells.items()}
        shared: dict[tuple[str, ...], set[Any]] = {}
        for name, candidates in sources.items():
            if not candidates:
                raise WrongRowError(f"no node has the value of {name}: {cells[name]!r:.300}")
            for start in candidates[0].flattened:
                elements = {source.flattened[start] for source in candidates}
                shared[start] = shared.get(start, elements) & elements
        values = []
        for name, candidates in sources.items():
            fitting = [it for it in candidates if all(node in shared[start] for start, node in it.flattened.items())]
            if not fitting:
                raise WrongRowError(f"{name} and another cell come from two occurrences of an element")
            values += fitting[0].values
        return values

    def rescued(self, root: Any, path: str, text: str) -> Value | None:
        """The value that an entry of the rescued column names; None for an empty element or an order of siblings."""
        nodes: list[Any] = [[root]]
        for step, position in _RESCUED_STEP.findall(path):
            nodes = self._selected(nodes[0], step) if len(nodes) == 1 else []
            nodes = nodes[int(position) - 1 : int(position)] if position else nodes
        if path.endswith("/*"):
            if [etree.QName(node).localname for node in nodes] != [re.split("[:}]", name)[-1] for name in text.split()]:
                raise WrongRowError(f"{path} does not select {text!r:.300}")
            return None
        if not text and len(nodes) == 1 and not values_in(nodes[0]) and not nodes[0].findall("*"):
            return None
        values = [value for node in nodes for value in ([node] if isinstance(node, Value) else _texts(node))]
        if [value.text for value in values] != [text]:
            raise WrongRowError(f"{path} does not select just {text!r:.300}")
        return values[0]

    def _sources(self, context: Any, spec: Any, cell: Any) -> Iterator[_Source]:
        spec = {"path": spec} if isinstance(spec, str) else spec
        steps = (spec.get("each") or spec["path"]).replace("[1]", "").removeprefix("/").split("/")
        flattened_steps = steps[:-1] if isinstance(cell, list) else steps
        chains = [[context]]
        for step in flattened_steps:
            chains = [[*chain, node] for chain in chains for node in self._selected(chain[-1], step)]
        for chain in chains:
            nodes, items = (
                (self._selected(chain[-1], steps[-1]), cell) if isinstance(cell, list) else (chain[-1:], [cell])
            )
            if len(nodes) == len(items):
                with suppress(*[WrongRowError] * (len(chains) > 1)):
                    values = [value for pair in zip(nodes, items, strict=True) for value in self._item(spec, *pair)]
                    yield _Source({tuple(steps[:end]): chain[end] for end in range(1, len(chain))}, values)

    def _item(self, spec: dict[str, Any], node: Any, cell: Any) -> list[Value]:
        if cell is None:
            return []
        return self.struct(node, spec["fields"], cell) if "each" in spec else _scalar(node, spec, cell)

    def _selected(self, parent: Any, step: str) -> list[Any]:
        if step == ".":
            return [parent]
        if step == "text()":
            return _text_nodes(parent)
        if (test := step.removeprefix("@")).startswith("Q{"):
            names = [test[1:].removeprefix("{}")]
        else:
            prefix, _, local = test.rpartition(":")
            names = [f"{{{uri}}}{local}" if uri else local for uri in self._uris[prefix]]
        if step.startswith("@"):
            return [Value(parent, name, text) for name, text in parent.items() if name in names]
        return [child for child in parent if (step == "*" and isinstance(child.tag, str)) or child.tag in names]


def _is_probe(spec: Any) -> bool:
    return isinstance(spec, dict) and spec.get("path", "").startswith(("boolean(", "count(", "substring(string(count("))


def _attributes(element: Any) -> list[Value]:
    return [
        Value(element, name, text) for name, text in element.items() if text.strip(_SPACE) and name not in _NO_VALUES
    ]


def _text_nodes(element: Any) -> list[Value]:
    texts = enumerate([element.text, *(child.tail for child in element)])
    return [Value(element, number, text) for number, text in texts if text]


def _texts(element: Any) -> list[Value]:
    return [value for value in _text_nodes(element) if value.text.strip(_SPACE)]


def _structure(root: Any) -> list[Any]:
    return [
        (node.tag, dict(node.attrib), len(node), [text[1:] for text in _text_nodes(node)]) for node in root.iter("*")
    ]


def _own_text(element: Any) -> str:
    """Its texts, with one space for the child elements between them, and none for a comment."""
    runs = [element.text or ""]
    for child in element:
        if isinstance(child.tag, str):
            runs.append("")
        runs[-1] += child.tail or ""
    return " ".join(filter(None, (run.strip(_SPACE) for run in runs)))


def _scalar(node: Any, spec: dict[str, Any], cell: Any) -> list[Value]:
    """The values of a node that a cell holds."""
    if isinstance(node, Value):
        values, is_right = [node], _means(node.text, cell, spec)
    elif "xml" in spec.get("type", ""):
        values, is_right = values_in(node), _structure(etree.fromstring(cell)) == _structure(node)
    else:
        values, is_right = _texts(node), _means(_own_text(node), cell, spec)
    if not is_right:
        raise WrongRowError(f"{spec} gives {cell!r:.300} for {[value.text for value in values]!r:.300}")
    return [value for value in values if not _is_shortened(value.text, cell)]


def _is_shortened(text: str, cell: Any) -> bool:
    """Whether a number lacks the plus sign or leading zeros of its text, or a date drops a time or adds a day."""
    if type(cell) is date:
        return re.search(r"[T ](?=\d+:)[0:.]*[1-9]|^\s*\d{4}(?:-\d\d)?\s*$", text) is not None
    is_power = type(cell) in (int, Decimal) and "e" in text.lower()
    return is_power or (type(cell) in (int, float, Decimal) and re.match(r"\s*(?:\+|0\d)", text) is not None)


def _means(text: str, cell: Any, spec: dict[str, Any]) -> bool:
    text = text.strip(_SPACE)
    match cell:
        case str():
            return cell.strip(_SPACE) == text
        case bool():
            return text.lower() in (("true", "1") if cell else ("false", "0"))
        case datetime():
            return any(cell in (time, time.replace(tzinfo=time.tzinfo or UTC)) for time in _times(text, []))
        case date():
            formats = spec.get("format", ["yyyy-MM-dd", "dd.MM.yyyy"])
            return any(cell == time.date() for time in _times(text, [formats] if isinstance(formats, str) else formats))
    with suppress(ArithmeticError, ValueError):
        return str(cell) == str(float(text)) if isinstance(cell, float) else bool(cell == Decimal(text))
    return False


def _times(text: str, formats: list[str]) -> Iterator[datetime]:
    text = re.sub(r"(\d+)(:[\d:]+) ([AP])M", lambda time: f"{int(time[1]) % 12 + 12 * (time[3] == 'P')}{time[2]}", text)
    for parse in (datetime.fromisoformat, parsedate_to_datetime):
        with suppress(ValueError):
            yield parse(text)
    for directives in ("%Y/%m/%d %H:%M:%S", "%a, %d %b %Y %H:%M:%S +0000"):  # `email` reads the year 0001 as 2001
        with suppress(ValueError):
            yield datetime.strptime(text, directives).replace(tzinfo=UTC)
    for pattern in formats:
        with suppress(ValueError):
            directives = re.sub("y+|M+|d+", lambda letters: _DIRECTIVES[letters[0][0]], pattern)
            yield datetime.strptime(text.removesuffix("Z"), directives).replace(tzinfo=UTC)
