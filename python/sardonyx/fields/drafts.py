"""A first draft of fields, from sample documents.

Each element and attribute with a value becomes a field. An element that some sample repeats becomes an array, and all
other nesting is flattened. No two fields have the same name, so that every array can be exploded.
"""

from __future__ import annotations

import json
import re
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from itertools import groupby
from typing import NamedTuple
from xml.etree import ElementTree

from sardonyx import _core
from sardonyx.fields.declarations import MOST_LEVELS
from sardonyx.fields.guessing import TypeGuess
from sardonyx.settings import Limits

__all__ = ["Draft", "Value"]

_MOST_NODES = 2000
_XML, _XSI = "http://www.w3.org/XML/1998/namespace", "http://www.w3.org/2001/XMLSchema-instance"
_SHOWN_CHARACTERS = 40
_YAML_WORDS = ("y", "n", "yes", "no", "on", "off", "true", "false", "null")


@dataclass
class _Node:
    """All elements or attributes with one path."""

    step: str
    values: TypeGuess
    children: dict[str, _Node] = field(default_factory=dict)
    is_repeated: bool = False
    has_elements: bool = False
    is_mixed: bool = False
    """Whether it has both text and elements, as a paragraph does. It is then one value."""


@dataclass
class _Drafted:
    """A field."""

    path: str
    words: list[str]
    """The steps from the root, in snake case."""
    node: _Node
    is_array: bool = False
    members: list[_Drafted] = field(default_factory=list)
    name: str = ""


class Value(NamedTuple):
    """An element or attribute that has a value, or is empty."""

    path: str
    """From the root element, which is `.`."""
    type: str
    """Spark's name of its type."""
    example: str
    repeated: str
    """The path of the innermost element at or above it that a document repeats; empty if there is none."""


