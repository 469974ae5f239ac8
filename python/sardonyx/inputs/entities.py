"""Entities from a DTD that the user names.

The declarations that a document uses are copied into its internal subset. So it stands alone wherever it goes next, and
the parser expands them within its usual limits.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.inputs.dtd import load_lxml

__all__ = ["Entities"]

_REFERENCE = re.compile(
    r"&(?!(?:amp|lt|gt|quot|apos);)([\w.:-]+);|<!\[CDATA\[.*?(?:]]>|\Z)|<!--.*?(?:-->|\Z)", re.ASCII | re.DOTALL
)
"""Its group is None for the markup in which nothing is a reference."""
_DECLARATION = re.compile(r"""<!ENTITY\s+([^\s%<]+)\s+(?:"([^"]*+)"|'([^']*+)')?""")
_PROLOG = re.compile(
    r"""(?:\xef\xbb\xbf|\ufeff)?(?:\s+|<\?.*?\?>|<!--.*?-->)*+(<!DOCTYPE(?:[^"'\[>]+|"[^"]*"|'[^']*')*+(\[)?)?""",
    re.DOTALL | re.ASCII,
)
_WIDE = {codecs.BOM_UTF16_LE: "utf-16-le", b"<\0": "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be", b"\0<": "utf-16-be"}


@dataclass(frozen=True, slots=True)
class Entities:
    """The internal general entities of a DTD.

    >>> Entities.read('<!ENTITY uuml "ü"> <!ENTITY auml "ä">').declare(b"<a>K&uuml;ste</a>")
    b'<!DOCTYPE a [<!ENTITY uuml "&#252;">]><a>K&uuml;ste</a>'
    """

    texts: Mapping[str, str]
    """The replacement text of each name."""

    @classmethod
    def read(cls, dtd: str | os.PathLike[str]) -> Entities:
        """Read a file with the local files that it includes, or text. Raises `SettingsError`, `MissingExtraError`."""
        etree, source = load_lxml(), os.fspath(dtd)
        is_text = "<" in source
        if not is_text and not os.path.isfile(source):
            raise SettingsError(f"dtd: {source}: there is no such file")
        uri = "text.dtd" if is_text else Path(source).absolute().as_uri()

        class Resolver(etree.Resolver):  # type: ignore[name-defined,misc]
            def resolve(self, url: str, _public_id: str, context: Any) -> Any:
                if is_text and url == uri:
                    return self.resolve_string(source, context)
                is_remote = "://" in url and not url.startswith("file:")
                return self.resolve_string("", context) if is_remote else None

        # Without `recover`, validity errors such as an element declared twice would refuse the DTD.
        parser = etree.XMLParser(
            recover=True, load_dtd=True, no_network=True, resolve_entities=False, remove_comments=True
        )
        parser.resolvers.add(Resolver())
        probe = f'<!DOCTYPE a [<!ENTITY % sardonyx.dtd SYSTEM "{uri}">%sardonyx.dtd;]><a/>'
        with suppress(etree.XMLSyntaxError):  # the log has it
            root = etree.fromstring(probe, parser)
        if fatal := parser.error_log.filter_from_fatals():
            first, what = fatal[0], "the text" if is_text else source
            place = f"line {first.line}, column {first.column}"
            raise SettingsError(f"dtd: {what} is not a DTD: {place}: {first.message}")
        tree = root.getroottree()
        # lxml lists parameter entities among the others; only its serialisation tells them apart.
        written = _DECLARATION.findall(etree.tostring(tree, encoding="unicode"))
        general = {(name, double or single) for name, double, single in written}
        declared = tree.docinfo.internalDTD.iterentities()
        return cls({each.name: each.content for each in declared if (each.name, each.orig) in general})

    def declare(self, payload: bytes) -> bytes:
        """A document with the declarations that it uses and lacks. Its encoding and line numbers stay."""
        if not self.texts or b"&" not in payload:
            return payload
        # Latin-1 keeps the bytes of every encoding that is compatible with ASCII.
        encoding = _WIDE.get(payload[:2], "latin-1")
        try:
            text = payload.decode(encoding)
        except UnicodeDecodeError:
            return payload  # the parser reports it
        subset = "".join(f'<!ENTITY {name} "{_literal(self.texts[name])}">' for name in self._missing(text))
        if not subset or (prolog := _PROLOG.match(text)) is None:
            return payload
        head, rest = text[: prolog.end()], text[prolog.end() :]
        if prolog[1] is None:
            root = re.match(r"<([\w.:-]+)[\s/>]", rest, re.ASCII)
            subset = f"<!DOCTYPE {root[1] if root else 'document'} [{subset}]>"
        elif prolog[2] is None:
            subset = f" [{subset}]"
        return (head + subset + rest).encode(encoding)

    def _missing(self, text: str) -> list[str]:
        own = {found[1] for found in _DECLARATION.finditer(text)}
        missing: set[str] = set()
        unread = [text]
        while unread:
            for found in _REFERENCE.finditer(unread.pop()):
                if (name := found[1]) in self.texts and name not in own and name not in missing:
                    missing.add(name)
                    unread.append(self.texts[name])
        return sorted(missing)


def _literal(text: str) -> str:
    """The entity value, in ASCII and on one line, that has this replacement text."""
    return re.sub(r'[^ -~]|["%&]', lambda found: f"&#{ord(found[0])};", text)
