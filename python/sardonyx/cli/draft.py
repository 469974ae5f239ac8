"""`sardonyx fields`: a first draft of fields, from sample documents."""

from __future__ import annotations

from itertools import islice

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import EXTRACT, RECORD, read_all, with_hints
from sardonyx.cli.fields import OWN_COLUMNS
from sardonyx.errors import DocumentError, MissingPayloadError, SettingsError
from sardonyx.fields.drafts import Draft
from sardonyx.inputs.documents import FileReader
from sardonyx.model import DeadLetter, Document


@click.command("fields")
@RECORD
@EXTRACT
@click.option("--dtd", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
              help="The DTD from which the files get their entities.")  # fmt: skip
@common.LIMITS
@click.option("--samples", type=click.IntRange(1), default=1000, show_default=True,
              help="How many of the first documents to read.")  # fmt: skip
@click.argument("documents", nargs=-1, required=True, metavar="DOCUMENT...")
@click.pass_context
def draft_fields(
    context: click.Context,
    record: str | None,
    extract: str | None,
    dtd: str | None,
    limits: dict[str, str],
    samples: int,
    documents: tuple[str, ...],
) -> None:
    """Print a draft of typed fields for documents like these.

    The draft is YAML, with a path, a type and an example for each element and attribute that has a value. An element
    that a sample repeats becomes an array. Codes stay text. Delete the fields that you do not need, check the others,
    and give the file to `sardonyx match --fields` or `Fields.read`, or paste it into a pipeline.

    DOCUMENT is as for `sardonyx match`.

    \b
    Examples:
      sardonyx fields invoices/ > fields.yaml
      sardonyx fields --record 'article|book' --dtd dblp.dtd dblp.xml.gz
    """
    with common.failures():
        settings = common.settings_from(limits=limits, dtd=dtd)
        reader, draft = FileReader.of(record, settings.dtd, settings.limits, extract), Draft(settings.limits)
        given = read_all(common.expand(documents), None, reader)
        letters = [letter for each in islice(given, samples) if (letter := _add(draft, each, reader)) is not None]
        if letters:
            common.console(stderr=True).print(common.refusals("Dead letters", letters))
        if not draft.documents:
            raise SettingsError("no document could be read, so there is nothing to draft")
        click.echo(draft.yaml(OWN_COLUMNS.names).encode(), nl=False)
        if next(given, None) is not None:
            common.warn(f"the draft knows only the first {common.counted(samples, 'document')}; --samples reads more")
        if draft.is_cut_short:
            common.warn("the draft leaves out paths, because these are too many or too long; --record reads parts")
    context.exit(codes.REFUSED if letters else codes.FOUND)


def _add(draft: Draft, document: Document | DeadLetter, reader: FileReader) -> DeadLetter | None:
    """Add a document to the draft, or give its dead letter."""
    if isinstance(document, DeadLetter):
        return document
    try:
        if document.payload is None:
            raise MissingPayloadError("the payload is null")
        draft.add(document.payload)
    except DocumentError as error:
        error.document_id = document.document_id
        return with_hints(DeadLetter.of(error), reader)
    return None
