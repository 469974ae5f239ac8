"""Folders of subscriptions that belong to a table of Delta Lake, Hudi or Iceberg, or to a streaming sink of Spark."""

from __future__ import annotations

import os
import re
import stat
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from posixpath import basename, dirname
from typing import NamedTuple, Protocol

from sardonyx.errors import SubscriptionFileError
from sardonyx.inputs.rows import is_parquet
from sardonyx.system.folders import with_slashes
from sardonyx.system.locations import redacted
from sardonyx.system.storage.remote import Entry
from sardonyx.system.table_logs import DELTA, ICEBERG, ICEBERG_METADATA, LOGS, SINK_LOG, sink_files, table_folder

__all__ = ["LOCAL_FILES", "Contents", "Files", "Table", "contents", "local_root", "refusal", "table_at"]

_HUDI_PARTITION = ".hoodie_partition_metadata"
_LOG_FILE = re.compile(rf"(?:.*/)?(?:{LOGS[DELTA]}|{SINK_LOG})/.*")
_IN_VISIBLE_LOG = re.compile(rf"(.*)/(?:{LOGS[DELTA]}|{SINK_LOG}|metadata)/")
_DELETION_VECTOR = re.compile(r"deletion_vector_[0-9a-f-]+\.bin")
_DENIED = re.compile(r"AccessDenied|AccessControlException|Permission denied|Forbidden")

_Roots = Callable[[str], Iterator[str]]


class Files(Protocol):
    """The reading methods of `sardonyx.system.storage.remote.FileSystem`, which also a local file system has."""

    def status(self, uri: str, /) -> Entry:
        """Describe a file or directory."""

    def entries(self, uri: str, /) -> list[Entry]:
        """List a directory; empty if it does not exist."""

    def read(self, uri: str, /) -> bytes:
        """Read a small file."""


class Table(NamedTuple):
    """A table with a transaction log."""

    format: str
    folder: str


class Contents(NamedTuple):
    """The files and Delta tables in a folder of subscriptions."""

    files: set[str]
    """Without the logs and data files of Delta tables, and the files that a streaming sink has not committed."""
    delta_tables: set[Table]
    """The tables in the folder, or the table of which it is a partition."""