class Draft:
    """Collects the structure of documents, and writes fields for it. Not thread-safe."""

    def __init__(self, limits: Limits, prefix_of: Callable[[str, str], str] = lambda _uri, own: own) -> None:
        """`prefix_of` chooses the prefix of a namespace, given its URI and the prefix in the document."""
        self._limits, self._prefix_of = limits.for_core(), prefix_of
        self._root, self._nodes = _Node("", TypeGuess("")), 0
        self._root_steps: set[str] = set()
        self._prefixes = {_XML: "xml"}
        self._used: set[str] = set()
        self._commas: set[str] = set()
        self.documents = 0
        """How many were added."""
        self.is_cut_short = False
        """Whether nodes were left out, because there are too many paths, or these are too long."""

    def add(self, payload: bytes | str) -> None:
        """Look at a document; raises `DocumentError`."""
        # The core decodes the document and applies the limits. What it writes has no DTD and no entities.
        parser: ElementTree.XMLPullParser[ElementTree.Element] = ElementTree.XMLPullParser(("start-ns", "start"))
        parser.feed(_masked(_core.Document.parse(payload, self._limits).serialize()))
        root = None
        for _, found in parser.read_events():  # type: ignore[misc]
            if isinstance(found, tuple):
                if (uri := _unmasked(found[1])) and uri not in self._prefixes:
                    self._prefixes[uri] = self._prefix_of(uri, _unmasked(found[0]) or "ns")
            elif root is None:
                root = found
        assert isinstance(root, ElementTree.Element)
        self._root_steps.add(self._step(root.tag))
        self._add(self._root, root, 1, _core.is_json(payload if isinstance(payload, bytes) else payload.encode()))
        self.documents += 1

    def _step(self, name: str) -> str:
        """The name test for a name in Clark's notation."""
        uri, _, local = map(_unmasked, name.removeprefix("{").rpartition("}"))
        self._used.add(uri)
        return f"{self._prefixes[uri]}:{local}" if uri else local

    def _child(self, parent: _Node, step: str) -> _Node | None:
        if step not in parent.children and self._nodes < _MOST_NODES:
            parent.children[step], self._nodes = _Node(step, TypeGuess(_word(step), self._commas)), self._nodes + 1
        self.is_cut_short |= step not in parent.children
        return parent.children.get(step)

    def _add(self, node: _Node, element: ElementTree.Element, depth: int, is_json: bool) -> None:
        for name, value in () if is_json else element.attrib.items():  # JSON has attributes only as markers
            if not name.startswith(f"{{{_XSI}}}") and (attribute := self._child(node, f"@{self._step(name)}")):
                attribute.values.add(_unmasked(value))
        if not len(element):
            node.values.add(_unmasked(element.text or ""))
            return
        node.has_elements = True
        if any(text and not _unmasked(text).isspace() for text in (element.text, *(child.tail for child in element))):
            node.is_mixed = True
            node.values.add(_unmasked("".join(element.itertext())))
        elif depth > MOST_LEVELS:
            self.is_cut_short = True
        else:
            steps = [self._step(child.tag) for child in element]
            counts = Counter(steps)
            for step, child in zip(steps, element, strict=True):
                if own := self._child(node, step):
                    own.is_repeated |= counts[step] > 1
                    self._add(own, child, depth + 1, is_json)

    @property
    def roots(self) -> list[str]:
        """The name tests of the root elements."""
        return sorted(self._root_steps)

    def values(self) -> Iterator[Value]:
        """What `yaml` makes fields of, without nesting."""
        return _values(self._root, ".", "")

    def yaml(self, reserved: Collection[str] = ()) -> str:
        """A file for `Fields.read`, with an example of each value. No field has a `reserved` name."""
        only = next(iter(self._root_steps)) if len(self._root_steps) == 1 else None
        self._root.step = only or "root"
        columns = list(_fields(self._root, f"/{only or '*'}", [_word(self._root.step)]))
        if only is None:
            columns.insert(0, _Drafted("local-name(/*)", ["root"], _Node("", TypeGuess(""))))
        _name(columns, set(reserved))
        uris: dict[str, list[str]] = {}
        for uri, prefix in self._prefixes.items():
            if uri in self._used and uri not in (_XML, ""):
                uris.setdefault(prefix, []).append(uri)
        lines = ["field_options:", "  namespaces:"] if uris else []
        lines += [f"    {_key(prefix)}: {_quoted(own if len(own) > 1 else own[0])}" for prefix, own in uris.items()]
        return "".join(f"{line}\n" for line in (*lines, "fields:", *_lines(columns, "  ")))


def _masked(xml: str) -> str:
    """XML for expat, which refuses `}` in a namespace, and in names the letters that XML allows since 2008.

    >>> _masked("<județ/>"), _unmasked(_masked("<județ/>"))
    ('<judeéc89bé/>', '<județ/>')
    """
    return re.sub(r"[^\0-|~]+", lambda found: f"é{found[0].encode().hex()}é", xml)


def _unmasked(text: str) -> str:
    return text if text.isascii() else re.sub("é([0-9a-f]+)é", lambda found: bytes.fromhex(found[1]).decode(), text)


def _fields(node: _Node, path: str, words: list[str]) -> Iterator[_Drafted]:
    """The fields for the value of one node, and for all that is inside it."""
    if node.values.example is not None or not node.children:
        yield _Drafted(path, words, node)
    for step, child in node.children.items():
        if node.is_mixed and not step.startswith("@"):
            continue
        own_path, own_words = step if path == "." else f"{path}/{step}", [*words, _word(step)]
        if not child.is_repeated:
            yield from _fields(child, own_path, own_words)
        else:
            members = list(_fields(child, ".", own_words))
            if len(members) == 1 and members[0].path == ".":
                members = []
            for member in members:
                member.words = [*own_words, "value"] if member.path == "." else member.words
            yield _Drafted(own_path, own_words, child, True, members)


def _values(node: _Node, path: str, repeated: str) -> Iterator[Value]:
    if node.values.example is not None or not node.children:
        yield Value(path, "string" if node.has_elements else node.values.type(), node.values.example or "", repeated)
    for step, child in node.children.items():
        if step.startswith("@") or not node.is_mixed:
            own = step if path == "." else f"{path}/{step}"
            yield from _values(child, own, own if child.is_repeated else repeated)


