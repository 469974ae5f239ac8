"""Typed fields on the command line: their options, and the table that `--output` writes."""

from __future__ import annotations

import codecs
import csv
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, Any

import click
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from sardonyx import _core
from sardonyx.cli import common
from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.exploding import Explosion
from sardonyx.fields.files import read_fields
from sardonyx.inputs.items import joined_bytes
from sardonyx.system import durable

Write = Callable[[pa.Table], None]

OWN_COLUMNS = pa.schema([("document_id", pa.string()), ("subscription_ids", pa.list_(pa.string()))])
"""What the table of `--output` has before the fields."""
_ROW_GROUP_BYTES = 32 * 1024 * 1024
_SAMPLED_ROWS = 4096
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
FIELDS_FILE = click.option(
    "--fields", "fields_path", type=click.Path(exists=True, dir_okay=False, path_type=Path), metavar="FILE",
    help="Read the fields that a YAML file declares, which may be nested, and may have a format, a time_zone or a "
    "decimal_mark. `sardonyx fields` drafts such a file.",
)  # fmt: skip
EXPLODE = click.option(
    "--explode", metavar="NAME",
    help="Give --output a row for each element of this array, such as lines or statements.entries. The members of its "
    "structs become columns.",
)  # fmt: skip
FIELD_LANGUAGE = click.option(
    "--field-language", type=click.Choice(["xpath", "xpath3"]),
    help="The language of the fields' paths. With xpath3, sum(//price/xs:decimal(.)) is exact.  [default: xpath]",
)  # fmt: skip
OUTPUT = click.option(
    "-o", "--output", "table_path", type=click.Path(dir_okay=False, path_type=Path), callback=_table_path,
    metavar="FILE",
    help="Write a new .parquet, .csv or .jsonl file with a row for each parsed document: document_id, "
    "subscription_ids and the fields.",
)  # fmt: skip
OVERWRITE = click.option("--overwrite", is_flag=True, help="Replace the file of --output if it exists.")


def fields_of(
    specs: Mapping[str, Any],
    path: Path | None,
    prefixes: Mapping[str, Any],
    ignore_namespaces: bool,
    language: str | None,
) -> Fields | None:
    """The fields of `--fields` and then those of `--field`, if there are any. Raises `SettingsError`."""
    in_file, options = ({}, {}) if path is None else read_fields(path)
    if both := in_file.keys() & specs.keys():
        raise SettingsError(f"field {min(both)!r}: both --field and {path} declare it")
    options["namespaces"] = {**prefixes, **options.get("namespaces", {})}
    options |= {"ignore_namespaces": True} if ignore_namespaces else {}
    options |= {"language": language} if language else {}
    with common.plain_warnings():
        return Fields({**in_file, **specs}, **options) if specs or path else None


def as_texts(values: pa.ChunkedArray) -> list[str | None]:
    """The values of a field for people and CSV: times in ISO 8601, and arrays and structs as JSON."""
    if _is_text(values.type):
        return list(values.to_pylist())
    texts = _json_texts(values.combine_chunks()).to_pylist()
    return [None if text == "null" else text.strip('"') for text in texts]


def json_objects(table: pa.Table) -> pa.Array:
    """Each row as JSON. Decimals keep all their digits; times, infinities and NaN are strings.

    >>> from decimal import Decimal
    >>> print(json_objects(pa.table({"total": [Decimal("0E-8")], "ratios": [[float("-inf"), None, 1e-7]]}))[0])
    {"total": 0.00000000, "ratios": ["-Infinity", null, 1e-07]}
    """
    columns = [column.combine_chunks() for column in table.columns]
    return _json_texts(pa.StructArray.from_arrays(columns, table.column_names))


def _json_texts(values: pa.Array) -> pa.Array:
    """Arrow chooses the digits of a `float`: of 2550690.2 and 2550690.3, which are equally near, the even one."""
    if (wide := _replacing_floats(values.type, pa.float64())) != values.type:
        values = values.cast(_replacing_floats(values.type, pa.large_string())).cast(wide)
    return _core.json_texts(values)


def _replacing_floats(kind: pa.DataType, other: pa.DataType) -> pa.DataType:
    if pa.types.is_list(kind):
        return pa.list_(kind.value_field.with_type(_replacing_floats(kind.value_type, other)))
    if pa.types.is_struct(kind):
        return pa.struct([member.with_type(_replacing_floats(member.type, other)) for member in kind])
    return other if kind == pa.float32() else kind


