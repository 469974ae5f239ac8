"""What runs in Spark's Python workers has in common: the index of a worker, and portions of bounded size.

What travels to a worker is a file name, a content hash and the limits. The index itself is memory-mapped by each worker
and kept in a module-level table, because workers are reused from task to task and from micro-batch to micro-batch (and
replaced when idle: loading has to be cheap).
"""

from __future__ import annotations

import json
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark import Broadcast, SparkFiles

from sardonyx import _core
from sardonyx.errors import SettingsError
from sardonyx.spark.broadcast import broadcast_file
from sardonyx.spark.schemas import arrow_type

__all__ = ["OUTPUT_BYTES", "IndexReference", "portions", "row_bytes", "spans", "structs", "unreadable"]

CACHED_GENERATIONS = 3
"""Indexes kept by one worker. A site uses three in every batch."""

OUTPUT_BYTES = 16 * 1024 * 1024
"""Bytes of results that a task gathers before it hands them on."""

ROW_BYTES = 256
"""What a notification weighs beside its text: ids and constants. A popular document can have a million of them."""

FIRST_DOCUMENTS = 16
"""Documents of a task's first call of the core; what they gave says how many the next call may be about."""

_PAYLOADS = (pa.types.is_binary, pa.types.is_large_binary, pa.types.is_string, pa.types.is_large_string)

_CACHE: OrderedDict[str, _core.Index] = OrderedDict()
_LOCK = threading.Lock()


@dataclass(frozen=True, slots=True)
class IndexReference:
    """Which index a task matches against."""

    file: str
    """The name under which Spark brings the saved index to each executor (`SparkSession.addArtifacts`)."""
    content_hash: str
    """What `Index.save` said of it."""
    limits: Mapping[str, int | str]
    """`Limits.for_core`."""
    cost_limit: int
    """`Limits.cost_limit`."""
    broadcast: Broadcast[Any] | None = None
    """The `FileBroadcast` that brings the index instead."""

    def index(self) -> _core.Index:
        """The index of this process, loaded by memory map on first use; raises `IndexFormatError`."""
        key = json.dumps([self.content_hash, dict(self.limits), self.cost_limit], sort_keys=True)
        with _LOCK:
            index = _CACHE.get(key)
            if index is None:
                with (
                    broadcast_file(self.broadcast) if self.broadcast else nullcontext(SparkFiles.get(self.file)) as path
                ):
                    # The driver has verified the file.
                    index = _core.Index.load(path, verify=False, cost_limit=self.cost_limit, limits=self.limits)
                _CACHE[key] = index
            _CACHE.move_to_end(key)
            while len(_CACHE) > CACHED_GENERATIONS:
                _CACHE.popitem(last=False)
            return index


def portions(
    documents: pa.RecordBatch, answer: Callable[[pa.RecordBatch], tuple[pa.RecordBatch, ...]], wanted_bytes: int
) -> Iterator[tuple[pa.RecordBatch, tuple[pa.RecordBatch, ...]]]:
    """Each portion of some documents with its answer, in order.

    The core answers for a whole portion before it returns, so the next one has as many documents as gave about
    `wanted_bytes` before. It at most doubles: a few documents without results do not open the door for many with large
    ones.
    """
    start, asked = 0, FIRST_DOCUMENTS
    while start < documents.num_rows:
        part = documents.slice(start, asked)
        answers = answer(part)
        yield part, answers
        start += part.num_rows
        given = sum(rows.nbytes for rows in answers)
        asked = max(1, min(part.num_rows * wanted_bytes // max(given, 1), 2 * asked))


def spans(offsets: Any, wanted_bytes: int) -> Iterator[tuple[int, int]]:
    """Ranges of items that have at most `wanted_bytes` together, or are one item; `offsets` are cumulative sizes.

    >>> list(spans(np.array([0, 4, 8, 30, 31]), 10))
    [(0, 2), (2, 3), (3, 4)]
    """
    first = 0
    while first < len(offsets) - 1:
        last = max(first + 1, int(np.searchsorted(offsets, offsets[first] + wanted_bytes, "right")) - 1)
        yield first, last
        first = last


def row_bytes(rows: pa.RecordBatch, text: str) -> pa.Array:
    """What each row weighs once it is written out.

    `text` names the column whose length varies (it may be absent): results are a dictionary, in which one long text
    may stand for a million rows.
    """
    weights = pa.repeat(pa.scalar(ROW_BYTES, pa.int64()), rows.num_rows)
    if text in rows.schema.names:
        column = rows.column(text)
        lengths = (
            pc.binary_length(column.dictionary).take(column.indices)
            if pa.types.is_dictionary(column.type)
            else pc.binary_length(column)
        )
        weights = pc.add(weights, lengths.fill_null(0).cast(pa.int64()))
    return weights


def structs(rows: pa.RecordBatch, kind: Any) -> pa.StructArray:
    """Rows as structs of a Spark type; columns that they lack are null."""
    fields = list(arrow_type(kind))
    arrays = [
        rows.column(field.name).cast(field.type)
        if field.name in rows.schema.names
        else pa.nulls(rows.num_rows, field.type)
        for field in fields
    ]
    return pa.StructArray.from_arrays(arrays, fields=fields)


def unreadable(documents: pa.RecordBatch) -> tuple[pa.Array, pa.RecordBatch]:
    """Which rows can be handed to the core, and of the others `document` (the row's number), `kind` and `message`.

    Raises `SettingsError` where the payload is neither binary nor text.
    """
    kind = documents.column("payload").type
    if not any(test(kind) for test in _PAYLOADS):
        raise SettingsError(f"the payload is a column of {kind}; it has to be binary or string")
    reasons: dict[int, tuple[str, str]] = {}
    for name in ("payload", "stream", "document_id"):
        for row in _not_utf8(documents.column(name)):
            reasons[row] = ("encoding", f"the string in column {name} is not UTF-8")
    for row in np.flatnonzero(pc.is_null(documents.column("document_id"))).tolist():
        reasons[row] = ("missing_document_id", "the document has no document_id")
    if "undated" in documents.schema.names:
        for row in np.flatnonzero(documents.column("undated")).tolist():
            reasons.setdefault(row, ("timestamp", "the value in the column of timestamps is none"))
    usable = np.ones(documents.num_rows, dtype=bool)
    usable[list(reasons)] = False
    rows = sorted(reasons)
    letters = {
        "document": pa.array(rows, pa.uint32()),
        "kind": pa.array([reasons[row][0] for row in rows], pa.string()),
        "message": pa.array([reasons[row][1] for row in rows], pa.string()),
    }
    return pa.array(usable), pa.record_batch(letters)


def _not_utf8(column: pa.Array) -> list[int]:
    """Which strings of a column are not UTF-8, which Spark does not check and the core relies on."""
    if not (pa.types.is_string(column.type) or pa.types.is_large_string(column.type)):
        return []
    try:
        column.validate(full=True)
    except pa.ArrowInvalid:
        values = column.cast(pa.large_binary()).to_pylist()
        return [row for row, value in enumerate(values) if value is not None and not _is_utf8(value)]
    return []


def _is_utf8(value: bytes) -> bool:
    try:
        value.decode("utf-8")
    except UnicodeDecodeError:
        return False
    return True
