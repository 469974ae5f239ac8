"""The input of a conversion that is no file: the documents that `Broker.match_batch` takes."""

from __future__ import annotations

import os
import pickle
import re
import tempfile
import threading
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sized
from dataclasses import replace
from itertools import chain
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SettingsError
from sardonyx.inputs import payloads
from sardonyx.inputs.charsets import to_utf8
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Run, Warn
from sardonyx.inputs.items import each_document, numbers
from sardonyx.inputs.rows import Rows
from sardonyx.model import DeadLetter, Document
from sardonyx.tables.sources import Source

__all__ = ["source_of"]

_DOCUMENT_START = re.compile(r'[\s\ufeff]*(?:<|\{\s*["}]|\[\s*[\[{"])')
"""XML or JSON. Other texts are paths or glob patterns."""
_RUN_BYTES = 2 * 1024 * 1024
_HELD_BYTES = 32 * 1024 * 1024
"""An iterator's documents move to a temporary file once they exceed this size."""


def source_of(given: Any, reader: FileReader, warn: Warn) -> Source:
    """The source for the argument of `read_tables`. Raises `TypeError`, `SettingsError` and `FileNotFoundError`."""
    is_reader = hasattr(given, "__arrow_c_stream__") or hasattr(given, "__arrow_c_array__")
    is_file = isinstance(given, str | os.PathLike | bytes | bytearray | memoryview) or hasattr(given, "read")
    if is_file and not is_reader:
        return Source(given, warn)
    if payloads.is_table(given) or (isinstance(given, Mapping) and reader.payload in given):
        return _Documents(_rows_of_table(given, reader.payload), warn)
    if is_reader and isinstance(given, Iterable) and hasattr(given, "__len__") and _are_paths(given):
        return Source(given, warn)
    if isinstance(column := payloads.as_arrow(given), pa.Table):
        return _Documents(_rows_of_table(column, reader.payload), warn)
    if column is not None:
        return _Documents(_rows(column, pa.nulls(len(column))), warn)
    # An iterator may reuse an item as soon as it is asked for the next. Paths wait, since they may name folders.
    items, paths = iter(given), list[Any]()
    for item in items:
        if not _is_path(item):
            documents = _documents(chain(paths, [item], items), reader)
            return _Documents(list(documents) if isinstance(given, Sized) else _Spool(documents), warn)
        paths.append(item)
    return Source(paths, warn)


def _is_path(item: object) -> bool:
    return isinstance(item, os.PathLike) or (isinstance(item, str) and not _DOCUMENT_START.match(item))


def _are_paths(items: Iterable[object]) -> bool:
    return all(map(_is_path, items))


def _documents(items: Iterable[Any], reader: FileReader) -> Iterator[Document | DeadLetter]:
    for position, item in enumerate(items):
        yield _with_id(payloads._converted_or_letter(item, reader.limits), str(position))


def _with_id(item: Document | DeadLetter | bytes | str, position: str) -> Document | DeadLetter:
    if isinstance(item, DeadLetter):
        return replace(item, document_id=item.document_id or position)
    return item if isinstance(item, Document) else Document(position, item)


def _rows_of_table(table: Any, payload: str) -> list[Run]:
    names = list(table if isinstance(table, Mapping) else getattr(table, "column_names", table.columns))
    if payload not in names:
        raise SettingsError(
            f"the table has no column {payload!r}, only {', '.join(map(str, names))}; name the column of the documents "
            "with payload"
        )
    ids = {"document_id": table["document_id"]} if "document_id" in names else {}
    columns = payloads.as_arrow({"payload": table[payload]} | ids)
    assert columns is not None
    return _rows(columns["payload"], columns["document_id"] if ids else pa.nulls(len(columns)))


def _rows(column: pa.Array | pa.ChunkedArray, ids: pa.Array | pa.ChunkedArray) -> list[Run]:
    """The documents in runs of a bounded size, without a copy."""
    ids = pc.coalesce(ids.cast(pa.large_string()), numbers(0, len(ids)).cast(pa.large_string()))
    table = pa.table({"payload": payloads.payload_array(column), "document_id": ids})
    run_rows = max(_RUN_BYTES * len(table) // max(table.nbytes, 1), 1)
    return [Rows("", None, 0, batch) for batch in table.to_batches(run_rows) if len(batch)]


class _Spool:
    """The documents of an iterator, kept for any number of passes in bounded memory. Passes may overlap."""

    def __init__(self, documents: Iterable[Document | DeadLetter]) -> None:
        self._file = tempfile.SpooledTemporaryFile(_HELD_BYTES)  # noqa: SIM115
        weakref.finalize(self, self._file.close)
        self._lock = threading.Lock()
        for document in documents:
            self._file.write(pickle.dumps(document))
        self._size = self._file.tell()

    def __iter__(self) -> Iterator[Document | DeadLetter]:
        offset = 0
        while offset < self._size:
            with self._lock:
                self._file.seek(offset)
                document = pickle.load(self._file)  # noqa: S301
                offset = self._file.tell()
            yield document


class _Documents(Source):
    """Documents that can be read any number of times. Each is a row, unless the reader has a `record`."""

    is_in_memory = True

    def __init__(self, runs: Iterable[Run], warn: Warn) -> None:
        super().__init__([], warn)
        self._given_runs = runs

    def has_own_ids(self, reader: FileReader) -> bool:  # noqa: ARG002
        return True

    def _runs(self, reader: FileReader, warn: Warn, stop: threading.Event | None = None) -> Iterator[Run]:  # noqa: ARG002
        if reader.keeps_payloads:
            yield from self._given_runs
            return
        for document in each_document(self._given_runs):
            if isinstance(document, DeadLetter) or document.payload is None:
                yield document
            else:
                content = to_utf8(document.payload) if isinstance(document.payload, str) else document.payload
                yield from reader.document_runs(content, document.document_id, None, warn)
