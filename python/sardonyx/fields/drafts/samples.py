"""The outline of sample documents: which paths they have, which elements repeat, and the types of their values."""

from __future__ import annotations

import copy
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import dropwhile, groupby, islice
from typing import NamedTuple
from xml.etree import ElementTree

from sardonyx import _core
from sardonyx.errors import DocumentError, MissingPayloadError
from sardonyx.fields.declarations import MOST_LEVELS, is_numbering
from sardonyx.fields.drafts.guessing import TypeGuess, is_amount, shortened
from sardonyx.fields.drafts.naming import snake_case
from sardonyx.fields.drafts.outline import MOST_KINDS, MOST_NODES, NAMED_PATHS, Node, Outline, ValueType, first_few
from sardonyx.fields.drafts.path_names import namespace_family
from sardonyx.inputs.repair import Repairer
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits

__all__ = ["SAMPLES", "Draft", "Value"]

SAMPLES = 1000
"""How many documents a draft reads by default."""

_SAMPLE_BYTES = 8 * 1024 * 1024
"""How much a bounded sample has of one document, and of each `SAMPLES` documents."""
_XML, _XSI = "http://www.w3.org/XML/1998/namespace", "http://www.w3.org/2001/XMLSchema-instance"
_XSD = "http://www.w3.org/2001/XMLSchema"
_PARSER_HINTS = {f"{{{_XSI}}}{name}" for name in ("nil", "schemaLocation", "noNamespaceSchemaLocation")}
_FORMATTING = re.compile(
    r"b|i|u|em|strong|sub|sup|inf|tt|small|big|strike|span|bold|italic|underline|sc|monospace|emph|emphasis|hi"
    r"|subscript|superscript"
)
"""Names of elements that only style text, in HTML, JATS, DocBook and TEI."""
_STRAY_WORDS, _STRAY_PUNCTUATION = 0.1, 0.5
"""Text beside child elements is stray if at most this share of the elements has any."""
_TOO_MANY = "paths, because these are too many or too long (--record reads parts); their values will be rescued"
_STRAY = "rare text between elements, which will be rescued"
_STYLES = "formatting elements, which stay in the XML of the field around them"
_AS_PLAIN_TEXT = "for plain text, change xml to string and add text: all"


class _Content(Enum):
    """The kind of content of the elements with one path."""

    TEXT = auto()
    ELEMENTS = auto()
    """Child elements, and at most stray text."""
    PROSE = auto()
    """Formatted text, or sentences that run through other elements. Only XML keeps their order without gluing texts."""
    MIXED = auto()
    """Text directly inside the element, beside child elements."""


@dataclass
class _Size:
    """The size of one tree of paths."""

    nodes: int = 0
    cut_paths: list[str] = field(default_factory=list)
    """The first few paths that were left out."""


