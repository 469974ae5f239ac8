"""`sardonyx fields`: a first draft of fields, from sample documents or a schema."""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Literal

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import EXTRACT, PAYLOAD, RECORD, read_all
from sardonyx.cli.fields import ALL_STRINGS, NAMES, NULL_VALUES
from sardonyx.errors import SettingsError
from sardonyx.fields.declarations import declared
from sardonyx.fields.details import LostDetails
from sardonyx.fields.drafts import SAMPLES, Columns, Draft, Naming, find_dump
from sardonyx.fields.drafts.schemas import Schemas, is_schema
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import with_hints
from sardonyx.model import DeadLetter
from sardonyx.tables.drafting import new_draft
from sardonyx.tables.layouts import OWN_COLUMNS
from sardonyx.wording import counted


@click.command("fields")
@RECORD
@PAYLOAD
@EXTRACT
@click.option("--dtd", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
              help="The DTD from which the files get their entities.")  # fmt: skip
@common.LIMITS
@click.option("--samples", type=click.IntRange(1), default=SAMPLES, show_default=True,
              help="How many of the first documents to read.")  # fmt: skip
@NAMES
@NULL_VALUES
@ALL_STRINGS
@click.option("--root", metavar="NAME",
              help="The root element, for a schema without samples.  [default: all outermost elements]")  # fmt: skip
@click.argument("documents", nargs=-1, required=True, metavar="DOCUMENT...")
@click.pass_context
def draft_fields(
    context: click.Context,
    record: str | None,
    payload: str,
    extract: str | None,
    dtd: str | None,
    limits: dict[str, str],
    samples: int,
    names: Literal["path", "short"],
    null_values: tuple[str, ...],
    all_strings: bool,
    root: str | None,
    documents: tuple[str, ...],
) -> None:
    """Print a draft of typed fields for documents like these.

    The draft is YAML, with a path, a type and an example for each element and attribute that has a value. An element
    that a sample repeats becomes an array. Codes stay text. The last field, `rescued`, takes each value that no other
    field does. For a dump that cannot be read whole, the draft describes the records, and names them under `record`.
    Check the fields, and give the file to `sardonyx convert --fields` or `Fields.read`, or paste it into a pipeline.

    DOCUMENT is as for `sardonyx match`. An argument that ends in .xsd is a schema, which gives the types and repeats.
    It needs the extra `xsd`.

    \b
    Examples:
      sardonyx fields invoices/ > fields.yaml
      sardonyx fields invoice.xsd invoices/
      sardonyx fields --record 'article|book' --dtd dblp.dtd dblp.xml.gz
    """
    schemas = [name for name in documents if is_schema(name)]
    sources = [name for name in documents if not is_schema(name)]
    if root is not None and (sources or record):
        raise click.UsageError("--root is for a schema alone; samples and --record choose the root element themselves")
    with common.failures():
        settings = common.settings_from(limits=limits, dtd=dtd)
        reader = FileReader.of(record, settings.dtd, settings.limits, extract)
        reader = replace(reader, payload=payload, needs_records=record is None)
        naming = Naming(names, OWN_COLUMNS.names, null_values=null_values, all_strings=all_strings)
        draft, files = new_draft(settings.limits, naming), list(common.expand(sources))
        dump = find_dump([name for name in files if isinstance(name, str)], reader, is_stable=names == "path")
        letters, has_more = _sample(draft, files, reader, samples)
        remarks = []
        if dump and draft.documents:  # scripts rely on its records being an array, for --explode
            remarks.append(
                f"the input looks like a dump; for a row for each <{dump.element}>, add --record '{dump.record}'"
            )
        elif dump:
            remarks.append(dump.note)
            reader = replace(reader, record=dump.record, needs_records=False)
            letters, has_more = _sample(draft, files, reader, samples)
        if letters:
            common.console(stderr=True).print(common.refusals("Dead letters", letters))
        if sources and not draft.documents:
            raise SettingsError("no document could be read, so there is nothing to draft")
        outline = Schemas(schemas).outline(draft, reader.record, root) if schemas else draft.outline()
        if has_more:
            known = counted(draft.documents + len(letters), "document")
            remarks.append(f"the draft knows only the first {known}; --samples reads more")
        columns = Columns(replace(outline, record=reader.record, remarks=[*remarks, *outline.remarks]), naming)
        click.echo(columns.yaml(with_record=record is None).encode(), nl=False)
        details = LostDetails(declared(columns.specs()))
        details.merge(columns.spellings())
        losses = [message for level, message in details.new_messages() if level >= logging.WARNING]
        for warning in (*outline.notes, *losses):
            common.warn(warning)
    context.exit(codes.REFUSED if letters else codes.FOUND)


def _sample(
    draft: Draft, names: list[str | DeadLetter], reader: FileReader, most: int
) -> tuple[list[DeadLetter], bool]:
    """Add the first documents to the draft. Returns their dead letters, and whether there are more documents."""
    documents = read_all(names, None, reader)
    letters = [with_hints(letter, reader) for letter in draft.sample(documents, most, bounds_bytes=False)]
    return letters, next(documents, None) is not None
