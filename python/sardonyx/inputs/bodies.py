"""The body of a message as the bytes of its documents: encoding, prefix, compression, charset, members and records."""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import lru_cache

from sardonyx.errors import DocumentError, LimitError
from sardonyx.inputs.charsets import apply_charset, codec_of, header_codec
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.items import Item, Records
from sardonyx.inputs.messages import Message
from sardonyx.inputs.schema_registry import has_prefix, without_prefix
from sardonyx.inputs.streams import unreadable
from sardonyx.model import DeadLetter
from sardonyx.settings import Limits

__all__ = ["content_runs", "decoded", "is_packed", "is_plain", "served"]

_COMPRESSIONS = ("gzip", "bzip2", "xz", "zstd")
_DOCUMENT_START = re.compile(rb"(?:\xef\xbb\xbf)?\s*[<{\[]|\xff\xfe|\xfe\xff")


def is_packed(body: bytes | str) -> bool:
    """Whether the first bytes are those of compressed data, an archive or a wrapper."""
    return container_format(as_bytes(body[:HEAD_BYTES])) is not None


def is_plain(message: Message) -> bool:
    """Whether a message has nothing to decode or unpack. Only its first bytes are read."""
    if message.fault is not None or not message.payload:
        return True
    is_labelled = any(_labels(message.content_type, message.content_encoding))
    return not (is_labelled or is_packed(message.payload) or has_prefix(message.payload))


def served(body: bytes, content_type: str | None) -> Message:
    """A response's body in its charset. A packed body keeps the content type, for whoever unpacks it. Thread-safe."""
    return Message(body, content_type=content_type) if is_packed(body) else Message(apply_charset(body, content_type))


def decoded(message: Message, limits: Limits) -> Message:
    """A message whose payload reads correctly without `content_type` and `content_encoding`, or that has a fault.

    The payload may still be packed in a format that is recognised by its content. Only then does a `content_type`
    remain, for `FileReader.items`. Schema Registry's prefix is removed. Thread-safe.

    >>> sent = Message(zlib.compress("<é/>".encode("latin-1")), content_encoding="deflate, ISO-8859-1")
    >>> decoded(sent, Limits()).payload.decode()
    '<é/>'
    """
    body = message.payload
    is_deflated, content_type = _labels(message.content_type, message.content_encoding)
    if (
        not (is_deflated or content_type or has_prefix(body))
        or message.fault is not None
        or not isinstance(body, bytes)
    ):
        return message
    if is_deflated and not is_packed(body):
        try:
            body = _inflated(body, limits.document_bytes)
        except DocumentError as error:
            return message._replace(fault=DeadLetter.of(error))
    if isinstance(document := without_prefix(body), DocumentError):  # after inflating: deflate may begin with a zero
        return message._replace(fault=DeadLetter.of(document))
    body = document
    if content_type and container_format(body[:HEAD_BYTES]) in _COMPRESSIONS:
        # An archive, a large dump and damaged data are left to whoever unpacks the message.
        first = next(FileReader(limits=limits).items(body, "", on_skip=lambda _: None), None)
        if first is not None and not first.suffix and isinstance(first.payload, bytes):
            body = first.payload
    if content_type and not is_packed(body):
        body, content_type = apply_charset(body, content_type, trust_document=True), None
    return message._replace(payload=body, content_type=content_type, content_encoding=None)


def content_runs(
    message: Message, reader: FileReader, on_skip: Callable[[str], None] | None = None
) -> Iterator[Item | Records]:
    """The documents of a message without a fault, or why one cannot be read. See `FileReader.runs`. Thread-safe."""
    plain = decoded(message, reader.limits)
    body = as_bytes(plain.payload)
    if plain.fault is not None:
        yield reader.failure(DocumentError(plain.fault.message, kind=plain.fault.kind))
    elif reader.record is None and not is_packed(body) and reader.declared(body) == body:
        yield Item("", None, body)
    else:
        content_type = plain.content_type if is_packed(body) else None
        yield from reader.runs(body, message.place or message.name, on_skip, content_type)


@lru_cache(maxsize=64)
def _labels(content_type: str | None, content_encoding: str | None) -> tuple[bool, str | None]:
    """Whether a body is said to be deflated, and a content type with its charset, if that is known.

    AMQP clients put the charset into the content encoding: `UTF-8`, `deflate, UTF-8` or `gzip:UTF-8`.
    """
    labels = re.findall(r"[^\s,:]+", (content_encoding or "")[:100].lower())
    if header_codec(content_type) is None:
        content_type = next((f"text/xml; charset={label}" for label in labels if codec_of(label)), None)
    return "deflate" in labels, content_type


def _inflated(body: bytes, limit_bytes: int) -> bytes:
    """Deflate has no magic number, and senders differ in whether they add zlib's header. Raises `DocumentError`."""
    for window_bits in (zlib.MAX_WBITS, -zlib.MAX_WBITS):
        with suppress(zlib.error):
            stream = zlib.decompressobj(window_bits)
            if len(inflated := stream.decompress(body, limit_bytes + 1)) > limit_bytes:
                raise LimitError(f"the message inflates to more than {limit_bytes} bytes: raise limits.document_bytes")
            if stream.eof and not stream.unused_data.strip():
                return inflated
    if _DOCUMENT_START.match(body):
        return body  # a gateway has inflated the body, and left the header
    raise unreadable("the content-encoding is deflate, but the data is truncated or corrupt")