@dataclass
class _Seen:
    """The values and children that the samples have at one path."""

    step: str
    path: str
    """From the root element, which is `.`."""
    values: TypeGuess
    null_values: Collection[str]
    tree: _Size = field(default_factory=_Size)
    children: dict[str, _Seen] = field(default_factory=dict)
    is_repeated: bool = False
    blank_attributes: set[frozenset[str]] = field(default_factory=set)
    """For each element without any value, the steps of its attributes, which are all blank."""
    alternates: bool = False
    keeps_rare_text: bool = False
    """Whether any text beside child elements counts as content, rather than as stray."""
    keeps_shape: bool = False
    """Whether its fields exist already. A later repeat or markup would move or rewrite them, and is rescued instead."""
    with_text: int = 0
    with_elements: int = 0
    has_words: bool = False
    """Whether the direct text is more than punctuation."""
    has_sentences: bool = False
    """Whether some element has direct text with words on both sides of a child element, and text in its children."""
    whole_text: str = ""
    """The string-value of the first element that has both text and child elements."""

    def path_of(self, step: str) -> str:
        return step if self.path == "." else f"{self.path}/{step}"

    def add_text(self, text: str) -> None:
        if value := text.strip(" \t\r\n"):
            self.with_text += 1
            self.has_words = self.has_words or _has_words(text)
            if value not in self.null_values:
                self.values.add(value)

    def add_texts_between_children(self, element: ElementTree.Element) -> None:
        texts = [child.tail for child in element]
        texts.insert(0, element.text)
        if own_texts := [_unmasked(text.strip()) for text in texts if text and not text.isspace()]:
            self.add_text(" ".join(own_texts))
            self.whole_text = self.whole_text or _unmasked("".join(element.itertext()))
            if not self.has_sentences and sum(map(_has_words, own_texts)) > 1:
                self.has_sentences = any(text.strip() for child in element for text in child.itertext())

    def is_formatting(self) -> bool:
        """Whether it is an element that only styles text, without attributes or other elements inside."""
        is_styling = not self.step.startswith("@") and _FORMATTING.fullmatch(snake_case(self.step)) is not None
        return is_styling and all(child.is_formatting() for child in self.children.values())

    def content(self) -> _Content:
        if not self.with_elements:
            return _Content.TEXT
        stray_share = 0 if self.keeps_rare_text else _STRAY_WORDS if self.has_words else _STRAY_PUNCTUATION
        if self.with_text <= self.with_elements * stray_share:
            return _Content.ELEMENTS
        elements = [child for step, child in self.children.items() if not step.startswith("@")]
        is_formatted = self.has_words and elements and all(child.is_formatting() for child in elements)
        return _Content.PROSE if is_formatted or self.has_sentences else _Content.MIXED

    def keep_fields(self) -> None:
        """Let further documents only add fields and widen types, here and below."""
        self.values.keep_string()
        self.keeps_shape = True
        self.keeps_rare_text |= self.content() is not _Content.ELEMENTS
        self.has_sentences |= self.content() is _Content.PROSE
        for child in self.children.values():
            child.keep_fields()

    def drafted_children(self) -> list[_Seen]:
        """The children, without the formatting that is part of this element's value."""
        is_prose = self.content() is _Content.PROSE
        return [child for child in self.children.values() if not (is_prose and child.is_formatting())]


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
    """Collects the structure of documents. The same documents give the same outline. Not thread-safe.

    One tree has the paths of all documents. From the second root element on, each root also has a tree of its own.
    """

    def __init__(
        self,
        limits: Limits,
        prefix_of: Callable[[str, str], str] = lambda _uri, own: own,
        *,
        is_exact: bool = False,
        null_values: Collection[str] = (),
        all_strings: bool = False,
    ) -> None:
        """`prefix_of` chooses the prefix of a namespace, given its URI and the prefix in the document.

        If the draft `is_exact`, no text is too rare for a field, so it does not matter how often a document is added.
        The `null_values` have no effect on the types. With `all_strings`, no type is guessed.
        """
        self._repairer = Repairer(limits)
        self._limits, self._prefix_of = limits.for_core(), prefix_of
        self._commas: set[str] = set()
        self._is_exact = is_exact
        self._null_values = frozenset(null_values)
        self._all_strings = all_strings
        self._root = self._new_root("")
        self._root_steps: Counter[str] = Counter()
        self._kinds: dict[str, _Seen] = {}
        self._prefixes = {_XML: "xml"}
        self._used: set[str] = set()
        self._steps: dict[str, str] = {}
        """The results of `_step` for the first names."""
        self._tags: dict[str, str] = {}
        """The first name in Clark's notation that the current document has for each path."""
        self._namespace_clash = ""
        """A warning on the first path at which one document has two unrelated namespaces."""
        self.has_cut_document = False
        self.documents = 0
        """How many were added."""

    def sample(
        self, documents: Iterator[Document | DeadLetter], most: int = SAMPLES, *, bounds_bytes: bool = True
    ) -> list[DeadLetter]:
        """Add the first `most` documents, and return the dead letters among them.

        With `bounds_bytes`, it adds fewer large documents, and only the start of a very large one. The iterator keeps
        all further documents.
        """
        letters, bytes_left = [], _SAMPLE_BYTES * max(most, SAMPLES) // SAMPLES
        for document in islice(documents, most):
            if isinstance(document, DeadLetter):
                letters.append(document)
                continue
            try:
                if document.payload is None:
                    raise MissingPayloadError("the payload is null")
                bytes_left -= len(document.payload)
                self.add(document.payload, _SAMPLE_BYTES if bounds_bytes else None)
            except DocumentError as error:
                error.document_id = document.document_id
                self._repairer.advise(error, document.payload)
                letters.append(DeadLetter.of(error))
            if bounds_bytes and bytes_left <= 0:
                break
        return letters

    def add(self, payload: bytes | str, most_characters: int | None = None) -> None:
        """Look at a document, or at its start; raises `DocumentError`."""
        # The core decodes the document and applies the limits. Its output has no DTD and no entities.
        parser: ElementTree.XMLPullParser[ElementTree.Element] = ElementTree.XMLPullParser(("start-ns", "start"))
        xml = _core.Document.parse(payload, self._limits).serialize()
        end = -1 if most_characters is None else xml.find("<", most_characters)
        parser.feed(_masked(xml if end < 0 else xml[:end]))
        root = None
        for _, found in parser.read_events():  # type: ignore[misc]
            if isinstance(found, tuple):
                if (uri := _unmasked(found[1])) and uri not in self._prefixes:
                    self._prefixes[uri] = self._prefix_of(uri, _unmasked(found[0]) or "ns")
            elif root is None:
                root = found
        self.has_cut_document |= end >= 0
        if not isinstance(root, ElementTree.Element):  # the part that was read has only comments
            return
        is_json = _core.is_json(payload if isinstance(payload, bytes) else payload.encode())
        self._tags.clear()
        for tree in self._trees_of(step := self._step(root.tag)):
            self._add(tree, root, 1, is_json)
            if is_numbering(step) or is_amount(step):  # the paths of a tree lack the name of the root
                for seen in (tree, *tree.children.values()):
                    path = step if seen is tree else f"{step}/{seen.step}"
                    seen.values.is_numbering |= is_numbering(path)
                    seen.values.is_amount |= is_amount(path)
        self.documents += 1

    def keep_fields(self) -> None:
        """Let further documents only add fields and widen types."""
        for tree in (self._root, *self._kinds.values()):
            tree.keep_fields()

    def _new_root(self, step: str) -> _Seen:
        return self._new_seen(step, ".", _Size())

    def _new_seen(self, step: str, path: str, tree: _Size) -> _Seen:
        values = TypeGuess(path, self._commas, is_exact=self._is_exact)
        if self._all_strings:
            values.make_string()
        return _Seen(step, path, values, self._null_values, tree, keeps_rare_text=self._is_exact)

    def _trees_of(self, step: str) -> list[_Seen]:
        """Count a root element, and return the trees to which its document belongs."""
        if len(self._root_steps) == 1 and step not in self._root_steps:
            self._root.step = self.roots[0]
            self._kinds[self._root.step] = copy.deepcopy(self._root, {id(self._commas): self._commas})
        self._root_steps[step] += 1
        if len(self._root_steps) > MOST_KINDS:
            self._kinds.clear()
        if not self._kinds:
            return [self._root]
        return [self._root, self._kinds.get(step) or self._kinds.setdefault(step, self._new_root(step))]

    def _step(self, name: str) -> str:
        """The name test for a name in Clark's notation."""
        uri, _, local = map(_unmasked, name.removeprefix("{").rpartition("}"))
        self._used.add(uri)
        step = f"{self._prefixes[uri]}:{local}" if uri else local
        if len(self._steps) < MOST_NODES:
            self._steps[name] = step
        return step

    def _child(self, parent: _Seen, step: str, depth: int) -> _Seen | None:
        if step not in parent.children:
            path, tree = parent.path_of(step), parent.tree
            if tree.nodes < MOST_NODES and (depth <= MOST_LEVELS or step.startswith("@")):
                parent.children[step] = self._new_seen(step, path, tree)
                tree.nodes += 1
            elif len(tree.cut_paths) <= NAMED_PATHS and path not in tree.cut_paths:
                tree.cut_paths.append(path)
        return parent.children.get(step)

    def _add(self, seen: _Seen, element: ElementTree.Element, depth: int, is_json: bool) -> None:
        known = self._steps
        children = seen.children
        attributes = {}
        for name, value in () if is_json else element.items():  # JSON has attributes only as markers
            if name not in _PARSER_HINTS:
                attributes["@" + (known.get(name) or self._step(name))] = value
        for step, value in attributes.items():
            if attribute := children.get(step) or self._child(seen, step, depth):
                attribute.add_text(_unmasked(value))
        if not len(element):
            if (text := element.text) and text.strip(" \t\r\n"):
                seen.add_text(_unmasked(text))
            elif not "".join(attributes.values()).strip(" \t\r\n") and not _is_nil(element, is_json):
                seen.blank_attributes.add(frozenset(attributes))
            return
        if seen.keeps_shape and seen.with_text and not seen.with_elements:
            return
        seen.with_elements += 1
        seen.add_texts_between_children(element)
        steps = [known.get(child.tag) or self._step(child.tag) for child in element]
        counts = Counter(steps) if len(set(steps)) < len(steps) else None
        alternating = _alternating(steps) if counts and len(counts) > 1 else ()
        for position, child in enumerate(element):
            step = steps[position]
            if seen_child := children.get(step) or self._child(seen, step, depth):
                if counts:
                    seen_child.is_repeated |= counts[step] > 1 and not (seen_child.keeps_shape and seen_child.children)
                    seen_child.alternates |= step in alternating
                if self._tags.setdefault(seen_child.path, child.tag) != child.tag:
                    self._compare_namespaces(seen_child.path, child.tag)
                if len(child) or child.keys() or not (text := child.text) or text.isspace():
                    self._add(seen_child, child, depth + 1, is_json)
                else:  # most elements have only a text
                    seen_child.add_text(_unmasked(text))

    def _compare_namespaces(self, path: str, tag: str) -> None:
        """Note a clash, unless the two namespaces at a path are versions of each other."""
        first, second = (_unmasked(name[1:].rpartition("}")[0]) for name in (self._tags[path], tag))
        if not self._namespace_clash and namespace_family(first) != namespace_family(second):
            self._namespace_clash = (
                f"a document has {path} in the namespaces {first} and {second}, and no column tells them apart; "
                "--names path gives each its own columns"
            )

    @property
    def is_cut_short(self) -> bool:
        """Whether nodes were left out, because there are too many paths, or these are too long."""
        return bool(self._root.tree.cut_paths)

    @property
    def roots(self) -> list[str]:
        """The name tests of the root elements."""
        return sorted(self._root_steps)

    def values(self) -> Iterator[Value]:
        """The paths that a query can compare, without nesting. Mixed content has its whole text as the example."""
        return _values(self._root, "")

    def outline(self, record: str | None = None) -> Outline:
        """The outline of the documents so far, which the pattern `record` has cut from their files."""
        self._root.step = self.roots[0] if len(self._root_steps) == 1 else "*"
        left_out: dict[str, list[str]] = {_TOO_MANY: [], _STRAY: [], _STYLES: []}
        outline = Outline(_tree(self._root, defaultdict(list) if self._kinds else left_out), record=record)
        if self._kinds:
            outline.kinds = [_tree(self._kinds[step], left_out) for step, _ in self._root_steps.most_common()]
        for reason, paths in left_out.items():
            if paths:
                sentences = outline.notes if reason == _TOO_MANY else outline.remarks
                sentences.append(f"the draft leaves out {reason}: {first_few(paths)}")
        if self._namespace_clash:
            outline.notes.append(self._namespace_clash)
        if self.has_cut_document:
            outline.remarks.append(f"the draft knows only the first {_SAMPLE_BYTES >> 20} MiB of a larger document")
        if _XSD in self._used and f"{self._prefixes[_XSD]}:schema" in self._root_steps:
            outline.notes.append("an XML Schema was read as a document; to draft from it, name it as an .xsd file")
        for uri, prefix in self._prefixes.items():
            if uri in self._used and uri not in (_XML, ""):
                outline.namespaces.setdefault(prefix, []).append(uri)
        return outline


