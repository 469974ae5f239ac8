"""Files of many documents: JSON lines and Parquet with the columns that `sardonyx run` reads as well."""

from __future__ import annotations

import codecs
import errno
import gzip
import json
import logging
import os
import zlib
from collections.abc import Collection, Iterable, Iterator
from contextlib import nullcontext
from itertools import chain, pairwise
from typing import IO, Any, NamedTuple

import pyarrow as pa

from sardonyx.errors import MissingPayloadError, SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.given_times import parse_given_time
from sardonyx.model import DeadLetter, Document

_JSON = (".jsonl", ".ndjson", ".jsonl.gz", ".ndjson.gz")
_TABLES = (*_JSON, ".parquet")
_LINES_ADVICE = "; if each line is a JSON document, use --record '*' --limit json_documents=true"
_ROWS = 256
"""Rows of Parquet that are read at a time, unless they are large."""
_LARGE_ROW_BYTES = 2048
_BUFFER_BYTES = 64 * 1024
"""Without a buffer, PyArrow holds a whole column of a row group in memory."""
_RUN_BYTES = 2 * 1024 * 1024
_RUN_ROWS = 8192
_TEXT = (pa.string(), pa.large_string())
_SHOWN_KEYS = 100
"""How many keys of JSON lines are remembered for a message."""
_LOG = logging.getLogger("sardonyx")


class RowName(str):
    """`FILE:ROW`, as the id of a document that has none of its own."""

    __slots__ = ()


class DocumentColumns(NamedTuple):
    """The names of the columns that hold the documents of a table, and their ids."""

    payload: str = "payload"
    document_id: str = "document_id"
    optional: tuple[str, ...] = ("stream", "timestamp")
    """The other attributes of `Document` that are read from a column of their name, if there is one."""
    is_strict: bool = False
    """Whether a file without the needed columns raises `SettingsError`, instead of giving dead letters."""
    reported: tuple[str, ...] = ()
    """The columns that are ignored with a warning."""

    @property
    def are_named(self) -> bool:
        """Whether a column was named in place of a default."""
        return (self.payload, self.document_id) != ("payload", "document_id")

    def among(self, names: Iterable[str]) -> dict[str, str]:
        """For each attribute of `Document` that a table has, the name of its column.

        Raises `ValueError` if the table lacks a column that was named in place of a default.
        """
        present, named = list(names), {"payload": self.payload, "document_id": self.document_id}
        if missing := [name for default, name in named.items() if name != default and name not in present]:
            raise ValueError(f"there is no column {missing[0]!r}, only {', '.join(present)}")
        wanted = {name: name for name in self.optional if name not in named.values()} | named
        return {attribute: name for attribute, name in wanted.items() if name in present}

    def check(self, file: str, present: Collection[str]) -> None:
        """Apply `is_strict` and `reported` to the columns of a file. In JSON Lines, these are the keys of all lines."""
        # Spark's writer of JSON omits nulls, so lines with no other key than these have a null payload.
        are_null = not is_parquet(file) and {self.document_id, *DEFAULT_COLUMNS.optional}.issuperset(present)
        for argument, name in {"payload": self.payload, "document_id": self.document_id}.items():
            if self.is_strict and not are_null and name != "document_id" and name not in present:
                advice = argument if is_parquet(file) or self.are_named else argument + _LINES_ADVICE
                raise SettingsError(f"{file} has no column {name!r}, only {', '.join(present)}; check {advice}")
        if ignored := " and ".join(name for name in self.reported if name in present):
            message = "the rows of %s do not keep their %s: to read such columns, use the table's own source.format"
            _LOG.warning(message, file, ignored, extra={"sardonyx_topic": message})


DEFAULT_COLUMNS = DocumentColumns()


class RowGroups(NamedTuple):
    """Consecutive row groups of a Parquet file."""

    groups: range
    rows: range
    """The numbers of their rows, from 1."""


class Rows(NamedTuple):
    """Consecutive rows of a Parquet file, or small files with their names as `document_id`."""

    name: str
    stream: str | None
    """That of the rows that say none."""
    first: int
    """The number of the first row, from 1."""
    columns: pa.RecordBatch

    def documents(self) -> Iterator[Document | DeadLetter]:
        """The rows as objects."""
        for number, row in enumerate(self.columns.to_pylist(), self.first):
            yield _document(row, f"{self.name}:{number}", self.stream, "")

    def slice(self, start: int, length: int) -> Rows:
        """At most `length` of the rows, without a copy."""
        return self._replace(first=self.first + start, columns=self.columns.slice(start, length))

    def with_letters(self, letters: dict[int, DeadLetter]) -> Iterator[Rows | DeadLetter]:
        """The rows, with dead letters in the place of some. Their keys count from 0."""
        for previous, row in pairwise([-1, *sorted(letters), len(self.columns)]):
            if between := row - previous - 1:
                yield self.slice(previous + 1, between)
            if row in letters:
                yield letters[row]

    def are_documents(self) -> bool:
        """Whether the types of the columns show that no row is a dead letter."""
        fits = {
            "payload": lambda kind: kind in (*_TEXT, pa.binary(), pa.large_binary()),
            "document_id": lambda kind: kind in _TEXT or pa.types.is_integer(kind),
            "stream": lambda kind: kind in _TEXT,
            "timestamp": pa.types.is_timestamp,
        }
        given = {name: self.columns[name] for name in fits if name in self.columns.schema.names}
        odd = {name for name, column in given.items() if not fits[name](column.type)}
        return "payload" in given.keys() - odd and all(given[name].null_count == len(self.columns) for name in odd)


