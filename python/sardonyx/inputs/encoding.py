"""The encoding that an XML declaration names, and documents that are text as bytes."""

from __future__ import annotations

import re
from typing import NamedTuple

__all__ = ["DeclaredEncoding", "as_bytes", "declared_encoding"]

_ENCODING = re.compile(r"""\ufeff?<\?xml\s[^<>]*?(\s*encoding\s*=\s*["']([^"'<>\0]*)["'])""", re.IGNORECASE)
_DECLARATION = 200
"""Characters in which an XML declaration ends."""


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


def as_bytes(payload: bytes | str | None) -> bytes:
    """A payload as it is stored and sent.

    >>> as_bytes("<?xml version='1.0' encoding='iso-8859-1'?><a/>")
    b"<?xml version='1.0'?><a/>"
    """
    if isinstance(payload, str):
        # Text may say how it was encoded once; its bytes are UTF-8 now.
        if (declared := declared_encoding(payload)) and declared.label.lower() != "utf-8":
            payload = payload[: declared.start] + payload[declared.end :]
        return payload.encode("utf-8", "surrogatepass")
    return payload or b""