def _masked(xml: str) -> str:
    """XML for expat, which refuses `}` in a namespace, and in names the letters that XML allows since 2008.

    >>> _masked("<județ/>"), _unmasked(_masked("<județ/>"))
    ('<judeéc89bé/>', '<județ/>')
    """
    if xml.isascii() and "}" not in xml and "\x7f" not in xml:
        return xml
    return re.sub(r"[^\0-|~]+", lambda found: f"é{found[0].encode().hex()}é", xml)


def _unmasked(text: str) -> str:
    return text if text.isascii() else re.sub("é([0-9a-f]+)é", lambda found: bytes.fromhex(found[1]).decode(), text)


def _has_words(text: str) -> bool:
    return any(map(str.isalnum, text))


def _is_nil(element: ElementTree.Element, is_json: bool) -> bool:
    return "null" in element.attrib if is_json else element.get(f"{{{_XSI}}}nil", "").strip() in ("true", "1")


def _alternating(steps: list[str]) -> set[str]:
    """The siblings from the first one whose name returns after another name.

    The core has the same rule, and rescues the order unless all these siblings have a field for their position.

    >>> sorted(_alternating(["title", "key", "true", "key", "false"])), _alternating(["a", "a", "b"])
    (['false', 'key', 'true'], set())
    """
    runs = [step for step, _ in groupby(steps)]
    counts = Counter(runs)
    return set(dropwhile(lambda step: counts[step] == 1, runs))


