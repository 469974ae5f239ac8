"""`read_documents`: files, folders and patterns as `Document` objects."""

from __future__ import annotations

import io
import logging
import os
import sys
import threading
import uuid
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from pathlib import Path
from typing import IO, Any, NamedTuple

from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Paths, Warn, find_files, path_list, read_runs, without_repeats
from sardonyx.inputs.items import each_document
from sardonyx.inputs.repair import Repairer
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits
from sardonyx.system.contents import absolute_path, modification_time

__all__ = ["file_documents", "modified_at", "read_documents"]

_logger = logging.getLogger("sardonyx")


def read_documents(
    source: Paths | bytes | IO[bytes],
    *,
    name: str | None = None,
    record: str | None = None,
    dtd: str | os.PathLike[str] | None = None,
    extract: str | None = None,
    stream: str | None = None,
    limits: Limits | None = None,
    on_skip: Callable[[str], None] | None = None,
) -> Iterator[Document | DeadLetter]:
    """Yield the documents of files, which may be compressed, archives, or dumps of many records.

    `source` is a file, a folder, a pattern such as `inbox/**/*.xml`, or a list of these, as for `read_tables`. It may
    also be the bytes of a file, or a binary file, which stays open. Files are streamed. gzip, bzip2, xz, zstd,
    zip, tar and mail are recognised by content; so are PDF attachments and PKCS #7 signed files, which need the extra
    `wrappers`. Signatures are not verified. With `record`, each element that it selects is a document: `article`,
    `article|book`, `/dblp/*`, `{uri}item`, or `*` for each of many concatenated documents. After a pattern,
    ` with ancestors` keeps the tags around each record, with their attributes. `dtd` (a file or text)
    declares entities that the documents use. With `limits.json_documents`, JSON is read too: `record` is then the key
    of an array, `item` for a top-level array, or `*` for JSON Lines. With `extract`, a JSON Pointer such as
    `/data/xml`, the file holds JSON messages, and that field of each is read as a file, from text or Base64.
    A step `*`, as in `/Records/*/body`, takes each item of an array. From a pipe or a socket, each record is yielded
    when it is complete. A document of a file has `modified`, and joins need to be told its time: see `Broker`.

    In a folder, a pattern or a list, an id begins with the file's path. For a single file it begins with `name`, by
    default the file's name without its folder, else `-`. Then follow `!/path` for a member of an archive, and `#0`,
    `#1` and so on for records. A file that was replaced gives new notification ids, and so does a file of the
    same name in another folder, unless you give both the same `name`.

    What is missing, cannot be read or exceeds `limits` is a `DeadLetter`; matching checks well-formedness. `on_skip`
    gets a message for each member that is not XML, each file without records, and each file with text or broken markup
    between its records; by default it is logged as a warning. With `limits.repair`, documents come repaired, and a last
    message counts the repairs. Raises `SettingsError` for a wrong `record`, `dtd` or `extract`.
    Use each iterator from one thread at a time.

    >>> import gzip
    >>> dump = gzip.compress(b"<all><paper n='1'/><paper n='2'/></all>")
    >>> [(each.document_id, each.payload) for each in read_documents(dump, name="all.xml.gz", record="paper")]
    [('all.xml.gz#0', b"<paper n='1'/>"), ('all.xml.gz#1', b"<paper n='2'/>")]
    """
    if isinstance(source, io.TextIOBase):
        raise TypeError("source is a text file; open it in binary mode")
    reader, warn = FileReader.of(record, dtd, limits, extract), on_skip or _logger.warning
    given: Any = source
    if isinstance(source, str | os.PathLike):
        is_one_file = name is not None or not _is_folder_or_pattern(os.path.expanduser(source))
    else:
        is_one_file = isinstance(source, bytes | bytearray | memoryview) or hasattr(source, "read")
    documents: Iterator[Document | DeadLetter]
    if is_one_file:
        path = source if isinstance(source, str | os.PathLike) else getattr(source, "name", None)
        path = os.fsdecode(path) if isinstance(path, str | os.PathLike) else None
        modified = modification_time(Path(given) if isinstance(given, str) else given)
        place = name or (absolute_path(path) if path and modified else _unique_place())
        if name is None:
            name = "-" if path is None else os.path.basename(path)
        origin = _Origin(modified, (name, place))
        documents = map(origin.added_to, reader.documents(given, name, stream, on_skip))
    elif name is not None:
        raise TypeError("name is for a single file; the ids of several files are their paths")
    else:
        documents = _of_files(path_list(given), stream, reader, warn)
    return _repaired(documents, reader.limits, warn) if reader.limits.repair else documents


def _is_folder_or_pattern(path: str) -> bool:
    is_pattern = any(sign in path for sign in "*?[") and not path.lstrip().startswith("<")
    return os.path.isdir(path) or (is_pattern and not os.path.lexists(path))


def _of_files(paths: list[str], stream: str | None, reader: FileReader, warn: Warn) -> Iterator[Document | DeadLetter]:
    names: list[str | DeadLetter] = []
    for path in paths:
        try:
            names += find_files([path], warn)
        except FileNotFoundError as error:
            names.append(DeadLetter("source", str(error), path))
    yield from file_documents(without_repeats(names), stream, reader, warn)


def modified_at(name: str) -> datetime | None:
    """The `modification_time` of a result of `find_files`."""
    return modification_time(sys.stdin if name == "-" else Path(name))


def file_documents(
    names: Iterable[str | DeadLetter],
    stream: str | None,
    reader: FileReader,
    warn: Warn,
    stop: threading.Event | None = None,
) -> Iterator[Document | DeadLetter]:
    """The documents of `read_runs` as objects, each with the modification time and the path of its file."""
    # Small files come in runs, after later names have been taken. Their ids are their names.
    by_name: dict[str | None, _Origin] = {}
    latest = _Origin(None, None)

    def noted() -> Iterator[str | DeadLetter]:
        nonlocal latest
        for name in names:
            if isinstance(name, str):
                modified = modified_at(name)
                place = absolute_path(name) if modified and name != "-" else _unique_place()
                latest = by_name[name] = _Origin(modified, (name, place))
            yield name

    for each in each_document(read_runs(noted(), stream, reader, warn, stop)):
        yield by_name.pop(each.document_id, latest).added_to(each)


class _Origin(NamedTuple):
    """The fields of `Document` that describe its file."""

    modified: datetime | None
    named_after: tuple[str, str] | None

    def added_to(self, item: Document | DeadLetter) -> Document | DeadLetter:
        if isinstance(item, Document):  # nobody else has it yet, and a copy would take as long as reading a record
            object.__setattr__(item, "modified", self.modified)
            object.__setattr__(item, "named_after", self.named_after)
        return item


def _unique_place() -> str:
    """Stands for the path of a pipe or of bytes without a name, whose records may all be new."""
    return uuid.uuid4().hex


def _repaired(
    documents: Iterable[Document | DeadLetter], limits: Limits, warn: Callable[[str], None]
) -> Iterator[Document | DeadLetter]:
    repairer = Repairer(limits)
    try:
        yield from repairer.documents(documents)
    finally:
        for warning in repairer.tally.warnings():
            warn(warning)
