"""Readers of subscription files, one a format: from a file to batches that know which line each row came from.

A file that cannot be understood as a whole raises `SubscriptionFileError`; a single bad row becomes a dead letter.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

import pyarrow as pa

from sardonyx.errors import MissingExtraError, SubscriptionFileError
from sardonyx.subscriptions import columns, delimited, json_files, text, workbooks
from sardonyx.subscriptions.columnar import read_parquet
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.records import from_objects
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices
from sardonyx.subscriptions.yaml_files import read_yaml

__all__ = ["READERS", "is_shared_format", "reader_for", "why_left_out"]

Reader = Callable[[Path, ReadOptions], Iterator[SubscriptionBatch]]


def read_lines(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.txt`: one XPath a line, its id is the line's number from 1; blank lines are skipped but counted."""
    id_prefix = f"{options.within}:" if options.within else ""
    try:
        id_prefix.encode()
    except UnicodeEncodeError:
        raise SubscriptionFileError(f"{path}: the name is not UTF-8, and ids are made of it; rename the file") from None
    with text.opened(path, options) as (file, warnings):
        lines = [line.removeprefix("\ufeff").strip(" \t\r\n") for line in file]
    if joined := next((number for number, line in enumerate(lines, 1) if "\r" in line), None):
        warnings.append(f"{path}:{joined}: a lone CR is part of the query, since other lines end in LF")
    yield from notices(*warnings)
    numbers = [number for number, line in enumerate(lines, 1) if line]
    queries = [line for line in lines if line]
    table = pa.table({"subscription_id": [f"{id_prefix}{number}" for number in numbers], "query": queries})
    table = table.cast(pa.schema([("subscription_id", pa.string()), ("query", pa.string())]))
    yield replace(columns.from_columns(table, path, options, lambda row: f"{path}:{numbers[row]}"), text_file=path)


def read_query(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.xq`: the whole file is one XQuery, its id is the file's name (in a folder its path) without the suffix."""
    name = Path(options.within or path.name)
    for _ in name.suffixes[-2:] if name.suffix.lower() == ".gz" else name.suffixes[-1:]:
        name = name.with_suffix("")
    with text.opened(path, options, by_line=False) as (file, warnings):
        query = file.buffer.read().decode()
    yield from notices(*warnings)
    fields = {"subscription_id": name.as_posix(), "query": query, "language": "xquery"}
    for batch in from_objects([((1, fields), len(query))], path, options):
        refused = tuple(replace(letter, source=str(path)) for letter in batch.refused)
        yield replace(batch, refused=refused, locate=lambda _row: str(path))


READERS: Mapping[str, Reader] = {
    ".txt": read_lines,
    ".xq": read_query,
    ".xquery": read_query,
    ".csv": delimited.read_csv,
    ".tsv": delimited.read_csv,
    ".xlsx": workbooks.read_workbook,
    ".parquet": read_parquet,
    ".json": json_files.read_json,
    ".jsonl": json_files.read_jsonl,
    ".ndjson": json_files.read_jsonl,
    ".yaml": read_yaml,
    ".yml": read_yaml,
}
"""The reader for each suffix; text formats also with `.gz` after it."""

_SNIFFERS: Mapping[str, Callable[[Path], bool]] = {
    ".tsv": delimited.has_header,
    ".json": json_files.has_subscriptions,
    ".xlsx": workbooks.has_header,
}


def _split_name(path: Path) -> tuple[str, str]:
    """A path without its suffixes, and the suffix of its format."""
    stem, suffix = os.path.splitext(path)
    if suffix.lower() == ".gz":
        stem, suffix = os.path.splitext(stem)
        suffix = "" if suffix.lower() in (".parquet", ".xlsx") else suffix
    return stem, suffix.lower()


def reader_for(path: Path) -> Reader | None:
    """The reader for a file by its name, or None if none is known."""
    return READERS.get(_split_name(path)[1])


def is_shared_format(path: Path) -> bool:
    """Whether folders of subscriptions may hold unrelated files with this suffix, so that the content decides."""
    return _split_name(path)[1] in _SNIFFERS


def why_left_out(files: list[Path]) -> dict[Path, str]:
    """Those files of a folder that have a shared format and are not read, each with the reason."""
    certain = {_split_name(file)[0] for file in files if reader_for(file) and not is_shared_format(file)}
    reasons = {}
    for file in filter(is_shared_format, files):
        if _split_name(file)[0] in certain:
            # Such as a workbook beside the CSV file that was exported from it.
            reasons[file] = "a file of the same name in another format is read"
            continue
        try:
            status = file.stat()
            if not _sniffed(file, (status.st_ino, status.st_size, status.st_ctime_ns, status.st_mtime_ns)):
                reasons[file] = "they do not start like subscriptions (`sardonyx check FILE` says why)"
        except MissingExtraError:
            reasons[file] = "workbooks need the extra `xlsx`"
        except SubscriptionFileError, OSError:
            reasons[file] = "they cannot be read (`sardonyx check FILE` says why)"
    return reasons


@lru_cache(maxsize=1024)  # streams list their folder before every batch
def _sniffed(file: Path, _version: tuple[int, ...]) -> bool:
    return _SNIFFERS[_split_name(file)[1]](file)