def _name(columns: list[_Drafted], taken: set[str]) -> None:
    """Give each field a short name that tells it from the others. Outer and shorter paths choose first.

    A name that skips steps suggests the shortest path that has its words, so no longer path gets that name.
    """
    shortest: dict[str, int] = {}
    for each in sorted(_flattened(columns), key=lambda each: -len(each.words)):
        shortest |= dict.fromkeys(_names(each.words), len(each.words))
    structs = deque([columns])
    while structs:
        fields = sorted(structs.popleft(), key=lambda each: len(each.words))
        claims = Counter((name, len(each.words)) for each in fields for name in _names(each.words))
        for each in fields:
            steps, endings = len(each.words), {_joined(each.words[at:]) for at in range(len(each.words))}
            apt = (name for name in _names(each.words) if name in endings or shortest[name] == steps)
            fitting = (name for name in apt if name not in taken and claims[name, steps] == 1)
            numbered = (f"{each.words[-1]}_{number}" for number in range(2, len(taken) + 3))
            each.name = next(fitting, "") or next(name for name in (each.words[-1], *numbered) if name not in taken)
            taken.add(each.name)
        structs.extend(each.members for each in fields if each.members)


def _flattened(fields: list[_Drafted]) -> Iterator[_Drafted]:
    for each in fields:
        yield each
        yield from _flattened(each.members)


def _names(words: list[str]) -> list[str]:
    """The names that a path may give: its last step, that with one earlier step, and ever more of its last steps.

    >>> _names(["order", "buyer_party", "party", "name"])
    ['name', 'party_name', 'buyer_party_name', 'order_name', 'order_buyer_party_name']
    """
    *earlier, last = words
    chosen = [[last]] * (last != "value") + [[word, last] for word in reversed(earlier)]
    chosen += [words[-count:] for count in range(3, len(words) + 1)]
    return list(dict.fromkeys(map(_joined, chosen)))


def _joined(words: list[str]) -> str:
    return "_".join(part for part, _ in groupby("_".join(words).split("_")))


def _word(step: str) -> str:
    """The local name in snake case.

    >>> _word("cbc:EndpointID"), _word("@xml:lang"), _word("URIName"), _word("first_x0020_name")
    ('endpoint_id', 'lang', 'uri_name', 'first_name')
    """
    local = re.sub(r"_x[0-9A-F]{4,6}_", "_", step.rpartition(":")[2])
    local = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", local)
    return re.sub(r"[\W_]+", "_", local).strip("_").lower() or "field"


def _lines(fields: list[_Drafted], indent: str) -> Iterator[str]:
    for each in fields:
        start = f"{indent}{_key(each.name)}:"
        if each.members:
            yield from (start, f"{indent}  each: {_quoted(each.path)}", f"{indent}  fields:")
            yield from _lines(each.members, f"{indent}    ")
            continue
        kind = "string" if each.node.has_elements else each.node.values.type()
        kind = f"array<{kind}>" if each.is_array else kind
        spec = _quoted(each.path) if kind == "string" else f"{{path: {_quoted(each.path)}, type: {_quoted(kind)}}}"
        example = " ".join((each.node.values.example or "")[: 4 * _SHOWN_CHARACTERS].split())
        shown = "".join(filter(str.isprintable, example[:_SHOWN_CHARACTERS])) + "..." * (
            len(example) > _SHOWN_CHARACTERS
        )
        shown += "; as a number, it needs a decimal_mark" * each.node.values.needs_decimal_mark
        yield f"{start} {spec}  # {shown}" if shown else f"{start} {spec}"


def _key(name: str) -> str:
    return name if re.fullmatch(r"[^\W\d]\w*", name) and name.lower() not in _YAML_WORDS else _quoted(name)


def _quoted(value: str | list[str]) -> str:
    """JSON, which is YAML too."""
    return json.dumps(value, ensure_ascii=not "".join(value).isprintable())
