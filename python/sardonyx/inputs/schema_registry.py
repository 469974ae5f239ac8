"""The prefix that Schema Registry's serialisers put before a message: a zero byte, and a schema id of four bytes."""

from __future__ import annotations

import re

from sardonyx.errors import EncodingError
lazy from sardonyx.inputs.containers import HEAD_BYTES, container_format

__all__ = ["has_prefix", "without_prefix"]

_PREFIX_BYTES = 5
_PREFIX = re.compile(rb"\0[\0-\x7f]...", re.DOTALL)
_WIDE_TEXT = re.compile(
    rb"""\0[<{\[ \t\r\n]                                                # UTF-16; as a schema id, above 150 million
    | \0\0 (?:\xfe\xff | \0[<{\[ \t\r\n]) \0[\0-\x10].. (?:\0 | \Z)     # UTF-32
    """,
    re.DOTALL | re.VERBOSE,
)
"""The start of a big-endian document, whose first byte is zero too."""
_OPENING = re.compile(rb"(?:\xef\xbb\xbf)?[ \t\r\n]*([<{\[])|(?:\xff\xfe|\xfe\xff\0)(?:[ \t\r\n]\0)*([<{\[])")
_CLOSING = {b"<": b">", b"{": b"}", b"[": b"]"}


def has_prefix(body: bytes | str | None) -> bool:
    r"""Whether a body begins with the prefix. Only its first bytes are read. Thread-safe.

    >>> has_prefix(b"\0\0\0\0\7[[1]]"), has_prefix("[[[1]]]".encode("utf-16-be"))
    (True, False)
    """
    if not isinstance(body, bytes) or not _PREFIX.match(body) or _WIDE_TEXT.match(body):
        return False
    if _OPENING.match(body, _PREFIX_BYTES):
        return True
    # A run of zeros is padding, and some wrappers may begin with any bytes.
    return any(body[:_PREFIX_BYTES]) and container_format(body[:HEAD_BYTES]) is None


def without_prefix(body: bytes) -> bytes | EncodingError:
    r"""The XML or JSON behind the prefix, or the error for other content. A body without it stays. Thread-safe.

    >>> without_prefix(b'\0\0\0\0\7{"total": 250}')
    b'{"total": 250}'
    """
    if not has_prefix(body):
        return body
    document = body[_PREFIX_BYTES:]
    # Avro may begin with a bracket by accident, so the end must fit too. In UTF-16 the last byte may be zero.
    opening = _OPENING.match(document)
    if opening and document.rstrip(b" \t\r\n\0").endswith(_CLOSING[opening[1] or opening[2]]):
        return document
    return EncodingError(
        f"the message begins with Schema Registry's prefix (schema id {int.from_bytes(body[1:_PREFIX_BYTES])}), but "
        "no complete XML or JSON document follows; Avro and Protobuf are not supported"
    )
