"""Names `Limits.repair` in the errors that it may avoid, and the cause where it cannot help.

The parser's message and a search of the payload decide. A trial repair would be certain, but takes up to a thousand
times as long as the refusal.
"""

from __future__ import annotations

import re
from html.entities import html5

from sardonyx.inputs.concatenated import is_concatenated
from sardonyx.inputs.encoding import DECLARATION_START
from sardonyx.inputs.schema_registry import has_prefix, without_prefix
from sardonyx.setting_values import LimitValues
lazy from sardonyx.inputs.repair.document import remaining_fault
lazy from sardonyx.inputs.repair.references import SECTION

__all__ = ["POSSIBLE_REPAIR", "SEVERAL_DOCUMENTS", "advice", "is_repairable", "needs_advice"]

POSSIBLE_REPAIR = "; the setting limits.repair may make it readable"
SEVERAL_DOCUMENTS = "; it holds several documents"
_REPAIRABLE = re.compile(
    r"refers to no legal character|is not allowed in XML|found without a reference|the name of an entity expected"
    r"|' is not declared|'<' found in an attribute|'\]\]>' found in text|^'[\W\d].*a qualified name expected"
    r"|not well-formed UTF-8|bytes are not UTF-16|declaration is allowed only at the start|at the very start"
)
_LATE_DECLARATION = "declaration is allowed only at the start"
_SECOND_ROOT = "a second document element"
_UNREAD_ENTITY = re.compile(r"'&([^;]+;)' may be declared outside")
_HEAD_LENGTH = 1024
_XML_START = re.compile(r"[\s\0\ufeff\xef\xbb\xbf\xfe\xff]*+<")
"""Also matches the bytes of UTF-8 and UTF-16, if they are read as Latin-1."""
_ENTITY = re.compile(r"<!ENTITY\s++([^\s<]++)")


def is_repairable(message: str) -> bool:
    """Whether a message of the parser describes a fault of characters, rather than one of structure."""
    entity = _UNREAD_ENTITY.match(message)
    return entity[1] in html5 if entity else _REPAIRABLE.search(message) is not None


def needs_advice(message: str) -> bool:
    """Whether `advice` may add to a message, so that it is worth fetching the payload."""
    return is_repairable(message) or message.startswith(_SECOND_ROOT)


def advice(message: str, payload: bytes | str | None, limits: LimitValues) -> str:
    """The text to append to the parser's message on a malformed payload; often empty."""
    if not payload:
        return ""
    if _LATE_DECLARATION in message or message.startswith(_SECOND_ROOT):
        content = payload.encode(errors="replace") if isinstance(payload, str) else bytes(payload)
        if is_concatenated(content, limits):
            return SEVERAL_DOCUMENTS
    if not is_repairable(message):
        return ""
    if limits.repair:
        fault = remaining_fault(payload, limits)
        return "" if fault is None or fault.message == message else f"; after the repair of this fault: {fault.message}"
    if _UNREAD_ENTITY.match(message) and (entity := _unknown_entity(_as_text(payload))):
        return f"; so may '&{entity}'"
    if _LATE_DECLARATION in message and _has_inner_declaration(_as_text(payload)):
        return ""
    cause = ""
    if isinstance(payload, bytes) and has_prefix(payload) and isinstance(body := without_prefix(payload), bytes):
        cause = "; it begins with Schema Registry's prefix"
        payload = body
    return cause + POSSIBLE_REPAIR if _XML_START.match(_as_text(payload[:_HEAD_LENGTH])) else cause


def _as_text(payload: bytes | str) -> str:
    return payload if isinstance(payload, str) else str(payload, "latin-1")


def _unknown_entity(text: str) -> str | None:
    """The first entity that neither the document nor HTML declares, with its semicolon."""
    declared = {f"{name};" for name in _ENTITY.findall(text)}
    used = (found[1] for found in re.finditer(rf"(?s)&([A-Za-z_][\w.-]*+;)|{SECTION}", text) if found[1])
    return next((name for name in used if name not in html5 and name not in declared), None)


def _has_inner_declaration(text: str) -> bool:
    """Whether an XML declaration follows other markup. A repair removes only the white space before a declaration."""
    start = text.find("<")
    return any(
        found[1] and found.start() > start for found in re.finditer(rf"(?s)({DECLARATION_START})|{SECTION}", text)
    )
