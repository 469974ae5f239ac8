"""Repair the markup of a feed that is not well-formed. Unlike `sardonyx.inputs.repair`, this also balances tags.

Well-formed parts keep every character, so an entry's fingerprint does not depend on faults in other entries; a
recovering parser would rewrite them, and drop text. Time is linear: every pattern either stops at the next `<` or
consumes what it scans.
"""

from __future__ import annotations

import re
from collections import Counter
from contextlib import suppress
from typing import NamedTuple

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.feeds.formats import EXTENSIONS
from sardonyx.inputs.feeds.pages import HTML_ELEMENTS
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS, NAME, SECTION, ReferenceRepair

__all__ = ["repair_markup"]

_QNAME = f"{NAME}(?::{NAME})?"
_ATTRIBUTE = re.compile(rf"""\s++({_QNAME})\s*+=\s*+(?:"[^"<]*+"|'[^'<]*+')""", re.ASCII)
_MARKUP = re.compile(
    f"{SECTION}"
    rf"|<(?P<start>{_QNAME})(?P<attributes>(?:{_ATTRIBUTE.pattern})*)(?P<close>\s*+/?>)|</(?P<end>{_QNAME})\s*+>",
    re.DOTALL | re.ASCII,
)
_ENTRY_TAG = re.compile(r"<(/?)(?:\w++:)?(?:item|entry)[\s>]")
_INTERNAL_ENTITY = re.compile(r"""<!ENTITY\s++([^\s<]++)\s++["']""")
_ROOTS = ("rss", "feed", "RDF", "Channel")
_ENTRIES = ("item", "entry")
_VOID = ("br", "hr", "img", "input", "meta", "source", "wbr")
_DEEPEST = 65_536


def repair_markup(text: str) -> tuple[str, set[str]] | None:
    """A feed's text with its faults repaired, and their kinds.

    None if it is not a feed, is truncated, or the bounds of an entry are unclear: half an entry is never published.

    >>> repair_markup("<rss>Q&A</rss>")
    ('<rss>Q&amp;A</rss>', {'bare_ampersand'})
    """
    text, removed = FORBIDDEN_CHARACTERS.subn("", text)
    tags = (tag for tag in _MARKUP.finditer(text) if tag["start"] and tag["start"].lower() not in HTML_ELEMENTS)
    root = next(tags, None)
    if root is None or _local(root["start"]) not in _ROOTS:
        return None
    prolog = _prolog(text[: root.start()])
    writer = _Writer(set(_INTERNAL_ENTITY.findall(prolog)))
    end = writer.copy_element(text, root.start())
    if end is None:
        return None
    epilog = text[end:] if _is_well_formed(f"<a/>{text[end:]}") else ""
    faults = {
        "control_character": removed,
        "leading_junk": len(prolog) < root.start(),
        "trailing_junk": end + len(epilog) < len(text),
    }
    return prolog + "".join(writer.parts) + epilog, writer.repairs | {kind for kind in faults if faults[kind]}


def _local(name: str) -> str:
    return name.rpartition(":")[2]


def _is_well_formed(text: str) -> bool:
    with suppress(DocumentError):
        _core.Document.parse(text)
        return True
    return False


def _prolog(text: str) -> str:
    """The well-formed end of what precedes the root."""
    starts = (0, text.rfind("<?xml "), text.rfind("<!DOCTYPE"))
    return next((text[start:] for start in starts if start >= 0 and _is_well_formed(f"{text[start:]}<a/>")), "")


class _Open(NamedTuple):
    name: str
    prefixes: list[str]
    """Those that it declares."""
    close: int
    """The index of the part that holds its `>`."""


class _Writer:
    """Copies the root element, and repairs it on the way."""

    def __init__(self, entities: set[str]) -> None:
        self.parts: list[str] = []
        self.repairs: set[str] = set()
        self._references = ReferenceRepair(self.repairs, entities)
        self._stack: list[_Open] = []
        self._open: Counter[str] = Counter()
        self._in_scope = Counter(("", "xml", "xmlns"))
        self._undeclared: set[str] = set()

    def copy_element(self, text: str, position: int) -> int | None:
        """Returns the offset after the element; None if it cannot be repaired."""
        for markup in _MARKUP.finditer(text, position):
            if position < markup.start():
                self._text(text[position : markup.start()])
            position = markup.end()
            if markup["start"]:
                self._start(markup)
            elif not (self._end(markup) if markup["end"] else self._other(markup[0])):
                return None
            if len(self._stack) > _DEEPEST:
                return None
            if not self._stack:
                self._declare_prefixes()
                return position
        return None

    def _text(self, text: str) -> None:
        text = self._references(text)
        if "<" in text or "]]>" in text:
            self.repairs.add("stray_markup")
            text = text.replace("<", "&lt;").replace("]]>", "]]&gt;")
        self.parts.append(text)

    def _other(self, markup: str) -> bool:
        """A CDATA section, comment or processing instruction. False if a malformed one hides the end of an entry."""
        if markup.startswith("<![") or _is_well_formed(f"<a>{markup}</a>"):
            self.parts.append(markup)
            return True
        self.repairs.add("stray_markup")
        first = _ENTRY_TAG.search(markup)
        return first is None or not first[1]

    def _start(self, tag: re.Match[str]) -> None:
        name = tag["start"]
        attributes: dict[str, str] = {}
        for attribute in _ATTRIBUTE.finditer(tag["attributes"]):
            if attribute[1] in attributes:
                self.repairs.add("stray_markup")
            attributes.setdefault(attribute[1], self._references(attribute[0]))
        declared = [_local(each) for each in attributes if each.startswith("xmlns:")]
        self.parts += (f"<{name}{''.join(attributes.values())}", tag["close"])
        self._stack.append(_Open(name, declared, len(self.parts) - 1))
        self._open[name] += 1
        self._in_scope.update(declared)
        used = (each.rpartition(":")[0] for each in (name, *attributes))
        self._undeclared.update(prefix for prefix in used if not self._in_scope[prefix])
        if tag["close"].endswith("/>"):
            self._pop()

    def _end(self, tag: re.Match[str]) -> bool:
        """False if an entry lacks one of its tags."""
        name = tag["end"]
        if not self._open[name]:
            self.repairs.add("unbalanced_tag")
            return _local(name) not in _ENTRIES
        while (inner := self._pop()).name != name:
            self.repairs.add("unbalanced_tag")
            if _local(inner.name) in _ENTRIES:
                return False
            if inner.name.lower() in _VOID:
                self.parts[inner.close] = "/>"
            else:
                self.parts.append(f"</{inner.name}>")
        self.parts.append(tag[0])
        return True

    def _pop(self) -> _Open:
        element = self._stack.pop()
        self._open[element.name] -= 1
        self._in_scope.subtract(element.prefixes)
        return element

    def _declare_prefixes(self) -> None:
        if self._undeclared:
            self.repairs.add("undeclared_prefix")
            uris = {each: EXTENSIONS.get(each, f"urn:sardonyx:undeclared:{each}") for each in sorted(self._undeclared)}
            self.parts[0] += "".join(f' xmlns:{prefix}="{uri}"' for prefix, uri in uris.items())