def holds_many(name: str, reader: FileReader | None = None) -> bool:
    """Whether a file is taken for a table of documents, by its name. A `reader` that splits JSON reads JSON lines.

    >>> holds_many("inbox.jsonl.gz"), holds_many("order.xml")
    (True, False)
    """
    splits_json = reader is not None and (reader.extract or (reader.record and reader.limits.json_documents))
    return name.lower().endswith(".parquet" if splits_json else _TABLES)


def read_runs(
    name: str,
    stream: str | None,
    file: IO[bytes] | None = None,
    columns: DocumentColumns = DEFAULT_COLUMNS,
    part: RowGroups | None = None,
) -> Iterator[Document | DeadLetter | Rows]:
    """The documents of a file, and a dead letter for each row that is none. The rows of Parquet stay in Arrow.

    Read are `document_id`, `payload`, `stream` and `timestamp`. A document without an id is called `FILE:ROW`; `stream`
    is that of documents that say none.
    An open, seekable `file` is read instead of the path `name`. Its I/O errors are raised, to allow a retry.
    """
    first = 1 if part is None else part.rows.start
    try:
        if is_parquet(name):
            for batch in _gathered(_parquet(name, file, columns, part)):
                yield from _checked(Rows(name, stream, first, batch))
                first += len(batch)
        else:
            keys: dict[str, None] = {}
            for number, row in _json_lines(name, file):
                if columns is not DEFAULT_COLUMNS and isinstance(row, dict):
                    keys.update((key, None) for key in row if len(keys) < _SHOWN_KEYS or key in columns)
                yield _document(_renamed(row, columns), f"{name}:{number}", stream, _LINES_ADVICE)
            if keys:
                columns.check(name, keys)
    except SettingsError:
        raise
    except (OSError, EOFError, ValueError, zlib.error, pa.ArrowException) as error:
        if file is not None and isinstance(error, OSError) and error.errno not in (None, errno.EINVAL):
            raise
        place = "" if part is None else f"rows {first} to {part.rows.stop - 1}: "
        yield DeadLetter.of(MissingPayloadError(f"{place}{error}", document_id=name))


def is_parquet(name: str) -> bool:
    """Whether a file is taken for Parquet, by its name."""
    return name.lower().endswith(".parquet")


def _checked(rows: Rows) -> Iterator[Rows | DeadLetter]:
    """The rows, with a dead letter in place of each row whose text is not UTF-8, which Spark's writer allows."""
    invalid = {row: name for name in reversed(rows.columns.schema.names) for row in not_utf8(rows.columns[name])}
    letters = {}
    for row, column in invalid.items():
        has_id = "document_id" in rows.columns.schema.names and not not_utf8(rows.columns["document_id"].slice(row, 1))
        given = rows.columns["document_id"][row].as_py() if has_id else None
        name = f"{rows.name}:{rows.first + row}" if given is None else str(given)
        letters[row] = DeadLetter("encoding", f"the string in column {column} is not UTF-8", name)
    return rows.with_letters(letters)


def not_utf8(column: pa.Array) -> list[int]:
    """The rows whose string is not UTF-8."""
    try:
        column.validate(full=True)
    except pa.ArrowInvalid:
        return [row for row in range(len(column)) if len(column) == 1 or not_utf8(column.slice(row, 1))]
    return []


def _renamed(row: Any, columns: DocumentColumns) -> Any:
    """The value of a JSON line with the default names for its `columns`, or the reason why it has none."""
    if columns == DEFAULT_COLUMNS or not isinstance(row, dict):
        return row
    try:
        return {attribute: row[name] for attribute, name in columns.among(row).items()}
    except ValueError as error:
        return error


def read_lines(
    lines: Iterable[bytes], name: str, stream: str | None, *, has_rows: bool = True
) -> Iterator[Document | DeadLetter]:
    """The same for lines that are read as they come. Each is a document; with `has_rows`, a JSON object is a row."""
    for number, line in enumerate(lines, 1):
        if text := line.removeprefix(codecs.BOM_UTF8).strip():
            row = _json(text) if has_rows and text.startswith(b"{") else {"payload": text}
            yield _document(row, f"{name}:{number}", stream, _LINES_ADVICE)


