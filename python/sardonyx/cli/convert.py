"""`sardonyx convert`: XML files to tables, through `read_tables`."""

from __future__ import annotations

import logging
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Literal

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import EXTRACT, PAYLOAD, RECORD
from sardonyx.cli.fields import ALL_STRINGS, EXPLODE, FIELD, FIELD_LANGUAGE, FIELDS_FILE, NAMES, NULL_VALUES, fields_of
from sardonyx.cli.help import SectionedCommand
from sardonyx.errors import SettingsError
from sardonyx.explanation import printable
from sardonyx.fields.drafts import SAMPLES
from sardonyx.fields.drafts.outline import first_few
from sardonyx.fields.drafts.schemas import is_schema
from sardonyx.tables.converter import with_flags
from sardonyx.tables.layouts import DEAD_LETTERS, DOCUMENTS
from sardonyx.tables.reading import Tables, TablesReport, read_tables
from sardonyx.tables.writing import check_new, table_paths
from sardonyx.wording import counted

_SHOWN_TABLES = 20
_SECTIONS = {
    "Tables": ("--output", "--format", "--linked", "--explode", "--overwrite"),
    "Drafted fields": ("--names", "--null-value", "--all-strings", "--samples", "--save-fields"),
    "Given fields": ("--fields", "--field", "--field-language", "--ignore-namespaces"),
    "Documents": ("--record", "--payload", "--extract", "--dtd", "--repair"),
}


@click.command(cls=SectionedCommand, sections=_SECTIONS)
@click.option("-o", "--output", "target", required=True, metavar="PATH",
              help="A folder, or a .parquet, .csv or .jsonl file, beside which any further tables go.")  # fmt: skip
@click.option("--format", "format_name", type=click.Choice(["parquet", "csv", "jsonl"]),
              help="The format of the files in a folder.  [default: parquet]")  # fmt: skip
@click.option("--linked", is_flag=True, help="Write a table for each array and kind of record, with its parent's keys.")
@EXPLODE
@click.option(
    "--overwrite", is_flag=True, help="Replace files that exist, and remove the former conversion's other tables."
)
@FIELDS_FILE
@FIELD
@FIELD_LANGUAGE
@click.option("--ignore-namespaces", is_flag=True, help="Ignore namespaces in the paths of --field and --fields.")
@NAMES
@NULL_VALUES
@ALL_STRINGS
@click.option("--samples", type=click.IntRange(1), default=SAMPLES, show_default=True,
              help="From how many documents to begin the draft. The draft of a pipe is not extended.")  # fmt: skip
@click.option("--save-fields", "draft_path", type=click.Path(dir_okay=False, path_type=Path), metavar="FILE",
              help="Save the draft, so that --fields gives later files the same columns.")  # fmt: skip
@RECORD
@PAYLOAD
@EXTRACT
@click.option("--dtd", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
              help="The DTD from which the files get their entities.")  # fmt: skip
