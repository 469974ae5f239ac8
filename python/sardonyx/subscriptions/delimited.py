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
from difflib import get_close_matches
from functools import cache, partial
from pathlib import Path
from typing import IO

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions import columns, text
from sardonyx.subscriptions.kinds import MISSPELLED, SUBSCRIPTIONS, RowKind
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices

__all__ = ["has_header", "read_csv"]

_DELIMITERS = ",;\t|"
_GROUPED = re.compile(r"\+?[1-9]\d{0,2}\.\d{3}")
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
    above: tuple[list[str], ...] = ()
    """The rows before the header, without comments."""
    is_padded: bool = False
    """Whether spaces follow delimiters, as in a file typed by hand."""
    newline: str = ""
    """As for `open`."""


def _layout(data: bytes, kind: RowKind) -> _Layout:
    """Where the header is; without any, the first line stands for it in the error."""
    # Text mode on Windows makes CR CR LF of CR LF.
    newline = "\n" if re.match(rb"[^\r\n]*\r\r\n", data) else ""
    raw = (list(io.BytesIO(data)) if newline else data.splitlines(keepends=True))[: columns.HEADER_ROWS]
    lines = [line.decode(errors="replace") for line in raw] or [""]
    declared = _SEP.fullmatch(lines[0])
    delimiters = declared[1] + _DELIMITERS if declared else _DELIMITERS
    for at in range(bool(declared), len(lines)):
        for delimiter in delimiters:
            reader = csv.reader(lines[at:], delimiter=delimiter, skipinitialspace=delimiter != " ")
            with suppress(csv.Error):
                if kind.is_header(cells := next(reader)):
                    end = at + reader.line_num
                    written = next(csv.reader(lines[at:], delimiter=delimiter))
                    is_plain = delimiter == "," and not any(map(str.strip, lines[:at]))
                    keeps_spaces = is_plain and _has_exact_names(written, kind)
                    cells = written if keeps_spaces else cells
                    offset = sum(map(len, raw[:end]))
                    skipped = (line for line in lines[bool(declared) : at] if not line.startswith("#"))
                    above = tuple(line.replace('"', "").split(delimiter) for line in skipped)
                    return _Layout(cells, delimiter, at + 1, end, offset, above, cells != written, newline)
    at = 1 if declared and len(lines) > 1 else 0
    delimiter = max(delimiters, key=lines[at].count)
    return _Layout(lines[at].strip().split(delimiter) if lines[at].strip() else [], delimiter, at + 1, 0)


def _has_exact_names(cells: list[str], kind: RowKind) -> bool:
    """Whether a header spells id and query exactly, and has no name that is very close to a field's."""
    slips = (get_close_matches(cell, kind.columns, 1, MISSPELLED) for cell in cells if cell not in kind.columns)
    return any(name in cells for name in kind.needed) and not kind.ids.isdisjoint(cells) and not any(slips)


def has_header(path: Path) -> bool:
    """Whether a file starts like a table of subscriptions."""
    return _layout(text.head(path).encode(), SUBSCRIPTIONS).end_line > 0


def read_csv(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.csv`, `.tsv`: a header with at least `subscription_id` (or `id`) and `query`; quoting as in RFC 4180."""
    with text.opened(path, options) as (file, warnings):
        layout = _layout(file.buffer.read(text.HEAD_BYTES), options.kind)
        place = f"{path}:{layout.line}"
        header = columns.read_header(layout.cells, place, options, above=layout.above)
        yield from notices(*warnings, *header.warnings)
        if options.for_service:
            check = partial(_ambiguous_number, header) if layout.delimiter == ";" else None
            streamed = _rows(file.buffer, layout, path, options)
            yield from columns.from_rows(streamed, header, path, str(path), options, check)
            return
        file.seek(0)
        data = file.buffer.read()

    def rows() -> Iterator[tuple[int, list[str]]]:
        return _rows(io.BytesIO(data), layout, path, options)

    table = None if layout.is_padded or not _is_well_quoted(data, layout) else _regular_table(data, layout, header)
    if table is None:
        # A broker registers batches as they come, and a file that fails must leave it unchanged.
        yield from list(columns.from_rows(rows(), header, path, str(path), options))
    elif table.num_rows:
        # Only refusals and warnings need lines, so they are counted when first asked for.
        places = cache(lambda: columns.places(str(path), [line for line, cells in rows() if cells]))
        yield columns.from_columns(table, path, options, lambda row: places()(row))


def _ambiguous_number(header: columns.Header, _line: int, cells: list[str]) -> str | None:
    """Spreadsheets write semicolons in locales with a decimal comma, where a point groups thousands."""
    for name, position in header.positions.items():
        if name.endswith("_seconds") and _GROUPED.fullmatch(cell := cells[position].strip()):
            fraction = f"{float(cell):g}" if cell.endswith("0") else f"{cell}0"
            return (
                f"{name} is {cell!r}, which is ambiguous: in a file with semicolons the point may be a thousands "
                f"separator; write {cell.replace('.', '')} or {fraction}"
            )
    return None


def _is_well_quoted(data: bytes, layout: _Layout) -> bool:
    """Arrow takes what it can get of broken quotes, such as half a query where a file was cut off."""
    with suppress(csv.Error), _LONG_FIELDS, _body(io.BytesIO(data), layout) as lines:
        deque(csv.reader(lines if b'"' in data else (), delimiter=layout.delimiter, strict=True), maxlen=0)
        return True
    return False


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


def _body(file: IO[bytes], layout: _Layout) -> IO[str]:
    file.seek(layout.offset)
    return io.TextIOWrapper(file, "utf-8", newline=layout.newline)


def _rows(file: IO[bytes], layout: _Layout, path: Path, options: ReadOptions) -> Iterator[tuple[int, list[str]]]:
    """The rows below the header, each with the line on which it starts."""
    before = size = 0

    def measured(line: str) -> str:
        nonlocal size
        size += len(line)
        options.check(path, row_size=size)  # an unclosed quote makes one row of the whole file
        return line

    with _body(file, layout) as body:
        lines = map(measured, body)
        reader = csv.reader(lines, delimiter=layout.delimiter, skipinitialspace=layout.is_padded, strict=True)
        while True:
            try:
                with _LONG_FIELDS:
                    cells = next(reader, None)
            except csv.Error as error:
                raise SubscriptionFileError(f"{path}:{layout.end_line + reader.line_num}: {error}") from None
            if cells is None:
                return
            yield layout.end_line + before + 1, [cell.rstrip(" ") for cell in cells] if layout.is_padded else cells
            before, size = reader.line_num, 0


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
