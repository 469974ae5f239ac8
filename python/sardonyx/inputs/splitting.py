"""Cutting the elements that an XPath selects out of a document in memory, such as a feed or an envelope."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any
from urllib.parse import urljoin

from sardonyx import _core
from sardonyx.errors import DocumentError, LimitError, NotWellFormedError, from_core
from sardonyx.inputs.encoding import without_encodings
from sardonyx.inputs.parsed import PARSED
from sardonyx.inputs.payloads import single
from sardonyx.inputs.trimmed import record_payloads, untrimmed
from sardonyx.model import Namespaces
from sardonyx.settings import Limits

__all__ = ["Fragment", "decode", "rebased", "split"]

_BETWEEN_DOCUMENTS = re.compile(rb"(?:\s|\xef\xbb\xbf)*")
_GROWTH = 4
"""All fragments, with what each inherits, may have so many times `Limits.document_bytes`."""
_BASE_CHARACTERS = 8192


@dataclass(frozen=True, slots=True)
class Fragment:
    """An element that was cut out."""

    payload: bytes
    """A document in UTF-8: the element as written, with the namespace declarations and the DOCTYPE that it needs."""
    base: str
    """Its base URI, by the `xml:base` of its ancestors and its own."""
    source: bytes = field(repr=False)
    """The whole input, decoded to UTF-8. Its XML declaration still names the original encoding."""
    start: int
    """The offset of its start tag in `source`."""
    end: int
    """The offset after its end tag."""


def decode(payload: bytes | str) -> str:
    """The text of a document as the parser reads it, without a byte order mark. Raises `EncodingError`."""
    payload = single(payload)[0]
    return payload.removeprefix("\ufeff") if isinstance(payload, str) else _core.decode(payload)


def split(
    payload: bytes | str,
    xpath: str,
    namespaces: Namespaces | None = None,
    *,
    base: str = "",
    limits: Limits | None = None,
    max_parts: int | None = None,
) -> Iterator[Fragment]:
    """The outermost elements that `xpath` selects, in document order. `base` is the URI of the payload.

    The payload may be several documents; the XPath is evaluated on each. Raises `DocumentError`, and
    `SubscriptionError` for a wrong XPath. More than `max_parts` selected elements or documents are a `LimitError`.

    >>> [(each.payload, each.base) for each in split("<a xmlns:p='u' xml:base='x/'><b/></a><c/>", "/a/b | /c")]
    [(b"<b xmlns:p='u'/>", 'x/'), (b'<c/>', '')]
    """
    limits = limits or Limits()
    payload = untrimmed(payload)  # fragments are compared as bytes
    source = decode(payload).encode()
    room = _GROWTH * limits.document_bytes
    selection, parts = xpath if max_parts is None else f"({xpath})[position() <= {max_parts + 1}]", 0
    for offset, text, document in _documents(source, payload, limits, max_parts):
        extents = document.extents(selection, namespaces, limits.cost_limit)
        parts += len(extents)
        _check_parts(parts, max_parts)
        if None in extents:
            raise DocumentError(f"{xpath} selects an element inside an entity, which cannot be cut out")
        if not extents:
            continue
        bases = _Bases(document if b"xml:base" in text else None, base)
        for record in _records(text, [extent[0] for extent in extents if extent], limits):
            start, end = record["offset"], record["end"]
            fragment = Fragment(record["payload"], bases.at(start), source, offset + start, offset + end)
            if (room := room - len(fragment.payload) - len(fragment.base)) < 0:
                raise LimitError(f"the parts of the document have more than {_GROWTH} times limits.document_bytes")
            yield fragment


def _check_parts(parts: int, max_parts: int | None) -> None:
    if max_parts is not None and parts > max_parts:
        raise LimitError(f"it holds more than {max_parts:,} documents: raise limits.archive_members")


def _documents(
    source: bytes, payload: bytes | str, limits: Limits, max_parts: int | None
) -> Iterator[tuple[int, bytes, _core.Document]]:
    """Offset, text and tree of each of the concatenated documents. `source` is the `payload` in UTF-8."""
    for_core = limits.for_core()
    try:
        text = without_encodings(source)
        yield 0, text, _core.Document.parse(text, for_core, payload if isinstance(payload, PARSED) else None)
        return
    except NotWellFormedError as error:
        try:
            records = _records(without_encodings(source, everywhere=True), "*", limits)
            ends = [record["end"] for record in islice(records, max_parts and max_parts + 1)]
        except DocumentError:
            raise error from None
    _check_parts(len(ends), max_parts)
    start = 0
    for end in [*ends[:-1], len(source)]:
        text = without_encodings(source[start:end])
        try:
            yield start, text, _core.Document.parse(text, for_core)
        except DocumentError as error:
            error.line = (error.line or 1) + source.count(b"\n", 0, start)
            error.offset = (error.offset or 0) + start
            raise
        gap = _BETWEEN_DOCUMENTS.match(source, end)
        start = gap.end() if gap else end


def _records(text: bytes, selection: str | Sequence[int], limits: Limits) -> Iterator[dict[str, Any]]:
    for batch, payloads in record_payloads(_core.Splitter(io.BytesIO(text), selection, 256 * 1024, limits.for_core())):
        for record, payload in zip(batch.to_pylist(), payloads, strict=True):
            if record["kind"] is not None:
                raise from_core(record["kind"], record)
            yield record | {"payload": untrimmed(payload)}


class _Bases:
    """The base URIs of elements, asked for in document order."""

    def __init__(self, document: _core.Document | None, base: str) -> None:
        self._open: list[tuple[float, str]] = [(float("inf"), base)]
        self._ahead: list[tuple[int, int, str]] = []
        if document is not None:
            values: Any = document.evaluate("//@xml:base")
            scopes = zip(document.extents("//*[@xml:base]"), values, strict=True)
            self._ahead = [(*extent, node["value"]) for extent, node in scopes if extent][::-1]

    def at(self, offset: int) -> str:
        while self._open[-1][0] <= offset:
            self._open.pop()
        while self._ahead and self._ahead[-1][0] <= offset:
            _, end, value = self._ahead.pop()
            if end > offset:
                base = rebased(outer := self._open[-1][1], value)
                self._open.append((end, base if len(base) <= _BASE_CHARACTERS else outer))
        return self._open[-1][1]


def rebased(base: str, reference: str) -> str:
    """The base URI after an `xml:base`. A reference that is no usable URI changes nothing."""
    try:
        return urljoin(base, reference.strip())
    except ValueError:
        return base
