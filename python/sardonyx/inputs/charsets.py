"""The character encoding of XML with a content type (RFC 7303): byte order mark, then header, then declaration.

The core reads the encodings of the WHATWG standard. Headers, mail and the repair of feeds may name any codec of Python,
such as IBM850 or UTF-32, and these documents are recoded here. One table cannot serve both: the core's would refuse
them, and the two map a few characters differently, so a change would alter stored ids and fingerprints of feeds.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from email.message import Message
from functools import lru_cache

from sardonyx._core import is_json
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import declared_encoding
from sardonyx.inputs.streams import Stream, chunks

__all__ = ["apply_charset", "codec_of", "dump_codec", "header_codec", "own_codec", "recoded", "to_utf8"]

_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_WIDE_STARTS = {b"<\0\0\0": "utf-32-le", b"\0\0\0<": "utf-32-be", b"<\0": "utf-16-le", b"\0<": "utf-16-be"}
_ALIASES = {"windows-874": "cp874", "windows-31j": "cp932", "windows-949": "cp949", "iso-8859-8-i": "iso8859-8"}
_SUPERSETS = {
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "euc_kr": "cp949",
    "shift_jis": "cp932",
    "big5": "cp950",
    "iso8859-9": "cp1254",
    "iso8859-11": "cp874",
    "tis-620": "cp874",
}
"""Publishers name the standard and write its vendor extension."""
_NOT_CHARSETS = {"charmap", "idna", "punycode", "raw-unicode-escape", "unicode-escape", "utf-7"}
_HEAD_BYTES = 4096


def codec_of(label: str) -> str | None:
    """The Python codec for a charset label; None if there is none.

    >>> codec_of("GB2312"), codec_of("x-sjis"), codec_of("zlib")
    ('gb18030', 'cp932', None)
    """
    label = label.strip().lower().removeprefix("x-")
    try:
        name = codecs.lookup(_ALIASES.get(label, label)).name
        "<".encode(name)  # refuses codecs that are not text encodings
    except LookupError, ValueError:
        return None
    return None if name in _NOT_CHARSETS else _SUPERSETS.get(name, name)


@lru_cache(maxsize=64)
def header_codec(content_type: str | None) -> str | None:
    """The codec for the `charset` parameter of a `Content-Type`; None if it is absent or unknown."""
    if not content_type or "charset" not in content_type.lower():
        return None
    header = Message()
    header["Content-Type"] = content_type[:_HEAD_BYTES]
    try:
        return codec_of(header.get_content_charset(""))
    except TypeError, ValueError:  # from malformed parameters of RFC 2231
        return None


def own_codec(payload: bytes) -> str | None:
    """The codec that a document's first bytes or declaration name: UTF-8 by default, None for an unknown label.

    In a malformed document the declaration may follow junk.
    """
    for start, codec in (_MARKS | _WIDE_STARTS).items():
        if payload.startswith(start):
            return codec
    if is_json(payload):  # a declaration in one of its strings says nothing about it
        return "utf-8"
    head = payload[:_HEAD_BYTES].decode("latin-1")
    declared = declared_encoding(head, len(re.split(r"<[!?]", head, maxsplit=1)[0]))
    return codec_of(declared.label) if declared else "utf-8"


def to_utf8(text: str) -> bytes:
    """Encode a decoded document, without the encoding that it declared."""
    text = text.removeprefix("\ufeff")
    if declared := declared_encoding(text):
        # Ids are hashes of the result, which keeps all but the last of the spaces before the attribute.
        attribute = text[declared.start : declared.end]
        text = text[: declared.start] + attribute.removesuffix(attribute.lstrip())[:-1] + text[declared.end :]
    return text.encode("utf-8", "surrogatepass")


def apply_charset(payload: bytes, content_type: str | None, *, trust_document: bool = False) -> bytes:
    """A document that reads correctly without its `Content-Type`: the same bytes if they do, or else UTF-8.

    The header is ignored if its charset is unknown or does not fit the bytes. ISO-8859-1, which HTTP software adds by
    default, counts only if the document's own encoding does not fit. If that is UTF-8, or with `trust_document`, this
    holds for every charset that can fit by accident: all but UTF and ISO-2022. Raises nothing; thread-safe.

    >>> apply_charset("<a>Köln</a>".encode("cp850"), "text/xml; charset=IBM850").decode()
    '<a>Köln</a>'
    >>> apply_charset("<a>Köln</a>".encode(), "text/xml; charset=ISO-8859-1").decode()
    '<a>Köln</a>'
    """
    codec, own = _rivals(payload, content_type)
    if codec is None or (text := _decoded(payload, codec)) is None:
        return payload
    own_text = _decoded(payload, own)
    is_kept = own_text == text or (own_text is not None and _is_weak(codec, own, trust_document))
    return payload if is_kept else to_utf8(text)


def dump_codec(dump: Stream, content_type: str | None) -> str | None:
    """The codec that `apply_charset` with `trust_document` would apply to a stream of any size, which this consumes.

    Damaged data is judged by what precedes the damage. Raises nothing.
    """
    codec, own = _rivals(head := dump.peek(_HEAD_BYTES), content_type)
    fitting = {each: codecs.getincrementaldecoder(each)() for each in (codec, own) if each and _begins(head, each)}
    with suppress(DocumentError):
        while codec in fitting and (data := dump.read()):
            for each, decoder in list(fitting.items()):
                try:
                    decoder.decode(data)
                except UnicodeError:
                    del fitting[each]
    return None if codec not in fitting or (own in fitting and _is_weak(codec, own, trust_document=True)) else codec


def recoded(dump: Stream, codec: str) -> Iterator[bytes]:
    """The chunks of a stream in UTF-8, for the codec that `dump_codec` has found in the same bytes."""
    decoder = codecs.getincrementaldecoder(codec)("replace")  # only the last character can be incomplete
    yield to_utf8(decoder.decode(dump.read(len(dump.peek(_HEAD_BYTES)))))
    for data in chunks(dump.read):
        yield decoder.decode(data).encode("utf-8", "surrogatepass")
    yield decoder.decode(b"", final=True).encode()


def _rivals(head: bytes, content_type: str | None) -> tuple[str | None, str | None]:
    """The codec of the header if it may change how a document is read, and the document's own if that is another."""
    if (codec := header_codec(content_type)) is None or head.startswith(tuple(_MARKS)):
        return None, None
    if codec != (own := own_codec(head)):
        return codec, own
    return codec if head.startswith(tuple(_WIDE_STARTS)) else None, None


def _is_weak(codec: str, own: str | None, trust_document: bool) -> bool:
    """Whether the codec of a header yields to the document's own, if both fit."""
    return codec == "iso8859-1" or ((trust_document or own == "utf-8") and not codec.startswith(("utf", "iso2022")))


def _begins(head: bytes, codec: str) -> bool:
    with suppress(UnicodeError):
        return _is_document(codecs.getincrementaldecoder(codec)().decode(head))
    return False


def _is_document(text: str) -> bool:
    """Almost anything decodes as UTF-16 or Latin-1."""
    return ("<" in text or is_json(text)) and "\0" not in text[:8]


def _decoded(payload: bytes, codec: str | None) -> str | None:
    """None unless the bytes are valid and look like a document."""
    with suppress(UnicodeError):
        if codec is not None and _is_document(text := payload.decode(codec)):
            return text
    return None
