"""The entries of zip and tar archives, in stored order. Nothing is extracted: their paths are only names."""

from __future__ import annotations

import copy
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Any

from sardonyx.errors import LimitError
from sardonyx.inputs.compression import decompress
from sardonyx.inputs.streams import CHUNK_BYTES, Budget, NoXmlError, Stream, chunks, format_errors, unreadable

__all__ = ["Entry", "tar_entries", "zip_entries"]

type Entry = tuple[str, Stream | None]
"""A path and its content, which is valid until the next entry. Links and devices have none; folders are left out."""

_HEADER_BYTES = 1024 * 1024
"""The extended headers of one tar entry, which `tarfile` holds in memory."""
_DIRECTORY_BYTES = 1024
"""Size of a zip's central directory, for each member that the limits allow."""
_OPEN_DOCUMENT_PARTS = ("styles.xml", "meta.xml", "settings.xml")
_ZIP_METHODS = {zipfile.ZIP_BZIP2: "bzip2", 93: "zstd", 95: "xz"}
"""Methods that `zipfile` lacks, or decompresses without bounding its memory."""


def zip_entries(file: IO[bytes], budget: Budget, *, is_attached: bool = False) -> Iterator[Entry]:
    """The entries of a seekable zip file; raises `DocumentError`, and `NoXmlError` for an attached Office file."""
    guarded: Any = _ZipFile(file, budget)
    with format_errors("zip"), zipfile.ZipFile(guarded) as archive:
        guarded.read = file.read  # the directory has been read
        entries = archive.infolist()
        if is_attached and _is_office_file({entry.filename.replace("\\", "/") for entry in entries}):
            raise NoXmlError("it is an Office file; to match its parts, read it as a file of its own")
        budget.members += len(entries)
        budget.check(sum(entry.file_size for entry in entries))
        for entry in entries:
            if b"PK\1\2" in entry.comment:  # a wrong length, by which `zipfile` overlooks the next entries
                raise zipfile.BadZipFile("entries of its directory overlap")
            path = entry.filename.replace("\\", "/")
            if not entry.flag_bits & 0x800:  # macOS and others write UTF-8 without this flag
                with suppress(UnicodeError):
                    path = path.encode("cp437").decode()
            if stat.S_ISLNK(entry.external_attr >> 16):
                yield path, None
            elif not path.endswith("/"):
                yield path, Stream(budget.charge(_zip_content(archive, entry)))


def _is_office_file(paths: set[str]) -> bool:
    """Office Open XML or OpenDocument. Other formats have the same packaging around real documents, as ASiC does."""
    if "[Content_Types].xml" in paths:
        return any(path.startswith(("word/", "xl/", "ppt/", "visio/")) for path in paths)
    return {"mimetype", "content.xml", "META-INF/manifest.xml"} <= paths and not paths.isdisjoint(_OPEN_DOCUMENT_PARTS)


def _zip_content(archive: zipfile.ZipFile, entry: zipfile.ZipInfo) -> Iterator[bytes]:
    if entry.flag_bits & 1:
        raise unreadable("the zip member is encrypted: unpack the archive with its password first")
    method, expected, crc = _ZIP_METHODS.get(entry.compress_type), entry.CRC, 0
    if method is not None:
        entry = copy.copy(entry)
        entry.compress_type, entry.file_size = zipfile.ZIP_STORED, entry.compress_size
        del entry.CRC  # it is that of the decompressed bytes
    with format_errors("zip"), archive.open(entry) as file:
        # Of LZMA, `zipfile` decompresses all that it reads at once.
        content = chunks(file.read, 4096 if entry.compress_type == zipfile.ZIP_LZMA else CHUNK_BYTES)
        for data in content if method is None else decompress(method, Stream(content)):
            crc = zlib.crc32(data, crc)
            yield data
        if crc != expected:
            raise zipfile.BadZipFile("wrong CRC-32")


class _ZipFile:
    """Applies the limit on members before `zipfile` builds an object for each one."""

    def __init__(self, file: IO[bytes], budget: Budget) -> None:
        self._file, self._budget = file, budget
        self.seek, self.tell, self.seekable = file.seek, file.tell, file.seekable

    def read(self, size: int = -1) -> bytes:
        if size <= _HEADER_BYTES:
            return self._file.read(size)
        self._budget.check(members=size // _DIRECTORY_BYTES)
        directory = self._file.read(size)
        self._budget.check(members=directory.count(b"PK\1\2"))
        return directory


def tar_entries(source: Stream, budget: Budget) -> Iterator[Entry]:
    """The entries of one or more concatenated tar archives; raises `DocumentError`."""
    file: Any = _TarFile(source)
    while block := source.peek(CHUNK_BYTES) or source.read():  # to the end, where compression has its checksum
        if padding := len(block) - len(block.lstrip(b"\0")):
            source.read(padding)
            continue
        with format_errors("tar"), tarfile.open(fileobj=file, mode="r:", encoding="utf-8") as archive:
            while (entry := archive.next()) is not None:
                archive.members.clear()  # type: ignore[attr-defined]
                budget.members += 1
                budget.check()
                file.header_bytes = None
                path = entry.name.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
                if entry.isfile():
                    content = _tar_content(archive, entry)
                    yield path, Stream(budget.charge(content) if entry.issparse() else content)
                elif not entry.isdir():
                    yield path, None
                file.header_bytes = sum(len(key) + len(value) for key, value in archive.pax_headers.items())
            if file.last_read != bytes(tarfile.BLOCKSIZE):  # `tarfile` takes any bad header for the end
                raise tarfile.ReadError("a header or the end of the archive is expected")


def _tar_content(archive: tarfile.TarFile, entry: tarfile.TarInfo) -> Iterator[bytes]:
    with format_errors("tar"):
        file = archive.extractfile(entry)
        assert file is not None
        yield from chunks(file.read)


class _TarFile:
    """A stream that seeks forward, which is all that `tarfile` needs to read entries in order."""

    def __init__(self, source: Stream) -> None:
        self._source = source
        self._position = 0
        self.last_read = b""
        self.header_bytes: int | None = 0
        """Size of the headers being read; None while content is read."""

    def read(self, size: int) -> bytes:
        if self.header_bytes is not None:
            self.header_bytes += max(size, 0)
            if self.header_bytes > _HEADER_BYTES:
                raise LimitError(f"the headers of a tar member have more than {_HEADER_BYTES:,} bytes")
        self.last_read = self._source.read_fully(size)
        self._position += len(self.last_read)
        return self.last_read

    def seek(self, position: int) -> None:
        while self._position < position and (data := self._source.read(position - self._position)):
            self._position += len(data)

    def tell(self) -> int:
        return self._position
