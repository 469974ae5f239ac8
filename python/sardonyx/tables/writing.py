"""Writing tables to files, which appear only once all of them are complete."""

from __future__ import annotations

import glob
import io
import os
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow as pa

from sardonyx.errors import SettingsError
from sardonyx.inputs.files import Warn
from sardonyx.model import DeadLetter
from sardonyx.system.durable import fsync_path
from sardonyx.tables.formats import WRITERS, Writer
from sardonyx.tables.layouts import DOCUMENTS, NamedRows
from sardonyx.wording import counted

__all__ = ["check_new", "table_files", "table_paths"]

_WAITING_BYTES = 32 * 1024 * 1024
"""How much the rows of all tables together may take before the largest table writes a row group."""
_BUFFER_BYTES = 64 * 1024


def table_paths(target: str, names: Iterable[str], format_name: str | None) -> dict[str, Path]:
    """The file of each table, for a target that is a folder or the file of the documents. Raises `SettingsError`.

    >>> [str(path) for target in ("a", "a.csv") for path in table_paths(target, ["documents", "lines"], None).values()]
    ['a/documents.parquet', 'a/lines.parquet', 'a.csv', 'a.lines.csv']
    """
    path, suffix = Path(target), f".{format_name or 'parquet'}"
    if suffix not in WRITERS:
        raise SettingsError(f"format is {format_name!r}; it must be parquet, csv or jsonl")
    if target in ("", "-") or "://" in target:
        raise SettingsError(f"the output {target!r} must be a local file or folder")
    if path.is_dir() or target.endswith(("/", os.sep)) or not path.suffix:
        return {name: path / f"{name}{suffix}" for name in names}
    endings = [suffix] if format_name else list(WRITERS)
    if path.suffix.lower() not in endings:
        raise SettingsError(f"the name {path.name!r} must end in {', '.join(endings)}, or in {os.sep} for a folder")
    return {name: path if name == DOCUMENTS else path.with_suffix(f".{name}{path.suffix}") for name in names}


def check_new(paths: Iterable[Path], inputs: Iterable[str | Path | DeadLetter], overwrite: bool) -> None:
    """Raise `SettingsError` if a file is an input, is in a folder among these, or exists and must not be replaced."""
    existing = {_identity(path): path for path in paths if path.exists()}
    for name in inputs if existing else ():
        if not isinstance(name, DeadLetter) and (read := _read_through(name, existing)):
            raise SettingsError(f"{read} is read by this command, so the output cannot replace it; choose another")
    for path in existing.values():
        if not path.is_file():
            raise SettingsError(f"{path} is not a regular file, so the output cannot replace it")
        if not overwrite:
            raise SettingsError(f"{path} exists already; choose another name, or replace the file with --overwrite")


def _identity(path: str | Path) -> tuple[int, int]:
    status = os.stat(path)
    return status.st_dev, status.st_ino


def _read_through(name: str | Path, files: Mapping[tuple[int, int], Path]) -> Path | None:
    """The one of the `files` that an input is, or that it holds as a folder."""
    with suppress(OSError):  # a missing file is reported when it is read
        if not os.path.isdir(name):
            return files.get(_identity(name))
        return next((path for path in files.values() if path.resolve().is_relative_to(Path(name).resolve())), None)
    return None


class _AppendedFile(io.RawIOBase):
    """A file that is open only during each write, since there may be more tables than a process may open files."""

    def __init__(self, path: Path, final_path: Path) -> None:
        self._path, self._final_path = path, final_path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        with _naming(self._final_path), open(os.open(self._path, os.O_WRONLY | os.O_APPEND), "wb", buffering=0) as file:
            return file.write(data)


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    """An `OSError` of the block names this file, rather than none or a hidden one."""
    try:
        yield
    except OSError as error:
        error.filename = str(path)
        raise


@contextmanager
def table_files(
    paths: Mapping[str, Path], schemas: Mapping[str, pa.Schema], warn: Warn, stale_files: Collection[Path] = ()
) -> Iterator[Callable[[Iterable[NamedRows]], None]]:
    """A function that adds rows to tables. Their files appear at the end of the block, unless that raises.

    The `stale_files` are removed just before.
    """
    first = next(iter(paths.values()))
    if unfinished := next(first.parent.glob(f".{glob.escape(first.name)}-{'[0-9a-f]' * 32}"), None):
        warn(f"another run has left unfinished files such as {unfinished}; delete them unless it is still running")
    with _replacing_all(paths.values(), stale_files) as temporary, ExitStack() as opened:
        writers = {}
        for name, path in paths.items():
            file = opened.enter_context(io.BufferedWriter(_AppendedFile(temporary[path], path), _BUFFER_BYTES))
            writers[name] = WRITERS[path.suffix.lower()](file, schemas[name])
            opened.callback(writers[name].close)
        yield partial(_write, writers)
        for writer in writers.values():
            writer.flush()
    if escaped := sum(writer.escaped_texts for writer in writers.values()):
        warn(
            f"an apostrophe was added to {counted(escaped, 'text')} that a spreadsheet could run as a "
            "formula; .parquet and .jsonl keep every text as it is"
        )


def _write(writers: Mapping[str, Writer], tables: Iterable[NamedRows]) -> None:
    for name, rows in tables:
        writers[name].write(rows)
        while sum(writer.waiting_bytes for writer in writers.values()) >= _WAITING_BYTES:
            max(writers.values(), key=lambda writer: writer.waiting_bytes).flush()


@contextmanager
def _replacing_all(paths: Collection[Path], stale_files: Collection[Path]) -> Iterator[dict[Path, Path]]:
    """A hidden name beside each path. The files of these names replace the paths at the end of the block."""
    temporary = {path: path.with_name(f".{path.name}-{uuid.uuid4().hex}") for path in paths}
    try:
        yield temporary
        time_ns = max(file.stat().st_mtime_ns for file in temporary.values())
        for path, file in temporary.items():
            with suppress(OSError):  # the time shows the next conversion which tables belong together
                os.utime(file, ns=(time_ns, time_ns))
            with _naming(path):
                fsync_path(file)
        try:
            _rename(temporary, stale_files)
        except KeyboardInterrupt:  # new tables must not stay beside old tables
            _rename(temporary, stale_files)
            raise
    finally:
        for file in temporary.values():
            with suppress(OSError):
                file.unlink()
    for folder in {path.parent for path in paths}:
        fsync_path(folder)


def _rename(temporary: Mapping[Path, Path], stale_files: Collection[Path]) -> None:
    # Stale files go first, since `line.csv` and a new `Line.csv` are one file where names ignore case.
    if all(file.exists() for file in temporary.values()):
        for path in stale_files:
            path.unlink(missing_ok=True)
    for path, file in temporary.items():
        if file.exists():
            file.replace(path)
