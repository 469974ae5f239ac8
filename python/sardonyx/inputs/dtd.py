"""DTDs as grammars. lxml reads them; nothing is loaded over the network."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal
from urllib.parse import unquote

from sardonyx.errors import MissingExtraError, SettingsError

__all__ = ["Attribute", "Element", "Grammar", "Particle", "load", "load_lxml", "read", "without_files"]

NEVER = 1_000_000
"""The height of an element that no finite document can hold."""
_NOT_LOADED = re.compile(r'failed to load (?:external entity )?"(.+)"')
_NAMED_FILES = 5
_TEXT = "the text given as a DTD"


def load_lxml() -> Any:
    """`lxml.etree`; raises `MissingExtraError` where it is not installed."""
    try:
        from lxml import etree
    except ModuleNotFoundError:
        raise MissingExtraError("this needs lxml, which is not installed: pip install 'sardonyx[dtd]'") from None
    return etree


def load(dtd: str | os.PathLike[str]) -> tuple[Any, tuple[str, ...]]:
    """A tree whose internal subset is a DTD with the local files that it includes, and the other included files.

    `dtd` is a file, or text. Raises `SettingsError` and `MissingExtraError`.
    """
    etree = load_lxml()
    source = os.fspath(dtd)
    is_text = "<" in source
    if not is_text:
        try:
            open(source, "rb").close()
        except OSError as error:
            raise SettingsError(f"{source}: the DTD cannot be read: {error.strerror or error}") from None
    uri = "text.dtd" if is_text else Path(source).absolute().as_uri()
    remote: list[str] = []

    class Resolver(etree.Resolver):  # type: ignore[name-defined,misc]
        def resolve(self, url: str, _public_id: str, context: Any) -> Any:
            if is_text and url == uri:
                return self.resolve_string(source, context)
            if "://" not in url or url.startswith("file:"):
                return None
            remote.append(url)
            return self.resolve_string("", context)

    # Without `recover`, validity errors such as an element declared twice would refuse the DTD.
    parser = etree.XMLParser(recover=True, load_dtd=True, no_network=True, resolve_entities=False, remove_comments=True)
    parser.resolvers.add(Resolver())
    probe = f'<!DOCTYPE a [<!ENTITY % sardonyx.dtd SYSTEM "{uri}">%sardonyx.dtd;]><a/>'
    with suppress(etree.XMLSyntaxError):  # the log has it
        root = etree.fromstring(probe, parser)
    not_loaded = filter(None, (_NOT_LOADED.match(entry.message) for entry in parser.error_log))
    missing = tuple(dict.fromkeys([*(_path(found[1]) for found in not_loaded), *remote]))
    if fatal := parser.error_log.filter_from_fatals():
        name = _TEXT if is_text else source
        if missing:  # the declarations in these files may be all that it lacks
            raise SettingsError(f"{name} {without_files(missing)}")
        first = fatal[0]
        is_included = first.filename.startswith("file:") and _path(first.filename) != _path(uri)
        place = f"{f'{_path(first.filename)}, ' * is_included}line {first.line}, column {first.column}"
        raise SettingsError(f"{name} is not a DTD: {place}: {first.message}")
    return root.getroottree(), missing


def _path(uri: str) -> str:
    return unquote(uri.removeprefix("file://"))


def without_files(missing: Sequence[str]) -> str:
    """The end of a sentence on a DTD whose included files are missing."""
    more = f" and {len(missing) - _NAMED_FILES:,} more" if len(missing) > _NAMED_FILES else ""
    files = "a file that cannot" if len(missing) == 1 else "files that cannot"
    return f"includes {files} be opened on this machine: {', '.join(missing[:_NAMED_FILES])}{more}"


@dataclass(slots=True)
class Particle:
    """A part of a content model."""

    kind: Literal["element", "text", "sequence", "choice"]
    occurs: Literal["once", "opt", "mult", "plus"]
    name: str
    """Of an element, else empty."""
    parts: tuple[Particle, ...]
    """Of a sequence or choice."""
    height: int = NEVER
    """Levels of elements that one occurrence needs at the least."""

    @property
    def needed(self) -> int:
        """Levels of elements that it needs at the least, where it may also be absent."""
        return 0 if self.occurs in ("opt", "mult") else self.height


@dataclass(frozen=True, slots=True)
class Attribute:
    """A declared attribute."""

    name: str
    kind: str
    """The type of XML 1.0 in lower case, such as `cdata`, `id`, `nmtokens`, `enumeration`."""
    need: Literal["required", "implied", "fixed", "none"]
    default: str | None
    values: tuple[str, ...]
    """Of an enumeration."""


@dataclass(frozen=True, slots=True)
class Element:
    """A declared element."""

    name: str
    content: Particle | None
    """None: nothing. An element declared ANY is given text only."""
    mixed: bool
    """Whether text may stand between its children, in any order."""
    holds_any: bool
    """Whether it is declared ANY."""
    attributes: tuple[Attribute, ...]

    def children(self) -> Iterator[str]:
        """The elements that its content model names, in that order; some perhaps more than once."""
        return _named(self.content)


@dataclass(frozen=True, slots=True)
class Grammar:
    """The elements of a DTD, and the one that documents start with."""

    source: str
    """Where it was read from."""
    root: str
    elements: dict[str, Element]
    heights: dict[str, int]
    """Levels of elements that each element needs at the least, its own included."""


def read(dtd: str | os.PathLike[str], root: str | None = None) -> Grammar:
    """The grammar of a DTD, for documents that start with `root`.

    `dtd` is the name of a file, or the text itself, which has a `<` in it. Without a `root`, it is the first declared
    element that no other one contains. Raises `SettingsError` where the DTD cannot be read, uses undeclared elements
    or has no such root, and `MissingExtraError` without lxml.

    >>> grammar = read("<!ELEMENT list (item+)> <!ELEMENT item (#PCDATA | list)*>")
    >>> grammar.root, grammar.heights
    ('list', {'list': 2, 'item': 1})
    """
    tree, missing = load(dtd)
    declared = tree.docinfo.internalDTD
    source = _TEXT if "<" in os.fspath(dtd) else os.fspath(dtd)
    cause = f"; the DTD {without_files(missing)}" if missing else ""
    names: dict[str, list[str]] = {}
    for item in declared.iterelements():
        names.setdefault(item.name, []).append(_qualified(item))
    try:
        elements = {element.name: element for element in (_element(item, names) for item in declared.iterelements())}
    except SettingsError as error:
        raise SettingsError(f"{source}: {error.message}{cause}") from None
    if not elements:
        raise SettingsError(f"{source} declares no element{cause}")
    contained: set[str] = set()
    for element in elements.values():
        contained.update(child for child in element.children() if child != element.name)
    if root is None:
        root = next((name for name in elements if name not in contained), next(iter(elements)))
    elif root not in elements:
        raise SettingsError(f"{source} declares no element {root!r}; it declares {', '.join(sorted(elements))}")
    heights = _heights(elements)
    if heights[root] >= NEVER:
        raise SettingsError(f"{source}: {root!r} is infinitely recursive, so no document is valid")
    return Grammar(source, root, elements, heights)


def _qualified(declared: Any) -> str:
    return f"{declared.prefix}:{declared.name}" if declared.prefix else str(declared.name)


def _element(declared: Any, names: dict[str, list[str]]) -> Element:
    attributes = tuple(
        Attribute(
            _qualified(item),
            item.type,
            item.default if item.default in ("required", "implied", "fixed") else "none",
            # libxml2 keeps an ampersand of a default value as a reference.
            None if item.default_value is None else item.default_value.replace("&#38;", "&"),
            tuple(item.values()),
        )
        for item in declared.iterattributes()
    )
    mixed = declared.type in ("mixed", "any")
    content: Particle | None = None
    if declared.type == "any":
        content = Particle("text", "once", "", ())
    elif declared.type != "empty":
        content = _particle(declared.content, names)
    # In a fixed order, because lxml's is that of libxml2's lists.
    attributes = tuple(sorted(attributes, key=lambda item: item.name))
    return Element(_qualified(declared), content, mixed, declared.type == "any", attributes)


_KINDS: dict[str, Literal["element", "text", "sequence", "choice"]] = {
    "element": "element",
    "pcdata": "text",
    "seq": "sequence",
    "or": "choice",
}


def _particle(content: Any, names: dict[str, list[str]]) -> Particle:
    kind = _KINDS[content.type]
    name = ""
    parts: tuple[Particle, ...] = ()
    if kind == "element":
        # lxml tells the local name of a child only, so that its prefix has to be found among the declared elements.
        match names.get(content.name, []):
            case [name]:
                pass
            case []:
                raise SettingsError(f"a content model names {content.name!r}, which is not declared")
            case several:
                raise SettingsError(f"content models cannot tell {' from '.join(several)}, which differ in prefix only")
    elif kind in ("sequence", "choice"):
        parts = tuple(_particle(part, names) for part in _flat(content, content.type))
    return Particle(kind, content.occur, name, parts)


def _flat(content: Any, kind: str) -> Iterator[Any]:
    """The parts of a group, which libxml2 keeps as pairs of a part and the rest."""
    rest = content
    while True:
        yield rest.left
        rest = rest.right
        if rest is None:
            return
        if rest.type != kind or rest.occur != "once":
            yield rest
            return


def _named(particle: Particle | None) -> Iterator[str]:
    if particle is None:
        return
    if particle.kind == "element":
        yield particle.name
    for part in particle.parts:
        yield from _named(part)


def _heights(elements: dict[str, Element]) -> dict[str, int]:
    """The least levels of each element: a fixed point, reached from above; also writes those of the particles."""
    heights = dict.fromkeys(elements, NEVER)
    changed = True
    while changed:
        changed = False
        for name, element in elements.items():
            below = 0
            if element.content is not None:
                _measure(element.content, heights)
                below = element.content.needed
            if min(below + 1, NEVER) < heights[name]:
                heights[name] = below + 1
                changed = True
    return heights


def _measure(particle: Particle, heights: dict[str, int]) -> None:
    for part in particle.parts:
        _measure(part, heights)
    needs = [part.needed for part in particle.parts]
    match particle.kind:
        case "element":
            particle.height = heights[particle.name]
        case "text":
            particle.height = 0
        case "sequence":
            particle.height = max(needs)
        case "choice":
            particle.height = min(needs)
