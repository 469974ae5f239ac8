"""From the names of files, folders and patterns to their documents, in runs that stay in Arrow."""

from __future__ import annotations

import glob
import io
import logging
import os
import re
import stat
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from itertools import takewhile
from typing import IO, cast

from sardonyx.errors import MissingPayloadError
from sardonyx.inputs import rows
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.dtd import without_files
from sardonyx.inputs.items import PAUSED, Dump
from sardonyx.inputs.pipes import PipeLines
from sardonyx.inputs.repair.advice import SEVERAL_DOCUMENTS
from sardonyx.inputs.small_files import SmallFiles
from sardonyx.model import DeadLetter, Document
from sardonyx.system import folders

__all__ = [
    "MARKERS",
    "Paths",
    "Run",
    "Warn",
    "file_runs",
    "find_files",
    "finished",
    "has_pipes",
    "path_list",
    "read_runs",
    "reported",
    "with_hints",
    "without_repeats",
]

type Paths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]
type Warn = Callable[[str], None]
type Run = Document | DeadLetter | Dump | rows.Rows
"""A document, or many that stay in Arrow."""

MARKERS = r"_SUCCESS|_(?:common_)?metadata|_(?:started|committed)_\w+|[^/]*_\$folder\$"
"""A regular expression for the names of the files in which Spark's and Hadoop's writers record their progress."""

_WRITER_FILE = re.compile(rf"/(?:{MARKERS})$|(?P<unfinished>/_temporary/|\._COPYING_$)")
_SMALL_FILE_BYTES = 256 * 1024
"""A file up to this size is read in one piece."""
_RUN_BYTES = 2 * 1024 * 1024
_LOG = logging.getLogger("sardonyx")


class _RegularFile(str):
    """The name of a file that is no pipe or device, so that it can be opened more than once."""

    __slots__ = ()


def path_list(paths: Paths) -> list[str]:
    """One path or several, as texts without `~`. Raises `TypeError` for anything else."""
    given = [paths] if isinstance(paths, str | os.PathLike) or not isinstance(paths, Iterable) else list(paths)
    for path in given:
        if not isinstance(path, str | os.PathLike):
            raise TypeError(f"a path is needed, not {type(path).__name__}; for a list of documents, use match_batch")
        if isinstance(path, str) and path.lstrip().startswith("<"):
            raise TypeError("a text is taken for a path; give the content of a file as bytes")
    return [os.path.expanduser(path) for path in given]


def without_repeats(names: Iterable[str | DeadLetter]) -> list[str | DeadLetter]:
    """The first name of each file, however its folder is spelled. A file that is read twice would repeat its rows."""
    real_folder = cache(os.path.realpath)
    first_names: dict[object, str | DeadLetter] = {}
    for name in names:
        if isinstance(name, DeadLetter):
            first_names[name] = name
        else:
            folder, file = os.path.split(name)
            first_names.setdefault((real_folder(folder), file), name)
    return list(first_names.values())


def find_files(names: Iterable[str], warn: Warn) -> list[str | DeadLetter]:
    """The files that `names` stand for, as given: each name is a file, a folder, a pattern or `-`.

    An unreadable folder or a broken link is a dead letter. Folders and patterns select only `finished` files, and no
    names that start with a dot. Raises `FileNotFoundError` for a name of nothing, and warns of a folder without
    documents and of hidden XML and JSON files.
    """
    found: list[str | DeadLetter] = []
    for name in names:
        if name != "-" and os.path.isfile(name):
            found.append(_RegularFile(name))
        elif name == "-" or (os.path.lexists(name) and not os.path.isdir(name)):
            found.append(name)
        else:
            is_folder = os.path.isdir(name)
            inside = reported(name, folders.below(name), warn) if is_folder else _matching(name, warn)
            steps = folders.with_slashes(name).split("/")
            root = name if is_folder else "/".join(takewhile(lambda step: not glob.has_magic(step), steps))
            found += map(_RegularFile, finished(root, inside.files, warn))
            found += [_unreadable(fault.filename, fault) for fault in inside.faults]
    return found


def reported(folder: str, inside: folders.Found, warn: Warn) -> folders.Found:
    """The listing of a folder, after a warning if it has hidden documents or no files."""
    if not (inside.files or inside.faults):
        warn(f"{folder}: the folder holds no document (hidden ones do not count)")
        return inside
    for kind in ("XML", "JSON"):
        named = (path for path in inside.hidden if path.upper().endswith(f".{kind}"))
        # In `._a.xml`, macOS keeps the attributes of `a.xml`.
        if own := sorted(path for path in named if not os.path.basename(path).startswith("._")):
            warn(f"{folder}: hidden {kind} files are left out unless you name them: {len(own):,}, such as {own[0]}")
    return inside


def finished(root: str, paths: Sequence[str], warn: Warn) -> list[str]:
    """The paths below `root` that are neither `MARKERS` nor unfinished files of a writer, which get a warning."""
    searched = ((path, _WRITER_FILE.search(f"/{folders.with_slashes(path[len(root) :])}")) for path in paths)
    omitted = {path: found for path, found in searched if found}
    if unfinished := [path for path, found in omitted.items() if found["unfinished"]]:
        warn(f"the unfinished files of writers are left out: {len(unfinished):,}, such as {unfinished[0]}")
    return [path for path in paths if path not in omitted]


