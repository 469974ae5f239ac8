"""The repair of bytes that do not fit their encoding, in a document or in a dump of any size."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator

from sardonyx.inputs.charsets import codec_of, own_codec
from sardonyx.inputs.encoding import BEFORE_DECLARATION, declared_encoding, without_encodings
from sardonyx.inputs.streams import PAUSE, Stream

__all__ = ["ESCAPED_BYTES", "WINDOWS_1252", "with_repaired_encoding"]

WINDOWS_1252 = "".join(bytes([byte]).decode("cp1252", "ignore") or chr(byte) for byte in range(256))
"""The character of each byte. Python's codec refuses five bytes, which the web reads as control characters."""
ESCAPED_BYTES = {0xDC00 + byte: WINDOWS_1252[byte] for byte in range(128, 256)}
"""Translates the invalid bytes that the error handler `surrogateescape` has kept."""

_HEAD_BYTES = 1024
_LONGEST_RUN = 3
"""More invalid bytes in a row are a word of another script, which Windows-1252 would garble. They stay invalid."""
_ESCAPES = "".join(map(chr, ESCAPED_BYTES))
_INVALID_RUN = re.compile("[\udc80-\udcff]+")


def with_repaired_encoding(content: Stream, kinds: set[str]) -> Iterator[bytes]:
    r"""The chunks of XML, with its declaration at the start and its stray bytes read as Windows-1252.

    The kinds of the repairs are added to `kinds`. Raises the errors of the stream.

    >>> b"".join(with_repaired_encoding(Stream([b"<a>caf\xe9</a>"]), kinds := set())).decode(), kinds
    ('<a>café</a>', {'encoding'})
    """
    head = content.read(len(content.peek(_HEAD_BYTES, lambda start: b">" in start)))
    if (junk := BEFORE_DECLARATION.match(head)) and junk[0] not in (b"", codecs.BOM_UTF8):
        kinds.add("leading_junk")
        head = head[junk.end() :]
    declared = declared_encoding(unmarked := head.removeprefix(codecs.BOM_UTF8))
    # Some programs declare the UTF-16 of their strings, and then write these as UTF-8.
    if declared and codec_of(declared.label) == "utf-16":
        kinds.add("encoding")
        head = without_encodings(unmarked)
    source = Stream(content.with_pauses(), start=head).with_pauses()
    yield from _as_utf8(source, kinds) if own_codec(head) == "utf-8" else source


def _as_utf8(source: Iterator[bytes], kinds: set[str]) -> Iterator[bytes]:
    def translate(run: re.Match[str]) -> str:
        if len(run[0]) > _LONGEST_RUN:
            return run[0]
        kinds.add("encoding")
        return run[0].translate(ESCAPED_BYTES)

    pending = b""
    for chunk in source:
        if chunk is PAUSE:
            yield chunk
            continue
        data = pending + chunk
        try:
            end = len(data) if data.isascii() else codecs.utf_8_decode(data)[1]
            repaired = data[:end]
        except UnicodeDecodeError:
            text, end = codecs.utf_8_decode(data, "surrogateescape")
            # A run of invalid bytes may go on in the next chunk.
            held = min(len(text) - len(text.rstrip(_ESCAPES)), _LONGEST_RUN + 1)
            repaired = _INVALID_RUN.sub(translate, text[: len(text) - held]).encode(errors="surrogateescape")
            end -= held
        pending = data[end:]
        yield repaired
    yield pending