def _is_text(kind: pa.DataType) -> bool:
    return kind in (pa.string(), pa.large_string())


def check_not_read(path: Path, inputs: Iterable[str | Path]) -> None:
    """Raise `SettingsError` if the file of `--output` is among the inputs, or in a folder of subscriptions."""
    for name in inputs if path.exists() else ():
        with suppress(OSError):  # what is not there is reported when it is read
            if path.samefile(name) or (os.path.isdir(name) and path.resolve().is_relative_to(Path(name).resolve())):
                raise SettingsError(f"{path} is read by this command, so --output cannot replace it; choose another")


@contextmanager
def table_file(path: Path, fields: Fields | None, explode: str | None, overwrite: bool) -> Iterator[Write]:
    """A function that adds rows to a file, which appears whole at the end of the block. Raises `SettingsError`."""
    explosion = Explosion(fields._columns if fields else (), explode, OWN_COLUMNS.names, "the table of --output has")
    if path.exists() and not overwrite:
        raise SettingsError(f"{path} exists already; choose another --output, or replace the file with --overwrite")
    schema = pa.schema([*OWN_COLUMNS, *explosion.schema])
    with common.interruptible(), durable.replacing(path) as file, _WRITERS[path.suffix.lower()](file, schema) as write:

        def write_exploded(rows: pa.Table) -> None:
            for part in explosion(rows):
                write(part)

        yield write_exploded


@contextmanager
def _parquet(file: IO[bytes], schema: pa.Schema) -> Iterator[Write]:
    waiting: list[pa.RecordBatch] = []
    size, writer = 0, None

    def flush() -> None:
        nonlocal size, writer
        rows = pa.Table.from_batches(waiting, schema)
        if writer is None:
            sample = zip(schema.names, rows.slice(0, _SAMPLED_ROWS).columns, strict=True)
            repeating = [leaf for name, column in sample for leaf in _repeating(name, column.combine_chunks())]
            writer = closing.enter_context(pyarrow.parquet.ParquetWriter(file, schema, use_dictionary=repeating))
        writer.write_table(rows)
        waiting.clear()
        size = 0

    def write(rows: pa.Table) -> None:
        nonlocal size
        # `Table.cast` would take its time for every column.
        columns = [
            each if each.type == kind else each.cast(kind)
            for each, kind in zip(rows.columns, schema.types, strict=True)
        ]
        waiting.extend(pa.table(columns, schema=schema).to_batches())
        size += rows.nbytes
        if size >= _ROW_GROUP_BYTES:
            flush()

    with ExitStack() as closing:
        yield write
        flush()


def _repeating(name: str, values: pa.Array) -> Iterator[str]:
    """Parquet's names for the parts of a column whose values repeat. For the others, a dictionary only takes time."""
    if pa.types.is_list(values.type):
        yield from _repeating(f"{name}.list.element", values.flatten())
    elif pa.types.is_struct(values.type):
        for member, own in zip(values.type, values.flatten(), strict=True):
            yield from _repeating(f"{name}.{member.name}", own)
    elif pc.count_distinct(values).as_py() <= 0.9 * len(values):
        yield name


@contextmanager
def _json_lines(file: IO[bytes], _schema: pa.Schema) -> Iterator[Write]:
    yield lambda rows: file.writelines([joined_bytes(_core.concatenated([json_objects(rows), "\n"]))])


@contextmanager
def _csv(file: IO[bytes], schema: pa.Schema) -> Iterator[Write]:
    """CSV for spreadsheets: a byte order mark declares UTF-8, and no text can be taken for a formula."""
    escaped = 0

    def cell(text: str, is_text: bool = True) -> str:
        nonlocal escaped
        safe = _INNER_FORMULA.sub(r"\1'", text)
        if is_text and _FORMULA.match(text):
            safe = f"'{safe}"
        escaped += safe != text
        return safe

    def cells(values: pa.ChunkedArray) -> list[str]:
        is_text = _is_text(values.type)
        return [cell(text or "", is_text) for text in as_texts(values)]

    writer = csv.writer(codecs.getwriter("utf-8-sig")(file))
    writer.writerow(map(cell, schema.names))
    yield lambda rows: writer.writerows(zip(*map(cells, rows.columns), strict=True))
    if escaped:
        common.warn(
            f"an apostrophe was added to {common.counted(escaped, 'text')} that a spreadsheet could run as a "
            "formula; .parquet and .jsonl keep every text as it is"
        )


_WRITERS = {".parquet": _parquet, ".csv": _csv, ".jsonl": _json_lines}
