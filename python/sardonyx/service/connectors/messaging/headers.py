"""The headers of a received message, in the same form for all protocols."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

__all__ = ["headers_of"]

_CHARSET = re.compile(r";\s*charset\s*=[^;]*", re.IGNORECASE)


def headers_of(
    given: Mapping[Any, Any], content_type: object = None, content_encoding: object = None, *, is_utf8: bool = False
) -> dict[str, str]:
    """A publisher's headers as text, with the protocol's own properties. Empty and nested values are left out.

    `is_utf8` says that the broker hands the body over as text, whatever encoding the text itself declares.

    >>> headers_of({"tries": 2, "x-death": [{}]}, "text/xml; charset=latin1", is_utf8=True)
    {'tries': '2', 'content-type': 'text/xml; charset=utf-8'}
    """
    pairs = (*given.items(), ("content-type", content_type), ("content-encoding", content_encoding))
    headers = {_text(name): text for name, value in pairs if (text := _text(value))}
    if isinstance(binary := given.get("document-id"), bytes | memoryview):
        headers["document-id"] = binary.hex()
    if is_utf8:
        headers["content-type"] = f"{_CHARSET.sub('', headers.get('content-type', 'text/plain'))}; charset=utf-8"
    return headers


def _text(value: object) -> str:
    if isinstance(value, bytes | memoryview):
        return bytes(value).decode(errors="backslashreplace")
    if isinstance(value, datetime):
        return value.isoformat()
    return "" if value is None or isinstance(value, list | dict) else str(value)
