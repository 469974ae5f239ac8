"""Streaming decompression of gzip, bzip2, xz and zstd."""

from __future__ import annotations

import gzip
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pyarrow as pa

from sardonyx.inputs.streams import CHUNK_BYTES, Stream, chunks, format_errors, unreadable

__all__ = ["decompress"]

_XZ_MEMORY_BYTES = 256 * 1024 * 1024
"""Four times what `xz -9` needs to decompress."""


def decompress(name: str, source: Stream) -> Iterator[bytes]:
    """The content of one or more concatenated streams of the format `name`; raises `DocumentError`."""
    with format_errors(name):
        if name == "gzip":
            file: Any = SimpleNamespace(read=source.read_fully)  # gzip takes a short read for a bad header
            yield from chunks(gzip.GzipFile(fileobj=file, mode="rb").read1)
        elif name == "zstd":
            yield from chunks(pa.CompressedInputStream(pa.PythonFile(source, mode="r"), "zstd").read)
        elif name == "bzip2":
            import bz2  # Python may be built without it, or without lzma

            yield from _concatenated(bz2.BZ2Decompressor, source)
        elif name == "xz":
            import lzma

            yield from _concatenated(lambda: lzma.LZMADecompressor(lzma.FORMAT_XZ, _XZ_MEMORY_BYTES), source)
        else:
            raise unreadable(f"{name} is not supported: unpack it first, or use gzip, bzip2, xz, zstd, zip or tar")


def _concatenated(start: Callable[[], Any], source: Stream) -> Iterator[bytes]:
    # `BZ2File` and `LZMAFile` silently end at a later stream that is corrupt.
    data = b""
    while data := data or source.read():
        if not (data := data.lstrip(b"\0")):  # padding
            continue
        decompressor = start()
        yield decompressor.decompress(data, CHUNK_BYTES)
        while not decompressor.eof:
            data = b""
            if decompressor.needs_input and not (data := source.read()):
                raise EOFError
            yield decompressor.decompress(data, CHUNK_BYTES)
        data = decompressor.unused_data
