"""Whether the log of a table proves that its Parquet files hold exactly its current rows, as after only appends."""

from __future__ import annotations

import gzip
import json
import re
from collections.abc import Callable
from functools import lru_cache
from posixpath import basename
from typing import Protocol
from urllib.parse import unquote

from sardonyx.system.storage.remote import Entry
from sardonyx.system.table_logs import DELTA, HUDI, LOGS

__all__ = ["Files", "holds_only_current_rows"]

_DELTA_COMMIT = re.compile(r"[0-9]{20}\.json")
_ICEBERG_VERSION = re.compile(r"v?([0-9]+)(?:-.*|\.gz)?\.metadata\.json")
_HUDI_COMMIT = re.compile(r"([0-9]+)(?:_[0-9]+)?\.(?:delta)?commit")
_HUDI_FILE = re.compile(r"(.+)_[0-9-]+_([0-9]+)\.parquet")
"""Its groups are the file group and the instant of the commit."""


class Files(Protocol):
    """The reading methods of `sardonyx.system.storage.remote.FileSystem`, which also a local file system has."""

    def status(self, uri: str, /) -> Entry:
        """Describe a file or directory."""

    def entries(self, uri: str, /) -> list[Entry]:
        """List a directory; empty if it does not exist."""

    def read(self, uri: str, /) -> bytes:
        """Read a small file."""


def holds_only_current_rows(system: Files, table_format: str, table: str, partition: str, files: set[str]) -> bool:
    """Whether `files` are all current files of a table below `partition`, and no row of them has been removed.

    `partition` is empty or ends in a slash. It and `files` are relative to the folder `table`. The answer is False
    if the log is damaged or cannot prove it. Raises `OSError`.
    """
    try:
        if table_format == DELTA:
            log = f"{table}/{LOGS[DELTA]}"
            commits = sorted(entry for entry in system.entries(log) if _DELTA_COMMIT.fullmatch(entry.name))
            current = _delta_files(system, log, tuple(commits))  # type: ignore[arg-type]  # hashed by identity
            return current is not None and files == {file for file in current if file.startswith(partition)}
        if table_format == HUDI:
            return _is_hudi_appended(system, table, files)
        return _is_iceberg_appended(system, table)
    except ValueError, KeyError, TypeError, AttributeError, EOFError:
        return False


@lru_cache(maxsize=8)  # streams list their folder before every batch
def _delta_files(system: Files, log: str, commits: tuple[Entry, ...]) -> frozenset[str] | None:
    """The current files of a Delta table. None if commits have expired, or if Delta changes files as it reads them."""
    if [int(commit.name.partition(".")[0]) for commit in commits] != list(range(len(commits))):
        return None
    has_deleted_rows: dict[str, bool] = {}
    maps_columns = False
    for commit in commits:
        actions = [json.loads(line) for line in system.read(f"{log}/{commit.name}").splitlines() if line.strip()]
        # A commit that changes a deletion vector removes and adds the same path, in either order.
        for removed in (action["remove"] for action in actions if "remove" in action):
            has_deleted_rows.pop(unquote(removed["path"]), None)
        for added in (action["add"] for action in actions if "add" in action):
            has_deleted_rows[unquote(added["path"])] = bool(added.get("deletionVector"))
        for metadata in (action["metaData"] for action in actions if "metaData" in action):
            maps_columns = metadata.get("configuration", {}).get("delta.columnMapping.mode", "none") != "none"
    return None if maps_columns or any(has_deleted_rows.values()) else frozenset(has_deleted_rows)


def _is_iceberg_appended(system: Files, table: str) -> bool:
    """Compare the totals of the current snapshot with the whole table, since only Avro files list the data files."""
    found = (_ICEBERG_VERSION.fullmatch(entry.name) for entry in system.entries(f"{table}/metadata"))
    latest = max(filter(None, found), key=lambda version: int(version[1]))
    content = system.read(f"{table}/metadata/{latest[0]}")
    metadata = json.loads(gzip.decompress(content) if latest[0].endswith(".gz.metadata.json") else content)
    summaries = {snapshot["snapshot-id"]: snapshot["summary"] for snapshot in metadata["snapshots"]}
    summary = summaries[metadata["current-snapshot-id"]]
    sizes = _sizes_below(system, table, lambda name: name.endswith(".parquet")).values()
    totals = [int(summary[f"total-{name}"]) for name in ("delete-files", "data-files", "files-size")]
    return totals == [0, len(sizes), sum(sizes)]


def _is_hudi_appended(system: Files, table: str, files: set[str]) -> bool:
    """Each file is committed, and no later version of it, log file or replacing commit has changed its rows."""
    log = f"{table}/{LOGS[HUDI]}"
    timeline = [entry.name for folder in (log, f"{log}/timeline") for entry in system.entries(folder)]
    committed = {commit[1] for name in timeline if (commit := _HUDI_COMMIT.fullmatch(name))}
    parts = [part for file in files if (part := _HUDI_FILE.fullmatch(basename(file)))]
    return (
        len({part[1] for part in parts}) == len(files)
        and all(part[2] in committed for part in parts)
        and not any(name.endswith(".replacecommit") for name in timeline)
        and not _sizes_below(system, table, lambda name: ".log." in name)
    )


def _sizes_below(system: Files, folder: str, is_wanted: Callable[[str], bool]) -> dict[str, int]:
    """The sizes of the files whose names are wanted, at any depth outside hidden folders."""
    sizes: dict[str, int] = {}
    for entry in system.entries(folder):
        if entry.is_directory and not entry.name.startswith("."):
            sizes |= _sizes_below(system, f"{folder}/{entry.name}", is_wanted)
        elif not entry.is_directory and is_wanted(entry.name):
            sizes[f"{folder}/{entry.name}"] = entry.size
    return sizes
