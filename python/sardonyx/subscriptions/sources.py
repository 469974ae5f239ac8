"""Subscriptions from whatever people have: files, folders, tables and records, in batches for the core."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any

import pyarrow as pa

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.readers import READERS, Reader, reader_for
from sardonyx.subscriptions.tabular import SCHEMA, Defaults, SubscriptionBatch
from sardonyx.system import folders

__all__ = ["KNOWN", "batches_of", "files_of", "read"]

KNOWN = ", ".join(READERS)
"""The suffixes of subscription files."""
_NAMED = 5
"""How many files that are left out a warning names."""


def batches_of(subscriptions: Any, defaults: Defaults | None, rows: int) -> Iterator[SubscriptionBatch]:
    """Subscriptions in any of the forms that `Broker.register_many` takes, at most so many `rows` at a time.

    Files give batches of their own sizes. Raises `SubscriptionFileError`, `InvalidFieldError` and `TypeError`.

    >>> [batch.table.num_rows for batch in batches_of([("1", "/a"), ("2", "/b"), ("3", "/c")], None, rows=2)]
    [2, 1]
    """
    if hasattr(subscriptions, "__arrow_c_stream__") or hasattr(subscriptions, "__arrow_c_array__"):
        if isinstance(subscriptions, pa.Table):
            table = subscriptions
        elif isinstance(subscriptions, pa.RecordBatch):
            table = pa.Table.from_batches([subscriptions])
        elif hasattr(subscriptions, "__arrow_c_stream__"):
            table = pa.table(subscriptions)
        else:
            table = pa.Table.from_batches([pa.record_batch(subscriptions)])
        is_ready = defaults is None and tabular.is_ready(table.schema)
        for start in range(0, table.num_rows, rows):
            part = table.slice(start, rows)
            yield SubscriptionBatch(part) if is_ready else tabular.from_table(part, defaults)
        return
    if isinstance(subscriptions, str | os.PathLike):
        yield from read(subscriptions, defaults)
        return
    if isinstance(subscriptions, bytes | Mapping):
        raise TypeError("register_many needs a file or folder, an iterable of subscriptions, or an Arrow table")
    items = iter(subscriptions)
    while chunk := list(islice(items, rows)):
        records: list[tuple[object, str | None]] = []
        for item in chunk:
            if isinstance(item, SubscriptionBatch):
                if records:
                    yield tabular.from_records(records, defaults)
                    records = []
                yield item
            else:
                records.append((item, None))
        if records:
            yield tabular.from_records(records, defaults)


def files_of(path: str | os.PathLike[str]) -> tuple[list[Path], list[str]]:
    """The files that `read` reads, in its order, and the names of those that it leaves out of a folder.

    Left out is what has no known suffix, and hidden files, which are not named. Raises `SubscriptionFileError` where
    there may be subscriptions that cannot be read: in a folder that is closed, behind a link to nothing.
    """
    if not os.path.isdir(path):
        return [Path(path)], []
    found = folders.below(os.fspath(path))
    left_out = [file for file in found.files if reader_for(Path(file)) is None]
    for fault in found.faults:
        if reader_for(Path(fault.filename)) is not None or os.path.isdir(fault.filename):
            raise SubscriptionFileError(f"{fault.filename}: {fault.strerror}")
        left_out.append(fault.filename)
    return [Path(file) for file in found.files if reader_for(Path(file)) is not None], sorted(left_out)


def read(path: str | os.PathLike[str], defaults: Defaults | None = None) -> Iterator[SubscriptionBatch]:
    """The subscriptions of a file or folder, for `Broker.register_many`; raises `SubscriptionFileError`.

    >>> import pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     file = pathlib.Path(folder, "queries.txt")
    ...     _ = file.write_text("/a\\n\\n//b\\n")
    ...     [batch.table["subscription_id"].to_pylist() for batch in read(file)]
    [['1', '3']]
    """
    path = Path(path)
    files, left_out = files_of(path)
    if not files:
        raise SubscriptionFileError(f"{path}: the folder holds no subscription file ({KNOWN})")
    for file in files:
        reader = reader_for(file)
        if reader is None:
            raise SubscriptionFileError(f"{path}: no reader for this suffix; known are {KNOWN} and folders")
        yield from _read_file(reader, file, defaults, "" if file == path else file.relative_to(path).as_posix())
    if left_out:
        names = ", ".join(os.path.relpath(name, path) for name in left_out[:_NAMED])
        more = len(left_out) - _NAMED
        yield _warning(
            f"{path}: left out, because their names end in none of {KNOWN}: {names}"
            + (f" and {more:,} more" if more > 0 else "")
        )


def _read_file(reader: Reader, file: Path, defaults: Defaults | None, within: str) -> Iterator[SubscriptionBatch]:
    is_empty = True
    for batch in reader(file, defaults, within):
        is_empty = is_empty and not batch.table.num_rows and not batch.refused
        yield batch
    if is_empty:
        yield _warning(f"{file}: holds no subscription")


def _warning(message: str) -> SubscriptionBatch:
    return SubscriptionBatch(SCHEMA.empty_table(), warnings=(message,))
