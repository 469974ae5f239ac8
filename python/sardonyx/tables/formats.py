"""Writers of one table as Parquet, JSON Lines or CSV."""

from __future__ import annotations

import codecs
import json
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from typing import IO, Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.fields.declarations import PATH_KEY
from sardonyx.inputs.items import joined_bytes
from sardonyx.tables.texts import as_texts, is_text, json_objects

__all__ = ["WRITERS", "Writer"]

_ARRAY_BYTES = 512
"""The approximate memory that an Arrow array takes beside its values."""
_ROW_GROUP_ROWS = 100_000
_SAMPLED_ROWS = 4096
_CALENDAR = {"org.apache.spark.version": "3.5.0"}
"""Without this metadata, Spark 3.5 refuses early dates, since Spark 2 wrote them in another calendar."""
_NEEDS_QUOTES = re.compile(r'[,"\r\n]')
_FORMULA = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""The start of a text that a spreadsheet may evaluate, also in full-width characters."""
_INNER_FORMULA = re.compile(r"([;\t\r\n][ \"]*)(?=[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""A formula in a text. A spreadsheet that expects semicolons or tabs ignores the quotes, and starts a cell there."""


class Writer(ABC):
    """Adds rows of one schema to a file, which stays open. Not thread-safe."""

    def __init__(self, file: IO[bytes], schema: pa.Schema) -> None:
        self._file, self._schema = file, schema
        self.waiting_bytes = 0
        """The memory that `flush` would free."""
        self.escaped_texts = 0
        """How many texts got an apostrophe, so that no spreadsheet runs them."""

    @abstractmethod
    def write(self, rows: pa.Table) -> None:
        """Add rows."""

    def flush(self) -> None:
        """Write the rows that wait in memory."""
        self._file.flush()

    def close(self) -> None:
        """End the file after the rows that were flushed."""
        self._file.flush()


class _Parquet(Writer):
    """Each flush writes a row group."""

    def __init__(self, file: IO[bytes], schema: pa.Schema) -> None:
        super().__init__(file, schema)
        self._waiting: list[pa.RecordBatch] = []
        self._waiting_rows = 0
        self._writer: Any = None

    def write(self, rows: pa.Table) -> None:
        self._waiting += rows.to_batches()
        self.waiting_bytes += rows.nbytes + _ARRAY_BYTES * rows.num_columns
        self._waiting_rows += rows.num_rows
        if self._waiting_rows >= _ROW_GROUP_ROWS:
            self.flush()

    def flush(self) -> None:
        import pyarrow.parquet  # slow to import

        rows = pa.Table.from_batches(self._waiting, self._schema)
        if self._writer is None:
            sample = zip(self._schema.names, rows.slice(0, _SAMPLED_ROWS).columns, strict=True)
            repeating = [leaf for name, column in sample for leaf in _repeating(name, column.combine_chunks())]
            paths = json.dumps(dict(_paths(self._schema)), ensure_ascii=False)
            schema = self._schema.with_metadata(_CALENDAR | {"sardonyx.paths": paths})
            self._writer = pyarrow.parquet.ParquetWriter(self._file, schema, use_dictionary=repeating)
        if rows.num_rows:
            self._writer.write_table(rows)
        self._waiting, self._waiting_rows, self.waiting_bytes = [], 0, 0

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()
        super().close()


def _paths(columns: Iterable[pa.Field], around: str = "") -> Iterator[tuple[str, str]]:
    """The full name and the path of each column and member, for programs that do not read Arrow's metadata."""
    for column in columns:
        if path := (column.metadata or {}).get(PATH_KEY):
            yield around + column.name, path.decode()
        if pa.types.is_struct(kind := column.type.value_type if pa.types.is_list(column.type) else column.type):
            yield from _paths(kind, f"{around}{column.name}.")


def _repeating(name: str, values: pa.Array) -> Iterator[str]:
    """Parquet's names for the parts of a column whose values repeat. For the others, a dictionary only takes time."""
    if pa.types.is_list(values.type):
        yield from _repeating(f"{name}.list.element", values.flatten())
    elif pa.types.is_struct(values.type):
        for member, own in zip(values.type, values.flatten(), strict=True):
            yield from _repeating(f"{name}.{member.name}", own)
    elif pc.count_distinct(values).as_py() <= 0.9 * (len(values) - values.null_count):
        yield name


class _JsonLines(Writer):
    def write(self, rows: pa.Table) -> None:
        self._file.write(joined_bytes(_core.concatenated([json_objects(rows), "\n"])))


def spreadsheet_text(text: str, is_string: bool = True) -> str:
    """A cell of CSV with an apostrophe wherever a formula could begin. Unless it `is_string`, it may have a sign."""
    safe = _INNER_FORMULA.sub(r"\1'", text)
    return f"'{safe}" if is_string and _FORMULA.match(text) else safe


class _Csv(Writer):
    """CSV for spreadsheets: a byte order mark declares UTF-8, and no text can be taken for a formula.

    As in PostgreSQL's CSV, an empty text is `""`, and a null is nothing. The module `csv` writes both alike.
    """

    def __init__(self, file: IO[bytes], schema: pa.Schema) -> None:
        super().__init__(file, schema)
        file.write(codecs.BOM_UTF8)
        self._write_lines([map(self._cell, schema.names)])

    def write(self, rows: pa.Table) -> None:
        self._write_lines(zip(*map(self._cells, rows.columns), strict=True))

    def _write_lines(self, lines: Iterable[Iterable[str]]) -> None:
        self._file.writelines(f"{','.join(cells)}\r\n".encode() for cells in lines)

    def _cells(self, values: pa.ChunkedArray) -> list[str]:
        is_string = is_text(values.type)
        return ["" if text is None else self._cell(text, is_string) for text in as_texts(values)]

    def _cell(self, text: str, is_string: bool = True) -> str:
        safe = spreadsheet_text(text, is_string)
        self.escaped_texts += safe != text
        return safe if safe and not _NEEDS_QUOTES.search(safe) else '"' + safe.replace('"', '""') + '"'


WRITERS: dict[str, type[Writer]] = {".parquet": _Parquet, ".csv": _Csv, ".jsonl": _JsonLines}
"""The writer for each ending of a file's name."""
