"""The text of a dead letter for correction by hand, and the document that the corrected text stands for."""

from __future__ import annotations

import codecs
import re
from contextlib import suppress

from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.charsets import codec_of, own_codec
from sardonyx.inputs.encoding import as_bytes, declared_encoding

__all__ = ["corrected_payload", "editable_text"]

_REPLACEMENT = "\ufffd"
_STRAY = re.compile("[\udc80-\udcff]")
_WESTERN = "".join(bytes([byte]).decode("cp1252", "ignore") or chr(byte) for byte in range(256))
"""Windows-1252 as browsers read it: each byte has a distinct character."""


def editable_text(payload: bytes) -> str:
    """The text of a payload. Bytes that do not fit its encoding are read as Windows-1252.

    >>> editable_text("<a>Köln</a>".encode("latin-1"))
    '<a>Köln</a>'
    """
    if (codec := _codec(payload)) is None:
        return "".join(_WESTERN[byte] for byte in payload.removeprefix(codecs.BOM_UTF8))
    text = payload.decode(codec, "surrogateescape" if codec == "utf-8" else "replace").removeprefix("\ufeff")
    return _STRAY.sub(lambda stray: _WESTERN[ord(stray[0]) - 0xDC00], text)


def corrected_payload(original: bytes, text: str) -> bytes:
    """The document for a corrected `editable_text`. A newly declared encoding applies to the original's bytes.

    Raises `InvalidFieldError` if the text has lost characters.
    """
    shown = editable_text(original)
    if _REPLACEMENT in text and _REPLACEMENT.encode() not in original:
        raise InvalidFieldError(
            f"the text has {_REPLACEMENT} in place of an unreadable character; replace or delete it"
        )
    declared = _declared_codec(text)
    codec = _codec(original)
    if declared is not None and declared != _declared_codec(shown) and not (codec or "").startswith("utf"):
        with suppress(UnicodeError, ValueError):  # the text has characters that the declared encoding lacks
            written = bytes(map(_WESTERN.index, text)) if codec is None else text.encode(codec)
            if not declared.startswith(("utf-16", "utf-32")):
                return as_bytes(written.decode(declared))
    return as_bytes(text)


def _declared_codec(text: str) -> str | None:
    declared = declared_encoding(text.lstrip())
    return "utf-8" if declared is None else codec_of(declared.label)


def _codec(payload: bytes) -> str | None:
    """The encoding in which a payload is shown; None if its encoding is unknown, or wrong for most of its letters."""
    codec = own_codec(payload) or "utf-8"
    if codec.startswith(("utf-16", "utf-32")):
        if b"\0" in payload:
            return codec
        codec = "utf-8"  # only the declaration names a wide encoding
    with suppress(UnicodeError):
        payload.decode(codec)
        return codec
    text = payload.decode("utf-8", "surrogateescape")
    strays = len(_STRAY.findall(text))
    return "utf-8" if len(text) - len(text.encode("ascii", "ignore")) >= 2 * strays else None