@click.option("--repair", is_flag=True, help="Repair wrong characters, as --limit repair=true does.")
@common.LIMITS
@click.option("--threads", type=click.IntRange(1, 1024), help="Threads to read with.  [default: all CPUs]")
@click.argument("documents", nargs=-1, required=True, metavar="DOCUMENT...")
@click.pass_context
def convert(
    context: click.Context,
    target: str,
    format_name: Literal["parquet", "csv", "jsonl"] | None,
    linked: bool,
    explode: str | None,
    overwrite: bool,
    fields_path: Path | None,
    field_specs: dict[str, tuple[str, str]],
    field_language: str | None,
    ignore_namespaces: bool,
    names: Literal["path", "short"],
    null_values: tuple[str, ...],
    all_strings: bool,
    samples: int,
    draft_path: Path | None,
    record: str | None,
    payload: str,
    extract: str | None,
    dtd: str | None,
    repair: bool,
    limits: dict[str, str],
    threads: int | None,
    documents: tuple[str, ...],
) -> None:
    """Turn XML files, folders, archives or dumps into tables.

    Without fields, it drafts them from the documents and from any argument that ends in .xsd, and finds the records of
    dumps. If late documents need further columns, it reads the files a second time. Values that no drafted field takes
    are in `rescued`. Unreadable documents are in the table dead_letters, and give the exit code 3. DOCUMENT is as for
    `sardonyx match`.

    \b
    Examples:
      sardonyx convert posts.xml.gz -o posts.parquet
      sardonyx convert invoice.xsd january/ --linked --save-fields invoice.yaml -o tables/
      sardonyx convert february.zip --fields invoice.yaml --explode line -o lines.csv
    """
    with common.failures(), common.plain_warnings(), _messages_with_flags(), common.interruptible():
        fields = fields_of(field_specs, fields_path, {}, ignore_namespaces, field_language)
        schemas = [name for name in documents if is_schema(name)]
        tables = read_tables(
            [name for name in documents if name not in schemas],
            fields,
            linked=linked,
            explode=explode,
            record=record,
            payload=payload,
            names=names,
            null_values=null_values,
            all_strings=all_strings,
            xsd=schemas,
            samples=samples,
            repair=repair,
            dtd=dtd,
            extract=extract,
            limits=common.settings_from(limits=limits).limits,
            threads=threads,
        )
        tables._passes.converter = replace(tables._passes.converter, names_flags=True)
        if draft_path is not None:
            check_new([draft_path], filter(None, [*schemas, dtd, *tables._passes.source.names]), overwrite=True)
            check_new(table_paths(target, tables.schemas, format_name).values(), (), overwrite)
            _prepare_saving(tables, draft_path, overwrite)
        with common.progress("documents") as advance:
            paths = tables.write(target, format=format_name, overwrite=overwrite, on_progress=advance)
        if draft_path is not None:
            tables.save_fields(draft_path, overwrite=overwrite)
    _print_summary(tables.report, paths, tables.record if record is None else None)
    context.exit(codes.of(tables.report.rows[DOCUMENTS], tables.report.rows[DEAD_LETTERS]))


def _prepare_saving(tables: Tables, path: Path, overwrite: bool) -> None:
    """Fail now if the draft cannot be saved. It is saved after the conversion, which may extend it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    tempfile.TemporaryFile(dir=path.parent).close()
    if tables._passes.drafter is None or (path.exists() and not overwrite):
        tables.save_fields(path)


class _LogPrinter(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        common.warn(record.getMessage())


@contextmanager
def _messages_with_flags() -> Iterator[None]:
    """Print the library's log as the command's warnings, and let its errors name the command's flags."""
    logger, printer = logging.getLogger("sardonyx"), _LogPrinter(logging.WARNING)
    logger.addHandler(printer)
    try:
        yield
    except SettingsError as error:
        raise click.ClickException(with_flags(str(error))) from error
    finally:
        logger.removeHandler(printer)


def _print_summary(report: TablesReport, paths: Mapping[str, Path], found_record: str | None) -> None:
    """The counts, and the files that have rows. The warnings have named the rescued paths and the repairs."""
    split = "" if found_record is None else f" (--record '{found_record}')"
    letters = counted(report.rows[DEAD_LETTERS], "dead letter")
    rescued = counted(report.rescued_values, "rescued value")
    click.echo(printable(f"{counted(report.documents, 'document')}{split}: {letters}, {rescued}"))
    if report.truncated_times:
        click.echo(printable(f"digits below a microsecond were cut from {first_few(list(report.truncated_times))}"))
    filled = [name for name in paths if report.rows[name]]
    for name in filled[:_SHOWN_TABLES]:
        click.echo(printable(f"{paths[name]}: {counted(report.rows[name], 'row')}"))
    if more := filled[_SHOWN_TABLES:]:
        click.echo(f"and {counted(len(more), 'more table')}")
