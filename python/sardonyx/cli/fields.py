"""Typed fields on the command line: their options, and the options of the table that `--output` writes."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from sardonyx.cli import common
from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.files import read_fields
from sardonyx.tables.formats import WRITERS


def _specs(context: click.Context, parameter: click.Parameter, values: tuple[str, ...]) -> dict[str, tuple[str, str]]:
    specs: dict[str, tuple[str, str]] = {}
    for column, path in common.pairs("NAME=PATH or NAME:TYPE=PATH")(context, parameter, values).items():
        name, colon, kind = column.partition(":")
        if name in specs:
            raise click.BadParameter(f"{name!r} is given twice", param=parameter)
        specs[name] = path, kind if colon else "string"
    return specs


def _table_path(_context: click.Context, parameter: click.Parameter, path: Path | None) -> Path | None:
    if path is not None and path.suffix.lower() not in WRITERS:
        raise click.BadParameter(f"the name {path.name!r} must end in {', '.join(WRITERS)}", param=parameter)
    return path


def _one_array(_context: click.Context, _parameter: click.Parameter, names: tuple[str, ...]) -> str | None:
    """The last `--explode`, with a warning of each other array that it does not explode on its way."""
    for name in names[:-1]:
        if not f"{names[-1]}.".startswith(f"{name}."):
            common.warn(
                f"--explode {name} has no effect, because only the last one counts: {names[-1]}. "
                "`sardonyx convert --linked` writes a table for each array"
            )
    return names[-1] if names else None


FIELD = click.option(
    "-f", "--field", "field_specs", multiple=True, callback=_specs, metavar="NAME[:TYPE]=PATH",
    help="Read a typed value from each document, such as 'total:decimal(12,2)=/order/total'. The default type is "
    "string; docs/reference/documents.md lists the others. May be repeated.",
)  # fmt: skip
FIELDS_FILE = click.option(
    "--fields", "fields_path", type=click.Path(exists=True, dir_okay=False, path_type=Path), metavar="FILE",
    help="Read the fields that a YAML file declares, which may be nested, and may have a format, a time_zone or a "
    "decimal_mark. `sardonyx fields` drafts such a file.",
)  # fmt: skip
EXPLODE = click.option(
    "--explode", multiple=True, callback=_one_array, metavar="NAME",
    help="Give --output a row for each element of this array, such as lines or statements.entries. The members of its "
    "structs become columns.",
)  # fmt: skip
NAMES = click.option(
    "--names", type=click.Choice(["path", "short"]), default="path", show_default=True,
    help="How to name drafted columns. A name by path, such as seller__iban, means the same whatever else the files "
    "hold. A short name, such as iban, may mean another path in other files.",
)  # fmt: skip
NULL_VALUES = click.option(
    "--null-value",
    "null_values",
    multiple=True,
    metavar="TEXT",
    help="A text that means null in the drafted columns, such as N/A. May be repeated.",
)
ALL_STRINGS = click.option("--all-strings", is_flag=True, help="Draft each value as a string, without a type.")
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
    in_file, options, record = ({}, {}, None) if path is None else read_fields(path)
    if both := in_file.keys() & specs.keys():
        raise SettingsError(f"field {min(both)!r}: both --field and {path} declare it")
    options["namespaces"] = {**prefixes, **options.get("namespaces", {})}
    options |= {"ignore_namespaces": True} if ignore_namespaces else {}
    options |= {"language": language} if language else {}
    if not specs and path is None:
        return None
    with common.plain_warnings():
        return Fields({**in_file, **specs}, **options)._for_records(record)