def _document(row: Any, place: str, stream: str | None, advice: str) -> Document | DeadLetter:
    try:
        if isinstance(row, ValueError):
            raise row
        if not isinstance(row, dict) or "payload" not in row:
            raise ValueError(f"there is no payload{advice}")
        if isinstance(row["payload"], dict | list):
            raise ValueError(f"the payload is not text{advice}")
        own, moment = row.get("document_id"), row.get("timestamp")
        if isinstance(moment, str | int | float):
            moment = parse_given_time(str(moment))
        name = RowName(place) if own is None else str(own)
        return Document(name, row["payload"], row.get("stream") or stream, moment)
    except (TypeError, ValueError) as error:
        return DeadLetter.of(MissingPayloadError(f"not a document: {error}", document_id=place))


def _json_lines(name: str, given: IO[bytes] | None) -> Iterator[tuple[int, Any]]:
    """The number of each line from 1, with its value or the reason why it has none; blank lines are skipped."""
    with (
        open(name, "rb") if given is None else nullcontext(given) as raw,
        gzip.open(raw) if name.lower().endswith(".gz") else nullcontext(raw) as file,
    ):
        for number, line in enumerate(_utf8_lines(iter(file)), 1):
            if line.strip():
                yield number, _json(line)


def _utf8_lines(lines: Iterator[bytes]) -> Iterator[bytes]:
    """The lines of a file, recoded if it has the mark of UTF-16, which Windows PowerShell writes by default."""
    first = next(lines, b"")
    if not first.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or first.startswith(codecs.BOM_UTF32_LE):
        yield from chain([first], lines)
        return
    pending = bytearray()
    # Invalid bytes become escapes that JSON refuses, so they cost only their line.
    for text in codecs.iterdecode(chain([first], lines), "utf-16", "backslashreplace"):
        *ends, rest = text.encode().split(b"\n")
        for end in ends:
            yield bytes(pending + end)
            pending.clear()
        pending += rest
    yield bytes(pending)


def _json(line: bytes) -> Any:
    try:
        return json.loads(line)
    except (ValueError, RecursionError) as error:
        return ValueError(f"not JSON: {error}")


def _parquet(
    name: str, given: IO[bytes] | None, columns: DocumentColumns, part: RowGroups | None
) -> Iterator[pa.RecordBatch]:
    import pyarrow.parquet  # slow to import

    # As bytes, because names need not be UTF-8. Spark writes times that count nanoseconds, which Python's do not.
    with (
        pa.OSFile(os.fsencode(name)) if given is None else nullcontext(given) as raw,
        pyarrow.parquet.ParquetFile(
            raw, coerce_int96_timestamp_unit="us", buffer_size=_BUFFER_BYTES, pre_buffer=False
        ) as file,
    ):
        columns.check(name, file.schema_arrow.names)
        names = columns.among(file.schema_arrow.names)
        for number in range(file.num_row_groups) if part is None else part.groups:
            count = _rows_at_once(file.metadata.row_group(number))
            for batch in file.iter_batches(count, [number], list(names.values()), use_threads=False):
                yield _in_microseconds(
                    batch.select([*names.values()]).rename_columns(list(names)) if columns.are_named else batch
                )


def _rows_at_once(group: Any) -> int:
    """Enough rows of a row group for a run. Rows that seem small may be large values of a dictionary."""
    row_bytes: int = group.total_byte_size // max(group.num_rows, 1)
    return _ROWS if row_bytes < _LARGE_ROW_BYTES else max(2 * _RUN_BYTES // row_bytes, 1)


def _in_microseconds(batch: pa.RecordBatch) -> pa.RecordBatch:
    """The batch without the nanoseconds of its times, which PyArrow cannot convert without pandas."""
    for position, field in enumerate(batch.schema):
        if pa.types.is_timestamp(field.type) and field.type.unit == "ns":
            times = batch[position].cast(pa.timestamp("us", field.type.tz), safe=False)
            batch = batch.set_column(position, field.name, times)
    return batch


def _gathered(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Small batches put together. An error comes after the rows before it."""
    waiting: list[pa.RecordBatch] = []
    size = 0
    try:
        for batch in batches:
            waiting.append(batch)
            size += batch.nbytes
            if size >= _RUN_BYTES or len(waiting) * _ROWS >= _RUN_ROWS:
                yield from _combined(waiting)
                waiting, size = [], 0
    except OSError, pa.ArrowException:
        yield from _combined(waiting)
        raise
    yield from _combined(waiting)


def _combined(batches: list[pa.RecordBatch]) -> list[pa.RecordBatch]:
    can_combine = len(batches) > 1 and batches[0].num_columns > 0
    return pa.Table.from_batches(batches).combine_chunks().to_batches() if can_combine else batches
