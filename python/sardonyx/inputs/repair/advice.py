"""Names `Limits.repair` in the errors that it may avoid.

The parser's message decides. A trial repair would be certain, but takes up to a thousand times as long as the refusal.
"""

from __future__ import annotations

import re
from html.entities import html5

from sardonyx.inputs.schema_registry import has_prefix, without_prefix

__all__ = ["POSSIBLE_REPAIR", "advice", "is_repairable"]

POSSIBLE_REPAIR = "; the setting limits.repair may make it readable"
_REPAIRABLE = re.compile(
    r"refers to no legal character|is not allowed in XML|found without a reference|the name of an entity expected"
    r"|' is not declared|'<' found in an attribute|'\]\]>' found in text|^'[\W\d].*a qualified name expected"
    r"|not well-formed UTF-8|bytes are not UTF-16|declaration is allowed only at the start|at the very start"
)
_UNREAD_ENTITY = re.compile(r"'&(\w+;)' may be declared outside")
_HEAD_LENGTH = 1024
_XML_START = re.compile(r"[\s\0\ufeff\xef\xbb\xbf\xfe\xff]*+<")
"""Also matches the bytes of UTF-8 and UTF-16, if they are read as Latin-1."""


def is_repairable(message: str) -> bool:
    """Whether a message of the parser describes a fault of characters, rather than one of structure."""
    entity = _UNREAD_ENTITY.match(message)
    return entity[1] in html5 if entity else _REPAIRABLE.search(message) is not None


def advice(payload: bytes | str | None) -> str:
    """The hint to append to a message that `is_repairable`; empty unless the payload begins like XML."""
    cause = ""
    if isinstance(payload, bytes) and has_prefix(payload) and isinstance(body := without_prefix(payload), bytes):
        cause, payload = "; it begins with Schema Registry's prefix", body
    head = (payload or "")[:_HEAD_LENGTH]
    is_xml = _XML_START.match(head if isinstance(head, str) else str(head, "latin-1"))
    return cause + POSSIBLE_REPAIR if is_xml else cause