def _matching(pattern: str, warn: Warn) -> folders.Found:
    found = folders.matching(pattern)
    if found.folders:
        warn(
            f"{pattern}: folders such as {found.folders[0]} are left out; for their files, add {pattern.rstrip('/')}/**"
        )
    if not found.files and not found.faults:
        raise FileNotFoundError(f"no such document: {pattern}")
    return found


def _unreadable(name: str, error: OSError) -> DeadLetter:
    """The dead letter of a file that cannot be opened."""
    return DeadLetter.of(MissingPayloadError(str(error), document_id=name))


def has_pipes(names: Iterable[str | DeadLetter]) -> bool:
    """Whether some result of `find_files` is a pipe or a device: it can be read only once, and reading may block."""
    others = (name for name in names if not isinstance(name, (_RegularFile, DeadLetter)))
    return any(name == "-" or os.path.exists(name) for name in others)


class _StoppableFile(io.BufferedReader):
    """Reading raises `KeyboardInterrupt` once an event is set, which is how another thread learns of Ctrl-C."""

    def __init__(self, file: io.FileIO, stop: threading.Event | None) -> None:
        super().__init__(file)
        self._stop = stop

    def read(self, size: int | None = -1) -> bytes:
        if self._stop is not None and self._stop.is_set():
            raise KeyboardInterrupt
        return super().read(size)


def read_runs(
    names: Iterable[str | DeadLetter],
    stream: str | None,
    reader: FileReader,
    warn: Warn,
    stop: threading.Event | None = None,
) -> Iterator[Run]:
    """The documents in the results of `find_files`. Dumps, Parquet and many small files stay in Arrow.

    Once `stop` is set, reading ends soon, also where it finds no document.
    """
    most_bytes = min(_SMALL_FILE_BYTES, reader.limits.document_bytes)
    small_files = SmallFiles(stream, most_bytes, splits=reader.needs_records and not reader.splits_late)
    are_unchanged, has_warned = reader.keeps_payloads, False
    columns = rows.DEFAULT_COLUMNS if reader.payload == "payload" else rows.DocumentColumns(reader.payload)
    for name in names:
        if stop is not None and stop.is_set():
            return
        has_rows = isinstance(name, str) and rows.holds_many(name, reader)
        if are_unchanged and isinstance(name, _RegularFile) and not has_rows and small_files.add(name):
            if small_files.is_full:
                yield from small_files.take()
            continue
        yield from small_files.take()
        is_pipe = has_pipes([name])
        if is_pipe:  # the documents of earlier files do not wait for its writer
            yield Dump("", stream, PAUSED)
        if isinstance(name, DeadLetter):
            yield name
        elif has_rows:
            if not (are_unchanged or has_warned or reader.is_whole):
                _LOG.warning("record, extract and dtd do not apply to tables such as %s: rows are read whole", name)
                has_warned = True
            is_live = is_pipe and name.lower().endswith((".jsonl", ".ndjson")) and not os.path.isfile(name)
            yield from _piped_rows(name, stream, columns) if is_live else rows.read_runs(name, stream, None, columns)
        else:
            yield from file_runs(name, stream, reader, warn, stop)
    yield from small_files.take()


def _piped_rows(name: str, stream: str | None, columns: rows.DocumentColumns) -> Iterator[Run]:
    """The rows of JSON Lines from a named pipe, with its pauses."""
    try:
        with open(name, "rb") as file:
            lines = PipeLines(file)
            for run in rows.read_runs(name, stream, cast("IO[bytes]", lines), columns):
                yield run
                if lines.is_paused():
                    yield Dump(name, stream, PAUSED)
    except OSError as error:
        yield _unreadable(name, error)


def file_runs(
    name: str, stream: str | None, reader: FileReader, warn: Warn, stop: threading.Event | None = None
) -> Iterator[Document | DeadLetter | Dump]:
    """The documents of one file, or of standard input for `-`."""
    if name == "-":
        yield from reader.document_runs(sys.stdin.buffer, name, stream, warn)
        return
    try:
        with open(name, "rb", buffering=0) as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode):  # the records of a pipe do not wait for a long run
                yield from reader.document_runs(io.BufferedReader(file), name, stream, warn)
            else:
                source = file.readall() if status.st_size <= _SMALL_FILE_BYTES else _StoppableFile(file, stop)
                yield from reader.document_runs(source, name, stream, warn, _RUN_BYTES)
    except OSError as error:
        yield _unreadable(name, error)


def with_hints(letter: DeadLetter, reader: FileReader) -> DeadLetter:
    """The dead letter of a document that was read but cannot be parsed, with hints about the options."""
    message = letter.message
    if letter.kind == "unread_entity" and reader.entities is None:
        message += "; if a DTD declares its text, name a local copy with --dtd"
    elif letter.kind == "unread_entity" and reader.entities is not None:
        missing = reader.entities.missing
        message += f"; the DTD {without_files(missing)}" if missing else ""
    if reader.record is None and SEVERAL_DOCUMENTS in message:
        if reader.can_split_rows:
            message += ', which record="*" reads separately'
        elif not reader.needs_records:  # a conversion splits such files itself, and cannot split the rows of a file
            message += ", which --record '*' reads from a file"
    if message.startswith("not a document: there is no payload") and reader.needs_records:
        message += "; if another column holds the documents, name it with --payload"
    is_split = reader.record is not None or reader.needs_records
    is_record = is_split and re.search(r"[#@]\d+$", letter.document_id or "")
    if is_record and letter.line is not None and letter.subscription_id is None:
        message += " (the position is relative to the record, not the file)"
    return replace(letter, message=message)
