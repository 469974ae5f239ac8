"""Documents that are text, as bytes."""

from __future__ import annotations

import re

__all__ = ["as_bytes"]

_ENCODING = re.compile(
    r"""\A(\ufeff?<\?xml\s[^>]*?)\s+encoding\s*=\s*(?!["']utf-8["'])("[^"]*"|'[^']*')""", re.IGNORECASE
)
_DECLARATION = 200
"""Characters in which an XML declaration ends."""


def as_bytes(payload: bytes | str | None) -> bytes:
    """A payload as it is stored and sent.

    >>> as_bytes("<?xml version='1.0' encoding='iso-8859-1'?><a/>")
    b"<?xml version='1.0'?><a/>"
    """
    if isinstance(payload, str):
        # Text may say how it was encoded once; its bytes are UTF-8 now.
        if declared := _ENCODING.match(payload, 0, _DECLARATION):
            payload = declared[1] + payload[declared.end() :]
        return payload.encode("utf-8", "surrogatepass")
    return payload or b""
