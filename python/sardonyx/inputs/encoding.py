"""The one reader of XML declarations, and the conversions between the text and the bytes of a document."""

from __future__ import annotations

import re
from typing import NamedTuple

from sardonyx._core import is_json

__all__ = [
    "BEFORE_DECLARATION",
    "DECLARATION_START",
    "PLAIN_UTF8",
    "XML_START",
    "DeclaredEncoding",
    "as_bytes",
    "as_text",
    "declared_encoding",
    "without_declaration",
    "without_encodings",
    "without_former_encoding",
]

DECLARATION_START = r"<\?xml\s"
_ENCODING = re.compile(rf"""\ufeff?{DECLARATION_START}[^<>]*?(\s*encoding\s*=\s*["']([^"'<>\0]*)["'])""", re.IGNORECASE)
_WHOLE = rf"{DECLARATION_START}[^<>]*\?>"
_LEADING, _IN_BYTES = re.compile(rf"\A\ufeff?\s*{_WHOLE}"), re.compile(_WHOLE.encode())
_DECLARATION = 200
"""Characters in which an XML declaration ends."""
BEFORE_DECLARATION = re.compile(rf"(?:\s|\xef\xbb\xbf)*+(?={DECLARATION_START})".encode())
"""White space and byte order marks that a declaration follows."""
PLAIN_UTF8 = re.compile(
    rb"""[ \t\r\n]*<[A-Za-z_!]|<\?xml +version=["']1\.0["'] *(?:\?>|standalone=|encoding=["'](?i:utf-8)["'])"""
)
"""The usual starts of a text whose bytes in UTF-8 are read as the same document."""
XML_START = re.compile(rf"(?:\xef\xbb\xbf)?(?:{_WHOLE})?(?=\s*<)(?!\s*{DECLARATION_START}|<\0)".encode())
"""The optional byte order mark and declaration before the first markup, in an encoding that extends ASCII."""


class DeclaredEncoding(NamedTuple):
    """An encoding's name as written, and the span of its attribute with the white space before it."""

    label: str
    start: int
    end: int


def declared_encoding(document: bytes | str, start: int = 0) -> DeclaredEncoding | None:
    """The encoding in the declaration at `start`. Bytes must be compatible with ASCII, without a byte order mark.

    >>> declared_encoding(b"<?xml version='1.0' encoding='latin1'?><a/>"), declared_encoding("<a/>")
    (DeclaredEncoding(label='latin1', start=19, end=37), None)
    """
    head = document[start : start + _DECLARATION]
    found = _ENCODING.match(head if isinstance(head, str) else head.decode("latin-1"))
    return None if found is None else DeclaredEncoding(found[2], start + found.start(1), start + found.end(1))


def without_declaration(text: str) -> str:
    """A document as a fragment, which can stand inside an element.

    >>> without_declaration("<?xml version='1.0'?><a/>")
    '<a/>'
    """
    return _LEADING.sub("", text, count=1)


def without_encodings(source: bytes, *, everywhere: bool = False) -> bytes:
    """Bytes of the same length whose declaration names no encoding; with `everywhere`, that of each document in them.

    >>> without_encodings(b"<?xml version='1.0' encoding='a'?><a/>")
    b"<?xml version='1.0'             ?><a/>"
    """
    if everywhere:
        return _IN_BYTES.sub(_blank, source)
    found = _IN_BYTES.match(source)
    return source if found is None else _blank(found) + source[found.end() :]


def _blank(declaration: re.Match[bytes]) -> bytes:
    text, declared = declaration[0], declared_encoding(declaration[0])
    return text if declared is None else text[: declared.start].ljust(declared.end) + text[declared.end :]


def without_former_encoding(text: str) -> str:
    """A document that can be written as UTF-8, whichever encoding it has declared."""
    if (declared := declared_encoding(text)) and declared.label.lower() != "utf-8":
        return text[: declared.start] + text[declared.end :]
    return text


def as_bytes(payload: bytes | str | None) -> bytes:
    """A payload as it is stored and sent.

    >>> as_bytes("<?xml version='1.0' encoding='iso-8859-1'?><a/>")
    b"<?xml version='1.0'?><a/>"
    """
    if isinstance(payload, str):
        return without_former_encoding(payload).encode("utf-8", "surrogatepass")
    return payload or b""


def as_text(payload: bytes) -> str:
    """The text of a payload. What is no text in its encoding is shown as �.

    >>> as_text("<?xml version='1.0' encoding='iso-8859-1'?><é/>".encode("latin-1"))[-4:]
    '<é/>'
    """
    declared = declared_encoding(payload[:1000].lstrip())
    name = "utf-8-sig" if declared is None else declared.label
    if payload[:2] in (b"\xff\xfe", b"\xfe\xff"):
        name = "utf-16"
    elif b"\0" in payload[:2] and is_json(payload):
        name = "utf-16-le" if payload[0] else "utf-16-be"
    try:
        return payload.decode(name, "replace")
    except LookupError, UnicodeError:  # Python knows some that replace nothing, such as idna
        return payload.decode("utf-8", "replace")
