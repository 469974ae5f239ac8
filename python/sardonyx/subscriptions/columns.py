"""From the header and cells of a table, as people write them, to batches; for CSV, workbooks and Parquet."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import get_close_matches
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import InvalidFieldError, SubscriptionFileError
from sardonyx.model import DeadLetter
from sardonyx.subscriptions.key_paths import ONCE_FIELDS
from sardonyx.subscriptions.kinds import MAX_COLUMNS, MISSPELLED, SUBSCRIPTIONS, RowKind
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.partitions import with_partition
from sardonyx.subscriptions.restrictions import RESTRICTIONS, unapplied
from sardonyx.subscriptions.switches import is_switch
from sardonyx.subscriptions.tabular import (
    LACKING,
    PAUSED,
    SubscriptionBatch,
    apply_defaults,
    from_table,
    lacking_bits,
    refusing,
)
from sardonyx.system.json_objects import RepeatedNameError, check_names

__all__ = [
    "BATCH_BYTES",
    "BATCH_ROWS",
    "HEADER_ROWS",
    "Header",
    "as_cell",
    "chunks",
    "from_columns",
    "from_fields",
    "from_rows",
    "is_control",
    "may_be_row",
    "places",
    "read_header",
    "repeated_prefixes",
    "with_controls",
    "with_plain_languages",
]


HEADER_ROWS = 100
"""The header is among so many first rows."""
BATCH_ROWS = 50_000
BATCH_BYTES = 4 << 20
_LIKE_A_QUERY = re.compile(r"^\.?/|\(/|\w\[|/@")


def is_control(name: str) -> bool:
    """Whether a column is a switch or belongs to the `RESTRICTIONS`, and so decides whether its row is registered."""
    return name in RESTRICTIONS or name in ONCE_FIELDS or is_switch(name)


def may_be_row(cells: Sequence[str]) -> bool:
    """Whether cells outside a table may be a misplaced row, and not a title or a comment.

    >>> may_be_row(["Rules for May", ""]), may_be_row(["big", "count(//item) > 9"]), may_be_row(["/order"])
    (False, True, True)
    """
    texts = [text for cell in cells if (text := cell.strip())]
    return len(texts) > 1 or any(map(_LIKE_A_QUERY.search, texts))


@dataclass(frozen=True, slots=True)
class Header:
    """The columns of a file."""

    cells: Sequence[str]
    """All names, as written."""
    positions: dict[str, int]
    """The position of each field that is read, and of each switch."""
    warnings: tuple[str, ...]
    """What is ignored and may be a mistake."""


def read_header(
    cells: Sequence[str],
    place: str,
    options: ReadOptions,
    *,
    above: Sequence[Sequence[str]] = (),
    strict: bool = True,
) -> Header:
    """Map a header to fields; `above` has the rows before it.

    Raises `SubscriptionFileError` for a missing or repeated column and, if `strict` or in the service, for one that
    looks misspelled: ignoring `languge` would make filters of transformations, and `straem` would open all streams.
    """
    if len(cells) > MAX_COLUMNS:
        raise SubscriptionFileError(f"{place}: more than {MAX_COLUMNS:,} columns")
    kind = options.kind
    wanted = (*kind.columns, *kind.extra) if options.for_service else kind.columns
    positions: dict[str, int] = {}
    ignored, doubtful, warnings = [], [], []
    names = kind.field_names(cells)
    for position, (cell, name) in enumerate(zip(cells, names, strict=True)):
        if name in wanted or (kind is SUBSCRIPTIONS and is_control(name)):
            if positions.setdefault(name, position) != position:
                raise SubscriptionFileError(f"{place}: there must be one column {name!r}, and there are several")
        elif cell.strip() and kind.field_name(cell) not in kind.ignored:
            resembled = kind.resembled_field(cell, kind.extra if options.for_service else ())
            if (strict or options.for_service) and resembled is not None and not _has_field(names, resembled, kind):
                raise SubscriptionFileError(f"{place}: there is no column {cell!r}; did you mean {resembled!r}?")
            ignored.append(cell)
            if options.for_service or (strict and get_close_matches(cell.strip().lower(), kind.columns, 1, MISSPELLED)):
                doubtful.append(cell)
    if not kind.is_header(list(positions)):
        missing = kind.ids_in_words if positions.keys() & kind.needed else kind.needed_in_words
        raise SubscriptionFileError(f"{place}: there must be one column {missing}; the columns are {_listed(cells)}")
    if doubtful:
        warnings.append(f"{place}: these columns are ignored: {_listed(doubtful)}")
    if len(ignored) > len(doubtful):
        options.note(f"{place}: these columns are ignored: {_listed(ignored)}")
    if misplaced := next(filter(may_be_row, above), None):
        example = next(filter(str.strip, misplaced)).strip()[:60]
        warnings.append(f"{place}: the rows above this header are skipped, such as {example!r}; put the header first")
    elif any(cell.strip() for row in above for cell in row):
        options.note(f"{place}: the title above this header is skipped")
    return Header(cells, positions, tuple(warnings))


def _has_field(names: Sequence[str], field: str, kind: RowKind) -> bool:
    return field in names or (field in kind.ids and not kind.ids.isdisjoint(names))


def _listed(names: Sequence[str]) -> str:
    return ", ".join(repr(name[:60]) for name in names[:20]) + (", ..." if len(names) > 20 else "") or "none"


def as_cell(value: object) -> str:
    """A value as a CSV file would hold it: text as it is, None as empty, anything else as JSON."""
    if value is None or isinstance(value, str):
        return value or ""
    return json.dumps(value, separators=(",", ":"), default=str)


def with_plain_languages(table: pa.Table) -> pa.Table:
    """The table with `XPath ` and the like spelled as the core expects."""
    if "language" not in table.column_names or not pa.types.is_string(table["language"].type):
        return table
    languages = pc.ascii_lower(pc.ascii_trim_whitespace(table["language"]))
    return table.set_column(table.column_names.index("language"), "language", languages)


def from_columns(table: pa.Table, path: Path, options: ReadOptions, locate: Callable[[int], str]) -> SubscriptionBatch:
    """A batch from a table whose columns are named by field. Raises `SubscriptionFileError`."""
    if options.kind is not SUBSCRIPTIONS:
        texts = {name: _as_text(table, name, path) for name in table.column_names}
        return SubscriptionBatch(pa.table(texts), locate=locate)
    try:
        return from_fields(table, options, locate)
    except InvalidFieldError as error:
        raise SubscriptionFileError(f"{path}: {error.message}") from None


def from_fields(table: pa.Table, options: ReadOptions, locate: Callable[[int], str] | None = None) -> SubscriptionBatch:
    """A batch from a table of subscriptions whose columns are named in any spelling. Raises `InvalidFieldError`."""
    table = with_partition(table, options.partition)
    table = table.rename_columns(SUBSCRIPTIONS.field_names(table.column_names))
    given = from_table(with_plain_languages(table), locate=locate).table
    rows = apply_defaults(given, options.defaults)
    if options.marks_lacking:
        lacking = pa.scalar(lacking_bits(table.column_names), LACKING.type)
        rows = rows.append_column(LACKING, pa.repeat(lacking, rows.num_rows))
    cells = {}
    for name, column in zip(table.column_names, table.columns, strict=True):
        if not is_control(name) and not options.keeps(name):
            continue
        if name in cells:
            raise InvalidFieldError(f"there must be one column {name!r}, and there are several")
        if options.keeps(name) and pa.types.is_temporal(column.type):
            raise InvalidFieldError(f"column {name!r} has type {column.type}; use numbers or text")
        cells[name] = _cells(column)
    return with_controls(SubscriptionBatch(rows, locate=locate), cells, options, repeated_prefixes(given))


def with_controls(
    batch: SubscriptionBatch,
    cells: Mapping[str, pa.Array],
    options: ReadOptions,
    errors: Mapping[int, InvalidFieldError] | None = None,
) -> SubscriptionBatch:
    """A batch with the column `PAUSED` if it has switches, and without the rows that are refused.

    `cells` has the text of the controls and the `SERVICE_FIELDS`, which is null in a row that lacks the column. The
    service gets its fields as text. `errors` are further refusals, by row.
    """
    table = batch.table
    faults: dict[int, str] = {}
    if switches := {name: texts for name, texts in cells.items() if is_switch(name)}:
        is_off, faults = options.switches.read(switches)
        table = table.append_column(PAUSED, is_off.cast(pa.string()) if options.for_service else is_off)
    for name, texts in cells.items():
        if options.keeps(name) and name != PAUSED:
            table = table.append_column(name, texts)
        elif name in RESTRICTIONS:
            rows = pc.indices_nonzero(pc.not_equal(pc.utf8_trim_whitespace(texts), "")).to_pylist()
            if options.on_note is None:
                faults |= dict.fromkeys(rows, unapplied(name))
            elif rows and batch.locate is not None:
                options.note(f"{batch.locate(rows[0])}: only {RESTRICTIONS[name]} takes subscriptions with {name}")
    ids = table["subscription_id"]
    refusals = {row: InvalidFieldError(fault, subscription_id=ids[row].as_py()) for row, fault in faults.items()}
    return refusing(replace(batch, table=table), dict(sorted({**refusals, **(errors or {})}.items())))


def repeated_prefixes(rows: pa.Table) -> dict[int, InvalidFieldError]:
    """The error of each row that binds a prefix twice, of which the core would keep the last URI."""
    if "namespaces" not in rows.column_names:
        return {}
    messages = {}
    for cell in rows["namespaces"].unique().drop_null().to_pylist():
        try:
            check_names(cell)
        except RepeatedNameError as error:
            messages[cell] = f"namespaces: {error}; put its URIs in one list"
    if not messages:
        return {}
    cells = zip(
        rows["id" if "id" in rows.column_names else "subscription_id"].to_pylist(),
        rows["namespaces"].to_pylist(),
        strict=True,
    )
    return {
        row: InvalidFieldError(messages[cell], subscription_id=name)
        for row, (name, cell) in enumerate(cells)
        if cell in messages
    }


def _as_text(table: pa.Table, name: str, path: Path) -> Any:
    if pa.types.is_temporal(table[name].type):
        raise SubscriptionFileError(f"{path}: column {name!r} has type {table[name].type}; use numbers or text")
    return _cells(table[name])


def _cells(column: pa.ChunkedArray) -> pa.Array:
    """A column as a CSV file would hold it."""
    if not pa.types.is_nested(column.type):
        with suppress(pa.ArrowInvalid, pa.ArrowNotImplementedError):  # bytes that are no text, as of a geometry
            return column.cast(pa.string()).fill_null("").combine_chunks()
    return pa.array(map(as_cell, column.to_pylist()), pa.string())


def chunks[T](sized: Iterable[tuple[T, int]], path: Path, options: ReadOptions) -> Iterator[list[T]]:
    """Group rows, each given with its size, into lists that bound memory; enforces the limits on the way."""
    chunk: list[T] = []
    total = start = 0
    for rows, (row, size) in enumerate(sized, 1):
        chunk.append(row)
        total += size
        if options.limits is not None:
            options.check(path, rows=rows, size=total, row_size=size)
        if len(chunk) == BATCH_ROWS or total - start > BATCH_BYTES:
            yield chunk
            chunk, start = [], total
    if chunk:
        yield chunk


def places(prefix: str, lines: Sequence[int]) -> Callable[[int], str]:
    """The `locate` of a batch whose rows start on these lines."""
    compact = pa.array(lines, pa.int64())
    return lambda row: f"{prefix}:{compact[row].as_py()}"


def from_rows(
    rows: Iterable[tuple[int, list[str]]],
    header: Header,
    path: Path,
    prefix: str,
    options: ReadOptions,
    check: Callable[[int, list[str]], str | None] | None = None,
) -> Iterator[SubscriptionBatch]:
    """Batches from rows of cells, each with its line. Blank rows and repeated headers are skipped.

    `check` gets the line and cells of each row, and may return a reason to refuse it.
    """
    width = len(header.cells)
    named = max(position for position, cell in enumerate(header.cells, 1) if cell.strip())
    needed = next(header.positions[name] for name in options.kind.needed if name in header.positions)
    for chunk in chunks(((row, sum(map(len, row[1])) + len(row[1])) for row in rows), path, options):
        kept, lines, letters = [], [], []
        for line, cells in chunk:
            if check is not None and len(cells) >= named and (reason := check(line, cells)):
                letters.append(DeadLetter(kind="invalid_field", message=reason, source=f"{prefix}:{line}"))
                continue
            if not any(map(str.strip, cells)):
                continue
            if len(cells) < named or any(cells[width:]):
                message = f"{len(cells)} values where the header has {width}, the first: {cells[0][:40]!r}"
                if len(cells) > width:
                    message += "; put values that contain the delimiter in double quotes"
                letters.append(DeadLetter(kind="invalid_field", message=message, source=f"{prefix}:{line}"))
            elif cells[needed] != header.cells[needed] or not options.kind.is_header(cells):
                kept.append(cells)
                lines.append(line)
        columns = {
            name: pa.array([cells[position] or None for cells in kept], pa.string())
            for name, position in header.positions.items()
        }
        batch = from_columns(pa.table(columns), path, options, places(prefix, lines))
        yield replace(batch, refused=(*letters, *batch.refused))
