"""Typed fields on the command line: the option `--field`, and the table that `--output` writes."""

from __future__ import annotations

import codecs
import csv
import json
import math
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import IO, Any

import click
import pyarrow as pa
import pyarrow.parquet

from sardonyx.cli import common
from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.system import durable

Write = Callable[[pa.Table], None]

_OWN_COLUMNS = [("document_id", pa.string()), ("subscription_ids", pa.list_(pa.string()))]
_ROW_GROUP_BYTES = 32 * 1024 * 1024
_FORMULA = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""The start of a text that a spreadsheet may evaluate, also in full-width characters."""
_INNER_FORMULA = re.compile(r"([;\t\r\n][ \"]*)(?=[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""The same within a text. A spreadsheet that expects semicolons or tabs ignores the quotes, and starts a cell there."""


def _specs(context: click.Context, parameter: click.Parameter, values: tuple[str, ...]) -> dict[str, tuple[str, str]]:
    specs: dict[str, tuple[str, str]] = {}
    for column, path in common.pairs("NAME=PATH or NAME:TYPE=PATH")(context, parameter, values).items():
        name, colon, kind = column.partition(":")
        if name in specs:
            raise click.BadParameter(f"{name!r} is given twice", param=parameter)
        specs[name] = path, kind if colon else "string"
    return specs


def _table_path(_context: click.Context, parameter: click.Parameter, path: Path | None) -> Path | None:
    if path is not None and path.suffix.lower() not in _WRITERS:
        raise click.BadParameter(f"the name {path.name!r} must end in {', '.join(_WRITERS)}", param=parameter)
    return path


FIELD = click.option(
    "-f", "--field", "field_specs", multiple=True, callback=_specs, metavar="NAME[:TYPE]=PATH",
    help="Read a typed value from each document, such as 'total:decimal(12,2)=/order/total'. The default type is "
    "string; docs/guides/typed-columns.md lists the others. May be repeated.",
)  # fmt: skip
FIELD_LANGUAGE = click.option(
    "--field-language", type=click.Choice(["xpath", "xpath3"]), default="xpath", show_default=True,
    help="The language of the fields' paths. With xpath3, sum(//price/xs:decimal(.)) is exact.",
)  # fmt: skip
OUTPUT = click.option(
    "-o", "--output", "table_path", type=click.Path(dir_okay=False, path_type=Path), callback=_table_path,
    metavar="FILE",
    help="Write a new .parquet, .csv or .jsonl file with a row for each parsed document: document_id, "
    "subscription_ids and the fields.",
)  # fmt: skip
OVERWRITE = click.option("--overwrite", is_flag=True, help="Replace the file of --output if it exists.")


def as_text(value: Any) -> str:
    """A value of a field for people and CSV: times in ISO 8601, arrays as JSON, and null as the empty text."""
    if value is None or isinstance(value, str):
        return value or ""
    if isinstance(value, date):
        return value.isoformat()
    return as_json(value) if isinstance(value, list) else as_json(value).strip('"')


def as_json(value: Any) -> str:
    """Values of fields as JSON. Decimals keep all their digits; times, infinities and NaN are strings.

    >>> as_json({"total": Decimal("0E-8"), "days": [date(2026, 5, 4), None], "ratio": -math.inf})
    '{"total": 0.00000000, "days": ["2026-05-04", null], "ratio": "-Infinity"}'
    """
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{json.dumps(name)}: {as_json(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(as_json, value)) + "]"
    if isinstance(value, Decimal):
        return format(value, "f")
    if isinstance(value, float) and not math.isfinite(value):
        return f'"{json.dumps(value)}"'
    return json.dumps(value.isoformat() if isinstance(value, date) else value)


def python_rows(table: pa.Table) -> list[dict[str, Any]]:
    """The rows of fields. A `float` has the fewest digits that tell it from other floats: 0.1, not 0.10000000149."""

    def widened(column: pa.ChunkedArray) -> pa.ChunkedArray:
        if column.type == pa.list_(pa.float32()):
            return column.cast(pa.list_(pa.string())).cast(pa.list_(pa.float64()))
        return column.cast(pa.string()).cast(pa.float64()) if column.type == pa.float32() else column

    rows: list[dict[str, Any]] = pa.table(list(map(widened, table.columns)), table.column_names).to_pylist()
    return rows


def check_not_read(path: Path, inputs: Iterable[str | Path]) -> None:
    """Raise `SettingsError` if the file of `--output` is among the inputs, or in a folder of subscriptions."""
    for name in inputs if path.exists() else ():
        with suppress(OSError):  # what is not there is reported when it is read
            if path.samefile(name) or (os.path.isdir(name) and path.resolve().is_relative_to(Path(name).resolve())):
                raise SettingsError(f"{path} is read by this command, so --output cannot replace it; choose another")


@contextmanager
def table_file(path: Path, fields: Fields | None, overwrite: bool) -> Iterator[Write]:
    """A function that adds rows to a file, which appears whole at the end of the block. Raises `SettingsError`."""
    names = fields.names if fields else ()
    if taken := [name for name in names if name.lower() in dict(_OWN_COLUMNS)]:
        raise SettingsError(f"field {taken[0]!r}: the table of --output has a column of this name already; rename it")
    if path.exists() and not overwrite:
        raise SettingsError(f"{path} exists already; choose another --output, or replace the file with --overwrite")
    schema = pa.schema([*_OWN_COLUMNS, *(fields.schema if fields else ())])
    with durable.replacing(path) as file, _WRITERS[path.suffix.lower()](file, schema) as write:
        yield write


@contextmanager
def _parquet(file: IO[bytes], schema: pa.Schema) -> Iterator[Write]:
    waiting: list[pa.RecordBatch] = []
    size = 0

    def flush() -> None:
        nonlocal size
        writer.write_table(pa.Table.from_batches(waiting, schema))
        waiting.clear()
        size = 0

    def write(rows: pa.Table) -> None:
        nonlocal size
        waiting.extend(rows.cast(schema).to_batches())
        size += rows.nbytes
        if size >= _ROW_GROUP_BYTES:
            flush()

    with pyarrow.parquet.ParquetWriter(file, schema) as writer:
        yield write
        flush()


@contextmanager
def _json_lines(file: IO[bytes], _schema: pa.Schema) -> Iterator[Write]:
    yield lambda rows: file.writelines(f"{as_json(row)}\n".encode() for row in python_rows(rows))


@contextmanager
def _csv(file: IO[bytes], schema: pa.Schema) -> Iterator[Write]:
    """CSV for spreadsheets: a byte order mark declares UTF-8, and no text can be taken for a formula."""
    escaped = 0

    def cell(value: Any) -> str:
        nonlocal escaped
        text = as_text(value)
        safe = _INNER_FORMULA.sub(r"\1'", text)
        if isinstance(value, str) and _FORMULA.match(text):
            safe = f"'{safe}"
        escaped += safe != text
        return safe

    writer = csv.writer(codecs.getwriter("utf-8-sig")(file))
    writer.writerow(map(cell, schema.names))
    yield lambda rows: writer.writerows(map(cell, row.values()) for row in python_rows(rows))
    if escaped:
        common.warn(
            f"an apostrophe was added to {common.counted(escaped, 'text')} that a spreadsheet could run as a "
            "formula; .parquet and .jsonl keep every text as it is"
        )


_WRITERS = {".parquet": _parquet, ".csv": _csv, ".jsonl": _json_lines}
