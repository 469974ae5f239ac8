"""Folders in which a log says which files count. Their other files hold deleted, repeated or uncommitted rows."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from posixpath import basename
from urllib.parse import unquote

from sardonyx.errors import SettingsError
from sardonyx.inputs.rows import is_parquet
from sardonyx.spark.sources.storage import Entry, Storage

__all__ = ["committed", "refuse_tables"]

_TABLE_LOGS = {"_delta_log": "Delta Lake", ".hoodie": "Hudi"}
_ICEBERG_LOG = re.compile(r"(.*)/metadata/[^/]*\.metadata\.json")
_SINK_LOG = "_spark_metadata"
_BATCH_FILE = re.compile(r".*/([0-9]+)(\.compact)?")
_PARTITIONS = re.compile(r"(?:/[^/=]+=[^/]*)+$")


def table_folder(folder: str) -> str:
    """A folder without the steps of partitions at its end.

    >>> table_folder("/orders/year=2026/month=5")
    '/orders'
    """
    return _PARTITIONS.sub("", folder)


def refuse_tables(folders: Iterable[str], exists: Callable[[str], bool]) -> None:
    """Raise `SettingsError` if a folder is a table, or a partition of one, with a transaction log."""
    for folder in sorted(set(map(table_folder, folders))):
        for log, table_format in _TABLE_LOGS.items():
            if exists(f"{folder}/{log}"):
                raise _refusal(folder, table_format)


def committed(storage: Storage, root: str, files: list[Entry]) -> list[Entry]:
    """The files below `root`, except the files that a streaming sink of Spark has not committed.

    Raises `SettingsError` for the files of a table with a transaction log, unless `root` names a single file.
    """
    files = [file for file in files if f"/{_SINK_LOG}/" not in file.path[len(root) :]]
    parts = (file.path for file in files if "/part-" in file.path or is_parquet(file.path))
    folders = set(map(table_folder, {path.rpartition("/")[0] for path in parts if path != root}))
    if not folders:
        return files
    for file in files:
        if "/_delta_log/" in file.path:
            raise _refusal(file.path.partition("/_delta_log/")[0], _TABLE_LOGS["_delta_log"])
        if found := _ICEBERG_LOG.fullmatch(file.path):
            raise _refusal(found[1], "Iceberg")
    refuse_tables([*folders, root], lambda path: storage.entry(path) is not None)
    for folder in folders:
        if storage.entry(log := f"{folder}/{_SINK_LOG}") is not None:
            names, inside = _logged_names(storage, log), f"{folder}/"
            files = [file for file in files if not file.path.startswith(inside) or basename(file.path) in names]
    return files


def _logged_names(storage: Storage, log: str) -> set[str]:
    """The names in the last compacted batch and in later batches. Each has a UUID, so the sink may have been moved."""
    batches = [found for entry in storage.children(log) if (found := _BATCH_FILE.fullmatch(entry.path))]
    first = max((int(batch[1]) for batch in batches if batch[2]), default=0)
    names = set[str]()
    for path in (batch[0] for batch in batches if int(batch[1]) >= first):
        with storage.open(path) as file:
            try:
                if file.readline().strip() != b"v1":
                    raise ValueError("its version is not v1")
                names.update(basename(unquote(json.loads(line)["path"])) for line in file)
            except (ValueError, KeyError) as error:
                raise SettingsError(f"{path}: the log of this streaming sink cannot be read: {error}") from None
    return names


def _refusal(folder: str, table_format: str) -> SettingsError:
    return SettingsError(
        f"{folder} is a table of {table_format}, whose files may hold deleted rows. Load it with Spark's reader, and "
        "apply field_reader or matcher to its column"
    )
