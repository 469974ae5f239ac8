"""Files of many documents: JSON lines and Parquet with the columns that `sardonyx run` reads as well."""

from __future__ import annotations

import codecs
import gzip
import json
import os
import zlib
from collections.abc import Iterable, Iterator
from typing import Any

import pyarrow as pa
import pyarrow.parquet

from sardonyx.errors import MissingPayloadError
from sardonyx.model import DeadLetter, Document, parse_time

_JSON = (".jsonl", ".ndjson", ".jsonl.gz", ".ndjson.gz")
_ROWS = 256
"""Rows of Parquet that are held at a time."""


class RowName(str):
    """`FILE:ROW`, as the id of a document that has none of its own."""

    __slots__ = ()


def holds_many(name: str) -> bool:
    """Whether a file is taken for one of many documents, by its name.

    >>> holds_many("inbox.jsonl.gz"), holds_many("order.xml")
    (True, False)
    """
    return name.lower().endswith((*_JSON, ".parquet"))


def read_many(name: str, stream: str | None) -> Iterator[Document | DeadLetter]:
    """The documents of a file, and a dead letter for each row that is none.

    Read are `document_id`, `payload`, `stream` and `timestamp`. A document without an id is called `FILE:ROW`; `stream`
    is that of documents that say none.
    """
    try:
        for number, row in _parquet(name) if name.lower().endswith(".parquet") else _json_lines(name):
            yield _document(row, f"{name}:{number}", stream)
    except (OSError, EOFError, zlib.error, pa.ArrowException) as error:
        yield DeadLetter.of(MissingPayloadError(str(error), document_id=name))


def read_lines(lines: Iterable[bytes], name: str, stream: str | None) -> Iterator[Document | DeadLetter]:
    """The same for lines that are read as they come, of which each is a JSON object or a whole XML document."""
    for number, line in enumerate(lines, 1):
        if text := line.removeprefix(codecs.BOM_UTF8).strip():
            yield _document(_json(text) if text.startswith(b"{") else {"payload": text}, f"{name}:{number}", stream)


def _document(row: Any, place: str, stream: str | None) -> Document | DeadLetter:
    try:
        if isinstance(row, ValueError):
            raise row
        if not isinstance(row, dict) or "payload" not in row:
            raise ValueError("there is no payload")
        own, moment = row.get("document_id"), row.get("timestamp")
        if isinstance(moment, str | int | float):
            moment = parse_time(str(moment))
        name = RowName(place) if own is None else str(own)
        return Document(name, row["payload"], row.get("stream") or stream, moment)
    except (TypeError, ValueError) as error:
        return DeadLetter.of(MissingPayloadError(f"not a document: {error}", document_id=place))


def _json_lines(name: str) -> Iterator[tuple[int, Any]]:
    """The number of each line from 1, with its value or the reason why it has none; blank lines are skipped."""
    with gzip.open(name) if name.lower().endswith(".gz") else open(name, "rb") as file:
        for number, line in enumerate(file, 1):
            if line.strip():
                yield number, _json(line)


def _json(line: bytes) -> Any:
    try:
        return json.loads(line)
    except (ValueError, RecursionError) as error:
        return ValueError(f"not JSON: {error}")


def _parquet(name: str) -> Iterator[tuple[int, Any]]:
    """The number of each row from 1, with its values."""
    number = 0
    # As bytes, because names need not be UTF-8. Spark writes times that count nanoseconds, which Python's do not.
    with (
        pa.OSFile(os.fsencode(name)) as raw,
        pyarrow.parquet.ParquetFile(raw, coerce_int96_timestamp_unit="us") as file,
    ):
        columns = [column for column in file.schema_arrow.names if column in Document.__slots__]
        for batch in file.iter_batches(_ROWS, columns=columns):
            for row in batch.to_pylist():
                number += 1
                yield number, row
