"""The content of a subscription file as UTF-8, whatever its compression and encoding."""

from __future__ import annotations

import codecs
import io
import json
import re
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import IO

from sardonyx.errors import DocumentError, SubscriptionFileError
from sardonyx.inputs import containers
from sardonyx.inputs.compression import decompress
from sardonyx.inputs.streams import Stream, chunks
from sardonyx.inputs.wrappers import MIME
from sardonyx.subscriptions.options import ReadOptions

__all__ = ["HEAD_BYTES", "head", "opened"]

HEAD_BYTES = 1 << 18
"""How much of a file's start decides what it is."""
_MULTIBYTE = re.compile(rb"[\xc2-\xde][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}")
"""Characters of UTF-8; without the lead byte DF, since ß before a quote is ordinary Windows-1252."""
_XLS_START = b"\xd0\xcf\x11\xe0"


@contextmanager
def opened(
    path: Path, options: ReadOptions, *, by_line: bool = True
) -> Iterator[tuple[io.TextIOWrapper[IO[bytes]], list[str]]]:
    """The text, over a seekable buffer of UTF-8 without a byte order mark; and a warning if the encoding was guessed.

    Lines end in LF; a lone CR is read as one only if no LF separates lines. With `by_line` the limits on rows apply to
    lines. Raises `SubscriptionFileError`.
    """
    if options.limits is not None:
        _measure(path, options, by_line)
    with options.spool() as spool:
        warnings = _write_utf8(path, options.charset, spool)
        spool.seek(0)
        rest = next((block.partition(b"\n")[2] for block in chunks(spool.read) if b"\n" in block), b"")
        has_feeds = rest.strip() or any(map(bytes.strip, chunks(spool.read)))
        spool.seek(0)
        with io.TextIOWrapper(spool, "utf-8", newline="\n" if has_feeds else None) as file:
            yield file, warnings


def head(path: Path, size: int = HEAD_BYTES) -> str:
    """The start of a file's text, with undecodable bytes replaced. Raises `SubscriptionFileError`."""
    with closing(_blocks(path)) as blocks:
        data = Stream(blocks).read_fully(size)
    return data.decode(json.detect_encoding(data), "replace")


def _blocks(path: Path) -> Generator[bytes]:
    try:
        with open(path, "rb") as file:
            content = Stream(chunks(file.read, HEAD_BYTES))
            start = content.peek(containers.HEAD_BYTES)
            packing = containers.container_format(start)
            if packing in (None, MIME):  # lines such as `from: //a` are subscriptions, and no mail
                packing = "gzip" if path.suffix.lower() == ".gz" else None
            if packing in ("zip", "tar") or start.startswith(_XLS_START):
                raise SubscriptionFileError(f"{path}: a workbook or an archive, not text; save it as .xlsx or .csv")
            if packing is not None:
                content = Stream(decompress(packing, content))
            yield from chunks(content.read_fully, HEAD_BYTES)
    except (OSError, DocumentError) as error:
        raise SubscriptionFileError(f"{path}: {error}") from None


def _measure(path: Path, options: ReadOptions, by_line: bool) -> None:
    """Enforce the limits in constant memory, before the file is loaded."""
    size = feeds = returns = line = queries = 0
    with closing(_blocks(path)) as blocks:
        for block in blocks:
            size += len(block)
            if by_line:
                feeds, returns = feeds + block.count(b"\n"), returns + block.count(b"\r")
                end = max(block.rfind(b"\n"), block.rfind(b"\r"))
                line = line + len(block) if end < 0 else len(block) - end - 1
            else:  # parsing counts exactly, but takes minutes to reach the limit
                queries += block.count(b'"query": "') + block.count(b'"query":"') + block.count(b"  query: ")
            rows = max(feeds - 1, returns - 1, queries)  # one line may be a header
            options.check(path, rows=rows, size=size, row_size=line)


def _write_utf8(path: Path, charset: str | None, spool: IO[bytes]) -> list[str]:
    """Copy a file as UTF-8; returns the warning for a guessed encoding.

    Excel saves CSV in Windows-1252. Unlike the repair of documents, this reads no file as a mixture of two encodings,
    since a query with a misread letter would silently match nothing.
    """
    encoding, error = _recode(path, None, spool)
    if error is None:
        return []
    warnings, expected = [], encoding.upper()
    if encoding == "utf-8" and charset is not None:
        expected, error = _recode(path, charset, spool)
    elif encoding.startswith("utf-8"):
        fault = f"{path}:{_last_line(spool)}: not UTF-8"
        if encoding == "utf-8-sig" or any(map(_MULTIBYTE.search, _blocks(path))):
            raise SubscriptionFileError(f"{fault}, though other parts of the file are; save all of it as UTF-8")
        near = error.object[max(0, error.start - 20) : error.start + 20].decode("cp1252", "replace")
        sample = re.findall(r"\w*[^\x00-\x7f]\w*", near)[0]
        warnings.append(f"{fault}, so read as Windows-1252 ({sample!r}); save the file as UTF-8 to be sure")
        expected, error = "UTF-8, UTF-16 or Windows-1252", _recode(path, "cp1252", spool)[1]
    if error is not None:
        place = f"{path}:{_last_line(spool)}"
        raise SubscriptionFileError(f"{place}: not {expected}: {error.reason}; save the file as UTF-8")
    return warnings


def _recode(path: Path, encoding: str | None, spool: IO[bytes]) -> tuple[str, UnicodeDecodeError | None]:
    """Fill the spool with the text up to the first error; returns the encoding and that error."""
    spool.seek(0)
    spool.truncate()
    with closing(_blocks(path)) as blocks:
        content = Stream(blocks)
        encoding = encoding or json.detect_encoding(content.peek(4))  # by a byte order mark, or the zero bytes
        try:
            spool.writelines(map(str.encode, codecs.iterdecode(chunks(content.read, HEAD_BYTES), encoding)))
        except UnicodeDecodeError as error:
            spool.write(error.object[: error.start].decode(error.encoding, "replace").encode())
            return encoding, error
        except SubscriptionFileError:
            raise
        except LookupError, ValueError, TypeError:
            raise SubscriptionFileError(f"{path}: the charset {encoding!r} is not supported; use UTF-8") from None
    return encoding, None


def _last_line(spool: IO[bytes]) -> int:
    spool.seek(0)
    counts = [(block.count(b"\n"), block.count(b"\r")) for block in chunks(spool.read)]
    return 1 + (sum(feeds for feeds, _ in counts) or sum(returns for _, returns in counts))
