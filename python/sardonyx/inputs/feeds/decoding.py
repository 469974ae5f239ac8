"""The text of feeds, also of those whose bytes do not fit their encoding.

The fingerprints of entries are stored, and depend on this text. With a detector of charsets, a new entry or a new
version of the detector could change how the other entries are read, and these would be published again.
"""

from __future__ import annotations

import codecs
from contextlib import suppress

from sardonyx.errors import EncodingError
from sardonyx.inputs.charsets import apply_charset, header_codec, own_codec, to_utf8
from sardonyx.inputs.repair.encodings import ESCAPED_BYTES, WINDOWS_1252
from sardonyx.inputs.splitting import decode


def apply_header(payload: bytes, content_type: str | None) -> bytes:
    """As `apply_charset`, with ISO-8859-1 read as Windows-1252."""
    decoded = apply_charset(payload, content_type)
    is_latin = decoded is not payload and header_codec(content_type) == "iso8859-1"
    return to_utf8(_decode(payload, "cp1252")) if is_latin else decoded


def decode_strictly(payload: bytes) -> str:
    """The text of a feed in the encoding that it declares. Raises `EncodingError`."""
    text = decode(payload)
    return _decode(payload, "cp1252") if own_codec(payload) == "iso8859-1" else text


def decode_leniently(payload: bytes, content_type: str | None) -> tuple[str, bool]:
    """The most likely text, and whether the bytes fit the encoding that they name.

    Stray bytes in UTF-8 are read as Windows-1252, one by one, so that one bad entry does not change the others.
    """
    # The core first, also after junk: Python maps a few characters differently, which would change fingerprints.
    start = max(payload.find(b"<?xml", 0, 4096), 0) if own_codec(payload) != "utf-8" else 0
    with suppress(EncodingError):
        if "\0" not in (text := decode_strictly(payload[start:]))[:4]:
            return payload[:start].decode("latin-1") + text, True
    own = own_codec(payload)
    named = [codec for codec in (own, header_codec(content_type)) if codec]
    if b"\0" not in payload[:64]:
        named = [codec for codec in named if "<".encode(codec) == b"<"]
    if own in named:
        with suppress(UnicodeError):
            return _decode(payload, own), True
    with suppress(UnicodeError):
        return _decode(payload, "utf-8"), False
    if specific := [codec for codec in named if codec not in ("utf-8", "ascii", "iso8859-1")]:
        return payload.decode(specific[-1], "replace"), False
    return payload.decode("utf-8-sig", "surrogateescape").translate(ESCAPED_BYTES), False


def _decode(payload: bytes, codec: str) -> str:
    if codec in ("iso8859-1", "cp1252"):
        # As on the web: in a feed, bytes 80 to 9F are quotation marks and dashes, never control characters.
        return codecs.charmap_decode(payload, "strict", dict(enumerate(map(ord, WINDOWS_1252))))[0]
    return payload.decode(codec).removeprefix("\ufeff")
