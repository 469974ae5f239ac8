"""The content of a subscription file as UTF-8, whatever its compression and encoding."""

from __future__ import annotations

import codecs
import io
import json
import re
from collections.abc import Generator
from contextlib import closing
from pathlib import Path

from sardonyx.errors import DocumentError, SubscriptionFileError
from sardonyx.inputs import containers
from sardonyx.inputs.compression import decompress
from sardonyx.inputs.streams import Stream, chunks
from sardonyx.subscriptions.options import ReadOptions

__all__ = ["HEAD_BYTES", "head", "load", "with_line_feeds"]

HEAD_BYTES = 1 << 18
"""How much of a file's start decides what it is."""
_MULTIBYTE = re.compile(rb"[\xc2-\xde][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}")
"""Characters of UTF-8; without the lead byte DF, since ß before a quote is ordinary Windows-1252."""
_XLS_START = b"\xd0\xcf\x11\xe0"


def load(path: Path, options: ReadOptions, *, by_line: bool = True) -> tuple[bytes, tuple[str, ...]]:
    """Valid UTF-8 without a byte order mark, and a warning if the encoding was guessed.

    With `by_line` the limits on rows apply to lines. Raises `SubscriptionFileError`.
    """
    if options.limits is not None:
        _measure(path, options, by_line)
    whole = io.BytesIO()
    whole.writelines(_blocks(path))
    data = whole.getvalue()
    encoding = json.detect_encoding(data)  # by the byte order mark, or by where the zero bytes are
    if not encoding.startswith("utf-8"):
        return _recoded(data, encoding, path, f"not {encoding.upper()}"), ()
    data = data.removeprefix(codecs.BOM_UTF8)
    at = _first_invalid(data)
    if at is None:
        return data, ()
    place = f"{path}:{_line(data[:at])}"
    if encoding == "utf-8" and options.charset is not None:
        return _recoded(data, options.charset, path, f"not {options.charset}"), ()
    if encoding == "utf-8-sig" or _MULTIBYTE.search(data):
        raise SubscriptionFileError(f"{place}: not UTF-8, though other parts of the file are; save all of it as UTF-8")
    recoded = _recoded(data, "cp1252", path, "not UTF-8, UTF-16 or Windows-1252")
    sample = re.findall(r"\w*[^\x00-\x7f]\w*", data[max(0, at - 20) : at + 20].decode("cp1252"))[0]
    return recoded, (f"{place}: not UTF-8, so read as Windows-1252 ({sample!r}); save the file as UTF-8 to be sure",)


def head(path: Path, size: int = HEAD_BYTES) -> str:
    """The start of a file's text, with undecodable bytes replaced. Raises `SubscriptionFileError`."""
    with closing(_blocks(path)) as blocks:
        data = Stream(blocks).read_fully(size)
    return data.decode(json.detect_encoding(data), "replace")


def with_line_feeds(data: bytes) -> bytes:
    """Text whose lines all end in LF. CR CR LF, which text mode on Windows makes of CR LF, is one line end."""
    if b"\r" not in data:
        return data
    return data.replace(b"\r\r\n", b"\n").replace(b"\r\n", b"\n").replace(b"\r", b"\n")


def _blocks(path: Path) -> Generator[bytes]:
    try:
        with open(path, "rb") as file:
            content = Stream(chunks(file.read, HEAD_BYTES))
            start = content.peek(containers.HEAD_BYTES)
            packing = containers.container_format(start) or ("gzip" if path.suffix.lower() == ".gz" else None)
            if packing in ("zip", "tar") or start.startswith(_XLS_START):
                raise SubscriptionFileError(f"{path}: a workbook or an archive, not text; save it as .xlsx or .csv")
            if packing is not None:
                content = Stream(decompress(packing, content))
            yield from chunks(content.read_fully, HEAD_BYTES)
    except (OSError, DocumentError) as error:
        raise SubscriptionFileError(f"{path}: {error}") from None


def _measure(path: Path, options: ReadOptions, by_line: bool) -> None:
    """Enforce the limits in constant memory, before the file is loaded."""
    size = feeds = returns = line = 0
    with closing(_blocks(path)) as blocks:
        for block in blocks:
            size += len(block)
            if by_line:
                feeds, returns = feeds + block.count(b"\n"), returns + block.count(b"\r")
                end = max(block.rfind(b"\n"), block.rfind(b"\r"))
                line = line + len(block) if end < 0 else len(block) - end - 1
            options.check(path, rows=max(feeds, returns) - 1, size=size, row_size=line)  # one may be a header


def _first_invalid(data: bytes) -> int | None:
    """The offset of the first byte that is not UTF-8; by blocks, since a `str` takes up to four times the memory."""
    at = 0
    while at < len(data):
        try:
            at += codecs.utf_8_decode(data[at : at + HEAD_BYTES], None, at + HEAD_BYTES >= len(data))[1]
        except UnicodeDecodeError as error:
            return at + error.start
    return None


def _recoded(data: bytes, encoding: str, path: Path, fault: str) -> bytes:
    try:
        return data.decode(encoding).encode()
    except UnicodeDecodeError as error:
        line = _line(data[: error.start].decode(encoding, "replace").encode())
        raise SubscriptionFileError(f"{path}:{line}: {fault}: {error.reason}; save the file as UTF-8") from None
    except (LookupError, ValueError):
        raise SubscriptionFileError(f"{path}: the charset {encoding!r} is not supported; use UTF-8") from None


def _line(before: bytes) -> int:
    return with_line_feeds(before).count(b"\n") + 1
