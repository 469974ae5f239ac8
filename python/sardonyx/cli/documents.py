"""The documents that a command line names."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import asdict, replace
from itertools import islice
from typing import TYPE_CHECKING

import click

from sardonyx.cli import common
from sardonyx.errors import from_core
from sardonyx.inputs.columns import stretches
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.envelopes import envelope_rows
from sardonyx.inputs.files import Run, file_runs, read_runs
from sardonyx.inputs.items import Dump, each_document, is_pause
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.reading import modified_at
from sardonyx.inputs.repair import Repairer
from sardonyx.inputs.rows import Rows
from sardonyx.model import DeadLetter, Document

if TYPE_CHECKING:
    from sardonyx.profiles import Profile

RECORD = click.option(
    "--record", metavar="NAME",
    help="Split files: the element that is one document. Also 'article|book', '/dblp/*', '{URI}item', or '*' for "
    "concatenated documents and JSON Lines. In JSON, the key of an array, or 'item' for a top-level array. "
    "'node with ancestors' keeps the tags around each record, with their attributes.",
)  # fmt: skip
RECORD_IDS = click.option(
    "--record-ids", type=click.Choice(["number", "offset"]),
    help="Identify a record by its number (dump.xml#3), or by its byte offset (dump.xml@1207) as `sardonyx convert` "
    "does.  [default: number]",
)  # fmt: skip
EXTRACT = click.option(
    "--extract", metavar="FIELD",
    help="The input is JSON messages, and this field of each holds the document, as text or Base64: /data/xml.",
)  # fmt: skip
PAYLOAD = click.option(
    "--payload",
    default="payload",
    show_default=True,
    metavar="COLUMN",
    help="The column that holds the documents in Parquet and JSON Lines files.",
)
PROFILE = click.option(
    "--profile", "profile_name", metavar="NAME",
    help="The format of the documents: cap, ubl, camt, ... or a profile's folder. Binds its prefixes, unwraps its "
    "envelopes, and warns of documents in another format.",
)  # fmt: skip


def load_profile(name: str | None) -> Profile | None:
    """The profile of `--profile`. Raises `SettingsError`."""
    if name is None:
        return None
    from sardonyx.profiles import Profile  # most commands start without it

    return Profile.load(name)


def reported(repairer: Repairer) -> Repairer:
    """The same repairer, whose counts are a warning when the current command ends."""

    def report() -> None:
        for warning in repairer.tally.warnings():
            common.warn(warning)

    if repairer.is_on:
        repairer.logs = False
        click.get_current_context().call_on_close(report)
    return repairer


def unwrapped(
    documents: Iterable[Document | DeadLetter], profile: Profile | None, reader: FileReader
) -> Iterator[Document | DeadLetter]:
    """The documents, taken out of a profile's envelopes."""
    for each in documents:
        if profile is None or isinstance(each, DeadLetter):
            yield each
        else:
            document = replace(each, payload=parsed(each.payload, reader.limits)) if each.payload else each
            yield from profile.documents(document, limits=reader.limits, on_warning=common.warn)


def unwrapped_runs(runs: Iterable[Run], profile: Profile, reader: FileReader, repairer: Repairer) -> Iterator[Run]:
    """As `unwrapped`, without the warnings. Records and rows stay in Arrow, except those around an envelope."""
    for run in runs:
        if isinstance(run, Document) and run.payload:
            payload = repairer.payload(parsed(run.payload, reader.limits), run.document_id)
            yield from profile._contents(replace(run, payload=payload), reader.limits)
        elif isinstance(run, Document | DeadLetter) or is_pause(run):
            yield run
        elif isinstance(run, Rows) and not run.are_documents():
            yield from unwrapped_runs(run.documents(), profile, reader, repairer)
        else:
            payloads = run.records.payloads if isinstance(run, Dump) else run.columns["payload"]
            for rows, is_long in stretches(len(payloads), envelope_rows(payloads, profile.envelopes)):
                part = run.slice(rows.start, rows.stop - rows.start)
                yield from [part] if is_long else unwrapped_runs(part.documents(), profile, reader, repairer)


def as_objects(runs: Iterable[Run], repairer: Repairer) -> Iterator[Run]:
    """The documents one by one, repaired if the limits say so. The pauses of a pipe stay between them."""
    for run in runs:
        yield from [run] if is_pause(run) else repairer.documents(each_document([run]))


def read_all(
    names: Iterable[str | DeadLetter], stream: str | None, reader: FileReader
) -> Iterator[Document | DeadLetter]:
    """The documents in the files that `common.expand` found, one by one, and repaired if the limits say so."""
    return reported(Repairer(reader.limits)).documents(each_document(read_runs(names, stream, reader, common.warn)))


def read_file(name: str, stream: str | None, reader: FileReader) -> Iterator[Document | DeadLetter]:
    """The documents of one file, or of standard input for `-`."""
    return each_document(file_runs(name, stream, reader, common.warn))


def read_one(name: str, stream: str | None, reader: FileReader, profile: Profile | None = None) -> Document:
    """The only document of a file, or the one with an id such as `a.zip!/b.xml#3` or `dump.xml@1207`.

    Raises `click.ClickException` if there is none, and `DocumentError` if it is refused.
    """
    files = [name, *(name[: mark.start()] for mark in re.finditer(r"!/|[#@]\d+$", name))]
    file = next((each for each in files if each == "-" or (os.path.exists(each) and not os.path.isdir(each))), name)
    if file != name and re.search(r"@\d+$", name):
        reader = replace(reader, by_offset=True)
    documents = unwrapped(reported(Repairer(reader.limits)).documents(read_file(file, stream, reader)), profile, reader)
    if file != name:
        # An error of the whole file explains why its member is missing.
        ids = {Document: [name], DeadLetter: [name, file]}
        documents = islice((each for each in documents if each.document_id in ids[type(each)]), 1)
    match list(islice(documents, 2)):
        case [DeadLetter(kind="missing_payload") as letter]:
            raise click.ClickException(str(letter))
        case [DeadLetter() as letter]:
            raise from_core(letter.kind, asdict(letter))
        case [Document() as only]:
            return replace(only, modified=modified_at(file))
        case [first, _]:
            raise click.UsageError(f"{name} holds several documents; name one by its id: {first.document_id!r}")
    advice = "; the id of a record needs --record" if re.search(r"#|@\d+$", name) and reader.record is None else ""
    raise click.UsageError(f"no such document: {name}{advice}")
