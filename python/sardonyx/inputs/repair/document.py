"""The repair of one document. No tag is added or removed, so a truncated or unbalanced document stays malformed."""

from __future__ import annotations

import re
from contextlib import suppress
from itertools import islice

from sardonyx import _core
from sardonyx.errors import DocumentError, NotWellFormedError
from sardonyx.inputs.charsets import to_utf8
from sardonyx.inputs.repair.encodings import with_repaired_encoding
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS, NAME, SECTION, ReferenceRepair
from sardonyx.inputs.schema_registry import without_prefix
from sardonyx.inputs.streams import Stream
from sardonyx.setting_values import LimitValues

__all__ = ["remaining_fault", "repair_document"]

_SECTION = re.compile(rf"({SECTION}|<!DOCTYPE[^<>]*+>)", re.DOTALL)
_ROOT_NAME = re.compile(rf"(?>{_SECTION.pattern}|\s)*+<[^\s/>]++", re.DOTALL)
_STRAY_BRACKET = re.compile(rf"""<(?![/!?]|{NAME}|\s++/{NAME}[:>]|\s*+[^\s<>"'/]++\s*+(?:/>|\w++=["']))""")
"""A `<` that begins no tag, not even a misspelt one such as `<1st/>` or `< /b>`, which would become text."""
_CONTROL_RUN = re.compile(f"{FORBIDDEN_CHARACTERS.pattern}+")
_BORDERS = " \t\r\n<>\"'"
_ERASED_BLOCK = "\0" * 512
"""A disk or an interrupted download leaves such zeros in the place of data."""
_ENTITY = re.compile(r"<!ENTITY\s++([^\s<]++)")
_UNDECLARED = re.compile(r"the namespace prefix '([^']+)' is not declared")
_USED_PREFIX, _DECLARED_PREFIX = re.compile(rf"[<\s]({NAME}):\w"), re.compile(r"xmlns:([^\s=]++)")
_MOST_PREFIXES = 8
_SUSPECT = re.compile(rf"&(?!(?:amp|lt|gt|quot|apos);)|<(?!/|{NAME})|{_CONTROL_RUN.pattern}")
_MOST_SUSPECTS = 1_000_000
"""Each place that may need a repair costs a Python object, so 64 MiB of `&` would take gigabytes."""
_NAMESPACES = {"xsi": "http://www.w3.org/2001/XMLSchema-instance", "xlink": "http://www.w3.org/1999/xlink"}


def repair_document[Payload: (bytes, str)](payload: Payload, limits: LimitValues) -> tuple[Payload, set[str]] | None:
    """A document that the parser has refused, as a well-formed one, with the kinds of its repairs; else None.

    >>> from sardonyx import Limits
    >>> repair_document("<a>&#4;Q</a>", Limits()), repair_document("<a>Q&A", Limits())
    (('<a>Q</a>', {'control_character'}), None)
    """
    with suppress(DocumentError):
        return _repaired(payload, limits)
    return None


def remaining_fault(payload: bytes | str, limits: LimitValues) -> DocumentError | None:
    """The error that a document still has after its repairs.

    >>> from sardonyx import Limits
    >>> remaining_fault("<!DOCTYPE a SYSTEM 'a.dtd'><a>&minus;&agr;</a>", Limits()).message[:7]
    "'&agr;'"
    """
    try:
        _repaired(payload, limits)  # type: ignore[type-var]
    except DocumentError as error:
        return error
    return None


def _repaired[Payload: (bytes, str)](payload: Payload, limits: LimitValues) -> tuple[Payload, set[str]] | None:
    """As `repair_document`, but raises `DocumentError` for a fault that remains."""
    kinds: set[str] = set()
    text = _decoded(payload, kinds)
    if _ERASED_BLOCK in text.rstrip("\0") or not text.startswith("<") or _is_too_costly(text):
        return None
    text = _without_controls(_escaped(text, kinds), kinds)
    if kinds or _may_lack_prefixes(text):  # otherwise a second parse would only find the same fault
        text = _with_prefixes(text, limits, kinds)
    return ((text if isinstance(payload, str) else to_utf8(text)), kinds) if kinds else None


def _is_too_costly(text: str) -> bool:
    return len(text) > _MOST_SUSPECTS and any(islice(_SUSPECT.finditer(text), _MOST_SUSPECTS, None))


def _decoded(payload: bytes | str, kinds: set[str]) -> str:
    """The text from its first markup. Raises `EncodingError`."""
    if isinstance(payload, bytes):
        if isinstance(body := without_prefix(payload), bytes) and body != payload:
            kinds.add("leading_junk")
            payload = body
        payload = _core.decode(b"".join(with_repaired_encoding(Stream([payload]), kinds)))
    text = payload.removeprefix("\ufeff")
    stripped = text.lstrip(" \t\r\n\ufeff")
    junk = text[: len(text) - len(stripped)]
    if "\ufeff" in junk or (junk and stripped.startswith("<?xml ")):
        kinds.add("leading_junk")
    return stripped


def _escaped(text: str, kinds: set[str]) -> str:
    """The text with stray markup escaped. A reference to a forbidden character becomes such a character."""
    parts = _SECTION.split(text)
    doctype = next((section for section in parts[1::2] if section.startswith("<!DOCTYPE")), "")
    references = ReferenceRepair(kinds, set(_ENTITY.findall(doctype)), "\0", has_dtd=bool(doctype))
    for position in range(0, len(parts), 2):
        part = references(parts[position])
        parts[position] = _STRAY_BRACKET.sub("&lt;", part).replace("]]>", "]]&gt;")
        if parts[position] != part:
            kinds.add("stray_markup")
    return "".join(parts)


def _without_controls(text: str, kinds: set[str]) -> str:
    """Inside a value, control characters become a space: removing them would join 1 and 2 into 12."""

    def replacement(run: re.Match[str]) -> str:
        kinds.add("control_character")
        start, end = run.span()
        if text.startswith(">", end) and text.endswith(("]]", "--"), 0, start):
            return " "  # a removal would end a CDATA section or a comment, and turn its text into tags
        return "" if text[start - 1] in _BORDERS or text[end : end + 1] in _BORDERS else " "

    return _CONTROL_RUN.sub(replacement, text)


def _may_lack_prefixes(text: str) -> bool:
    return not {"xml", "xmlns", *_DECLARED_PREFIX.findall(text)}.issuperset(_USED_PREFIX.findall(text))


def _with_prefixes(text: str, limits: LimitValues, kinds: set[str]) -> str:
    """The text with its undeclared prefixes declared on the root. Raises `DocumentError` for any other fault."""
    for _ in range(_MOST_PREFIXES + 1):
        try:
            _core.Document.parse(text, limits.for_core())
            return text
        except NotWellFormedError as error:
            if not ((prefix := _UNDECLARED.match(error.message)) and (root := _ROOT_NAME.match(text))):
                raise
        kinds.add("undeclared_prefix")
        uri = _NAMESPACES.get(prefix[1], f"urn:sardonyx:undeclared:{prefix[1]}")
        text = f'{root[0]} xmlns:{prefix[1]}="{uri}"{text[root.end() :]}'
    raise NotWellFormedError("too many prefixes are not declared")
