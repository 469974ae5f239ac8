"""CSV and TSV files, with the delimiter and the header found from their content."""

from __future__ import annotations

import csv
import io
import re
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions import columns, text
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices

__all__ = ["has_header", "read_csv"]

_DELIMITERS = ",;\t|"
_SEP = re.compile(r'"?sep=([\t -!#-~])"?[,;\s]*', re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class _Layout:
    cells: list[str]
    """The header."""
    delimiter: str
    line: int = 1
    """Where the header starts."""
    end_line: int = 1
    offset: int = 0
    """The first byte after the header."""
    title: str = ""
    is_padded: bool = False
    """Whether spaces follow delimiters, as in a file typed by hand."""


def _layout(data: bytes) -> _Layout:
    """Where the header is; without any, the first line stands for it in the error."""
    raw = data[: text.HEAD_BYTES].splitlines(keepends=True)[: columns.HEADER_ROWS]
    lines = [line.decode(errors="replace") for line in raw] or [""]
    declared = _SEP.fullmatch(lines[0])
    delimiters = declared[1] + _DELIMITERS if declared else _DELIMITERS
    title = ""
    for at in range(bool(declared), len(lines)):
        for delimiter in delimiters:
            reader = csv.reader(lines[at:], delimiter=delimiter, skipinitialspace=delimiter != " ")
            with suppress(csv.Error):
                if columns.is_header(cells := next(reader)):
                    end = at + reader.line_num
                    is_padded = cells != next(csv.reader(lines[at:], delimiter=delimiter))
                    return _Layout(cells, delimiter, at + 1, end, sum(map(len, raw[:end])), title, is_padded)
        if not lines[at].startswith("#"):
            title = title or lines[at].strip(f'{delimiters}" \r\n')
    at = 1 if declared and len(lines) > 1 else 0
    delimiter = max(delimiters, key=lines[at].count)
    return _Layout(lines[at].strip().split(delimiter) if lines[at].strip() else [], delimiter, at + 1, 0)


def has_header(path: Path) -> bool:
    """Whether a file starts like a table of subscriptions."""
    return _layout(text.head(path).encode()).end_line > 0


def read_csv(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.csv`, `.tsv`: a header with at least `subscription_id` (or `id`) and `query`; quoting as in RFC 4180."""
    data, warnings = text.load(path, options)
    data = data.replace(b"\r\r\n", b"\r\n") if data[: data.find(b"\n") + 1].endswith(b"\r\r\n") else data
    layout = _layout(data)
    header = columns.read_header(layout.cells, f"{path}:{layout.line}", options, title=layout.title)
    yield from notices(*warnings, *header.warnings)
    # Arrow takes what it can get of broken quotes, such as half a query where a file was cut off.
    if b'"' in data:
        reader = _reader(data, layout)
        try:
            with _LONG_FIELDS:
                deque(reader, maxlen=0)
        except csv.Error as error:
            raise SubscriptionFileError(f"{path}:{layout.end_line + reader.line_num}: {error}") from None
    table = None if layout.is_padded else _regular_table(data, layout, header)
    if table is None:
        batches = columns.from_rows(_rows(data, layout), header, path, str(path), options)
        # A broker registers batches as they come, and a file that fails must leave it unchanged.
        yield from batches if options.for_service else list(batches)
        return
    # Only refusals and warnings need lines, so they are counted when first asked for.
    places = cache(lambda: columns.places(str(path), [line for line, cells in _rows(data, layout) if cells]))
    step = max(table.num_rows, 1) if options.limits is None else columns.BATCH_ROWS
    for start in range(0, table.num_rows, step):
        locate = partial(lambda first, row: places()(first + row), start)
        yield columns.from_columns(table.slice(start, step), path, options, locate)


def _regular_table(data: bytes, layout: _Layout, header: columns.Header) -> pa.Table | None:
    """All rows, parsed by Arrow; None if some have the wrong length, are blank or repeat the header."""
    wanted = [str(position) for position in header.positions.values()]
    try:
        table = pyarrow.csv.read_csv(
            pa.py_buffer(data).slice(layout.offset),
            read_options=pyarrow.csv.ReadOptions(
                column_names=list(map(str, range(len(header.cells)))), use_threads=False, block_size=16 << 20
            ),
            parse_options=pyarrow.csv.ParseOptions(delimiter=layout.delimiter, newlines_in_values=True),
            convert_options=pyarrow.csv.ConvertOptions(
                include_columns=wanted,
                column_types=dict.fromkeys(wanted, pa.string()),
                check_utf8=False,
                null_values=[""],
                strings_can_be_null=True,
                quoted_strings_can_be_null=True,
            ),
        ).rename_columns(list(header.positions))
    except pa.ArrowInvalid:
        return None
    queries = table["query"]
    odd = pc.or_(pc.equal(queries, header.cells[header.positions["query"]]), pc.ascii_is_space(queries))
    return None if queries.null_count or pc.any(odd).as_py() else table


def _reader(data: bytes, layout: _Layout) -> Any:
    file = io.BytesIO(data)
    file.seek(layout.offset)
    lines = io.TextIOWrapper(file, "utf-8", newline="")
    return csv.reader(lines, delimiter=layout.delimiter, skipinitialspace=layout.is_padded, strict=True)


def _rows(data: bytes, layout: _Layout) -> Iterator[tuple[int, list[str]]]:
    """The rows below the header, each with the line on which it starts."""
    reader = _reader(data, layout)
    before = 0
    while True:
        with _LONG_FIELDS:
            cells = next(reader, None)
        if cells is None:
            return
        yield layout.end_line + before + 1, [cell.rstrip(" ") for cell in cells] if layout.is_padded else cells
        before = reader.line_num


class _LongFields:
    """Lets the module `csv` read queries of any length; it has one limit for the whole process."""

    _lock = threading.Lock()
    _former = 0

    def __enter__(self) -> None:
        self._lock.acquire()
        self._former = csv.field_size_limit(2**31 - 1)

    def __exit__(self, *_: object) -> None:
        csv.field_size_limit(self._former)
        self._lock.release()


_LONG_FIELDS = _LongFields()