class _LocalFiles:
    """`Files` for local paths."""

    def status(self, path: str) -> Entry:
        found = os.stat(path)
        identity = f"{found.st_ino}-{found.st_ctime_ns}"
        return Entry(basename(path), found.st_size, stat.S_ISDIR(found.st_mode), found.st_mtime_ns // 10**6, identity)

    def entries(self, path: str) -> list[Entry]:
        entries = []
        for name in os.listdir(path) if os.path.isdir(path) else ():
            with suppress(FileNotFoundError):  # a writer's temporary file, or a link to nothing
                entries.append(self.status(f"{path}/{name}"))
        return entries

    def read(self, path: str) -> bytes:
        return Path(path).read_bytes()


LOCAL_FILES: Files = _LocalFiles()


def local_root(folder: str | os.PathLike[str]) -> str:
    """A local folder as the functions here take it. Links are resolved, since one may lead into a table."""
    return with_slashes(os.path.realpath(folder))


def table_at(system: Files, folder: str) -> Table | None:
    """The table that has this folder as its root, its data folder or a partition. Raises `OSError`."""
    return next(filter(None, (_table_in(system, each) for each in _possible_roots(folder))), None)


def _table_in(system: Files, folder: str) -> Table | None:
    """The table whose log is in this folder."""
    for table_format, log in LOGS.items():
        if _exists(system, f"{folder}/{log}"):
            return Table(table_format, folder)
    entries = system.entries(metadata) if _exists(system, metadata := f"{folder}/metadata") else []
    is_iceberg = any(ICEBERG_METADATA.fullmatch(f"{metadata}/{entry.name}") for entry in entries)
    return Table(ICEBERG, folder) if is_iceberg else None


def _possible_roots(folder: str) -> Iterator[str]:
    """A folder, and the folders of which it may be a partition or Iceberg's data folder.

    >>> list(_possible_roots("/lake/rules/data/team=a"))
    ['/lake/rules/data/team=a', '/lake/rules/data', '/lake/rules']
    """
    yield folder
    while folder != table_folder(folder):
        yield (folder := dirname(folder))
    if basename(folder) == "data" and basename(dirname(folder)):
        yield dirname(folder)


def contents(system: Files, root: str, files: Iterable[str]) -> Contents:
    """Separate the subscription files of a folder from the files of its tables.

    `files` are relative to `root`, which has no slash at its end. Subfolders may be among them, each with a slash at
    its end. Raises `SubscriptionFileError` for a table of Iceberg or Hudi and for a damaged log of a sink, and
    `OSError`.
    """
    names = set(files)
    kept = {name for name in names if not _LOG_FILE.fullmatch(name)}
    with_logs = {f"{root}/{found[1]}" for name in names if (found := _IN_VISIBLE_LOG.match(name))}
    roots = partial(_enclosing, root, with_logs)
    by_table = _by_table(system, root, roots, [f"{root}/{file}" for file in kept if is_parquet(file)])
    # A table may have no data file.
    logged = (table_at(system, root), *(_table_in(system, folder) for folder in with_logs))
    tables = {*by_table, *filter(None, logged)}
    for table in sorted(tables):
        if table.format != DELTA:
            raise refusal(table)
    kept -= {path.removeprefix(f"{root}/") for paths in by_table.values() for path in paths}
    kept -= {name for name in kept if tables and _DELETION_VECTOR.fullmatch(basename(name))}
    return Contents(kept - _uncommitted(system, root, roots, kept), tables)


def _enclosing(root: str, with_logs: set[str], folder: str) -> Iterator[str]:
    """The possible roots of a table for a folder below `root`, nearest first.

    There may be thousands of partitions, so a folder with such a name counts only if it is listed with a log.
    """
    while len(folder) > len(root):
        if folder == table_folder(folder) or folder in with_logs:
            yield folder
        folder = dirname(folder)
    yield from _possible_roots(root)


def _by_table(system: Files, root: str, roots: _Roots, paths: list[str]) -> dict[Table, list[str]]:
    """The paths that lie in a table, by the nearest such table."""
    table_in = cache(partial(_table_in, system))
    hudi_roots = []
    if paths and _exists(system, f"{dirname(min(paths))}/{_HUDI_PARTITION}"):  # its partitions may have any names
        hudi_roots = [root[: step.start()] for step in re.finditer(r"(?<=[^/:])/", root)][::-1]
    grouped = defaultdict(list)
    for path in paths:
        if table := next(filter(None, map(table_in, (*roots(dirname(path)), *hudi_roots))), None):
            grouped[table].append(path)
    return grouped


def _uncommitted(system: Files, root: str, roots: _Roots, files: set[str]) -> set[str]:
    """The files that the tasks of a streaming sink have written, and that its log does not list."""

    @cache
    def committed_in(folder: str) -> set[str] | None:
        if not _exists(system, log := f"{folder}/{SINK_LOG}"):
            return None
        try:
            return sink_files([f"{log}/{entry.name}" for entry in system.entries(log)], system.read)
        except ValueError as error:
            raise SubscriptionFileError(str(error).replace(log, redacted(log))) from None

    def is_uncommitted(file: str) -> bool:
        folder = dirname(f"{root}/{file}")
        sinks = (committed_in(each) for each in roots(folder) if table_folder(each) == table_folder(folder))
        return any(committed is not None and basename(file) not in committed for committed in sinks)

    return {file for file in files if basename(file).startswith("part-") and is_uncommitted(file)}


def _exists(system: Files, path: str) -> bool:
    """A reader may have access to one folder only, so a path that is closed to it counts as missing."""
    try:
        system.status(path)
    except OSError as error:
        if isinstance(error, FileNotFoundError | NotADirectoryError) or _DENIED.search(str(error)):
            return False
        raise
    return True


def refusal(table: Table) -> SubscriptionFileError:
    """The error for the folder of a table that no library can be asked for."""
    folder = redacted(table.folder)
    if table.format == ICEBERG:
        remedy = (
            "Give its current metadata file, or load it from its catalog: with PyIceberg's load_table, or on Spark as "
            "'table:NAME'"
        )
    else:
        name = f"delta.`{folder}`" if table.format == DELTA else "NAME"
        remedy = f"In a Spark session with {table.format}, give it as 'table:{name}'; or export its rows to a file"
    return SubscriptionFileError(
        f"{folder} is a table of {table.format}, whose files may hold removed subscriptions. {remedy}"
    )