def _tree(root: _Seen, left_out: dict[str, list[str]]) -> Node:
    """The node of a root element. The paths that get no field are added to `left_out`, from that root."""
    below: dict[str, list[str]] = {_TOO_MANY: root.tree.cut_paths, _STRAY: [], _STYLES: []}
    node = _node(root, below)
    for reason, paths in below.items():
        left_out[reason] += [f"/{root.step}/{path}".removesuffix("/.") for path in paths]
    return node


def _node(seen: _Seen, left_out: dict[str, list[str]]) -> Node:
    """The node of a path and all below it. Paths that get no field are added to `left_out`, under the reason."""
    children = {child.step: _node(child, left_out) for child in seen.drafted_children()}
    left_out[_STYLES] += [child.path for step, child in seen.children.items() if step not in children]
    node = Node(seen.step, children=list(children.values()), is_repeated=seen.is_repeated)
    strings = {step for step, child in children.items() if child.value is None or child.value.name == "string"}
    node.is_empty, node.alternates = any(map(strings.isdisjoint, seen.blank_attributes)), seen.alternates
    example = shortened(seen.whole_text or seen.values.example or "")
    match seen.content():
        case _Content.TEXT if seen.with_text:
            node.value = seen.values.type()
        case _Content.ELEMENTS if seen.with_text:
            left_out[_STRAY].append(seen.path)
        case _Content.PROSE:
            node.value = ValueType("xml", remark=f"{example}; {_AS_PLAIN_TEXT}")
            for child in node.children:  # the XML has their order
                child.alternates = False
        case _Content.MIXED:
            node.value, node.text = seen.values.type(), "own"
    return node


def _values(seen: _Seen, repeated: str) -> Iterator[Value]:
    if not seen.children or seen.with_text:
        kind = "string" if seen.with_elements else seen.values.plain_type()
        yield Value(seen.path, kind, seen.whole_text.strip() or seen.values.example or "", repeated)
    for child in seen.drafted_children():
        yield from _values(child, child.path if child.is_repeated else repeated)
