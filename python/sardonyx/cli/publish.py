"""`sardonyx publish`: files or standard input to a running service."""

from __future__ import annotations

import io
import itertools
import os
import queue
import re
import secrets
import stat
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Any

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import EXTRACT, RECORD, read_file, reported
from sardonyx.cli.service_client import Line, ServiceClient, line_of
from sardonyx.errors import DocumentError
from sardonyx.explanation import printable
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_keys import file_key
from sardonyx.inputs.items import each_document
from sardonyx.inputs.repair import Repairer
from sardonyx.inputs.rows import RowName, holds_many, read_lines, read_runs
from sardonyx.model import DeadLetter, Document
from sardonyx.wording import counted

_BATCH_BYTES = 4 * 1024 * 1024
_LINGER_SECONDS = 0.1
"""So long a batch waits for more documents."""
_OWN_KEY = Path("sardonyx-data/key")
_LOOPBACK = re.compile(r"https?://(127\.0\.0\.1|localhost|\[::1\])(:\d+)?(/|$)")


@click.command()
@click.argument("files", nargs=-1)
@click.option("--stream", required=True, help="The stream; a row of JSON lines or Parquet may name another.")
@click.option(
    "--url", "urls", multiple=True, envvar="SARDONYX_URL", default=["http://127.0.0.1:8484"], show_default=True,
    show_envvar=True, help="The service. Repeat it for a standby.",
)  # fmt: skip
@click.option(
    "--key-file", type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A file with an API key that may publish.  [default: the variable SARDONYX_API_KEY, or else, for a "
    f"service on this machine, {_OWN_KEY}]",
)  # fmt: skip
@RECORD
@EXTRACT
@click.option("--dtd", type=click.Path(exists=True, dir_okay=False), metavar="FILE", help="Declares the entities.")
@common.LIMITS
@click.option(
    "--lines", "has_lines", is_flag=True,
    help="Each line of standard input is a document, or a JSON object with payload, document_id and timestamp. With "
    "--record '*', such an object is a JSON document itself. Lines are sent as they come.",
)  # fmt: skip
@click.option(
    "--ids", type=click.Choice(["content", "names", "unique"]), default="content", show_default=True,
    help="The id of a document that has none. content: the id that the stream's profile finds, or else a hash of the "
    "document and its position in this version of its file. names: the name of its file, member and record. unique: a "
    "new id each time.",
)  # fmt: skip
@click.option("--batch-size", type=click.IntRange(1), default=500, show_default=True, help="Documents in a request.")
@click.option(
    "--retry-seconds", type=click.FloatRange(0), default=600, show_default=True,
    help="So long a request is sent again while the service is away or busy.",
)  # fmt: skip
def publish(
    files: tuple[str, ...],
    stream: str,
    urls: tuple[str, ...],
    key_file: Path | None,
    record: str | None,
    extract: str | None,
    dtd: str | None,
    limits: dict[str, str],
    has_lines: bool,
    ids: str,
    batch_size: int,
    retry_seconds: float,
) -> int:
    """Send documents to a running service, in their order.

    FILES are files, folders or patterns, as for `sardonyx match`; without any, standard input is read. A request that
    fails is sent again. The service drops what it already has, also if the command is run again on unchanged files.

    \b
    Examples:
      sardonyx publish --stream shop inbox/
      sardonyx publish --stream papers --record paper dump.xml.gz
      my-receiver | sardonyx publish --stream flights --lines
    """
    if has_lines and ((record not in (None, "*") and not extract) or set(files) - {"-"}):
        raise click.UsageError(
            "--lines reads standard input, and goes with neither files nor a --record other than '*'"
        )
    tally = _Tally()
    with common.failures(), closing(ServiceClient(urls, _key(key_file, urls), retry_seconds, common.warn)) as client:
        names = common.expand(files or ["-"])
        reader = FileReader.of(record, dtd, common.settings_from(limits=limits).limits, extract)
        repairer = reported(Repairer(reader.limits))  # the thread that reads has no context of Click
        try:
            with common.progress("documents") as advance:
                for batch in _batches(_lines(names, stream, reader, repairer, has_lines, ids), batch_size, tally):
                    for line, result in zip(batch, client.publish(batch), strict=True):
                        tally.note(line.place, result)
                    advance(tally.published + tally.duplicates + tally.refused)
        finally:
            click.echo(tally, err=True)
    return codes.REFUSED if tally.refused else codes.FOUND


def _key(file: Path | None, urls: tuple[str, ...]) -> str:
    if file is None and (key := os.environ.get("SARDONYX_API_KEY")):
        return key.strip()
    # The key of the local service is not for other machines.
    if file is None and not (_OWN_KEY.exists() and all(map(_LOOPBACK.match, urls))):
        raise click.UsageError("give an API key: --key-file, or the variable SARDONYX_API_KEY")
    return (file or _OWN_KEY).read_text(encoding="utf-8-sig", errors="replace").strip()


@dataclass(slots=True)
class _Tally:
    """What the service has answered so far."""

    published: int = 0
    duplicates: int = 0
    notifications: int = 0
    refused: int = 0

    def note(self, place: str, result: dict[str, Any]) -> None:
        """Count the result of a line; that of an envelope has one for each document inside."""
        for each in result.get("documents", [result]):
            if "status" in each:
                self.refuse(f"{place}: {each.get('detail')}")
            elif each["duplicate"]:
                self.duplicates += 1
            else:
                self.published += 1
                self.notifications += each["notifications"]
            for remark in (each.get("warning"), *(letter["message"] for letter in each.get("undecided", ()))):
                if remark:
                    common.warn(f"{place}: {remark}")

    def refuse(self, reason: str) -> None:
        self.refused += 1
        click.echo(f"refused: {printable(reason)}", err=True)

    def __str__(self) -> str:
        counts = ((self.published, "document"), (self.notifications, "notification"), (self.duplicates, "duplicate"))
        published, notifications, duplicates = (counted(*each) for each in counts)
        return f"{published} published, {notifications}; {duplicates}, {self.refused:,} refused"


def _lines(
    names: list[str | DeadLetter], stream: str, reader: FileReader, repairer: Repairer, has_lines: bool, ids: str
) -> Iterator[Line | DeadLetter]:
    run, numbers = secrets.token_hex(8), itertools.count(1)
    for name in names:
        if isinstance(name, DeadLetter):
            yield name
            continue
        documents: Iterator[Document | DeadLetter]
        are_rows = reader.extract is None if has_lines else holds_many(name, reader)
        if has_lines and not are_rows:
            lines = ((line, f"{name}:{number}") for number, line in enumerate(_standard_input(), 1) if line.strip())
            documents = (each for line, place in lines for each in reader.documents(line, place, stream, common.warn))
        elif has_lines:
            documents = read_lines(_standard_input(), name, stream, has_rows=reader.record is None)
        elif are_rows:
            documents = each_document(read_runs(name, stream))
        elif name == "-":
            documents = reader.documents(_standard_input(), name, stream, common.warn)
        else:
            documents = read_file(name, stream, reader)
        key_of_file = _key_of_file(name)
        for position, each in enumerate(repairer.documents(documents)):
            if isinstance(each, DeadLetter):
                yield each
                continue
            place = own = each.document_id
            if not are_rows or isinstance(place, RowName):
                own = {"content": "", "names": place, "unique": f"{run}-{next(numbers)}"}[ids]
            key = None if own or key_of_file is None else f"{key_of_file}{position}"
            try:
                yield line_of(replace(each, document_id=own), place, key)
            except DocumentError as error:
                repairer.advise(error, each.payload)
                yield replace(DeadLetter.of(error), document_id=place)


def _key_of_file(name: str) -> str | None:
    """None for a pipe, which cannot be read again."""
    try:
        status = os.fstat(sys.stdin.fileno()) if name == "-" else os.stat(name)
    except OSError:  # reading reports it
        return None
    if not stat.S_ISREG(status.st_mode):
        return None
    return file_key(f"inode {status.st_ino}" if name == "-" else os.path.realpath(name), status)


def _standard_input() -> IO[bytes]:
    """Not `sys.stdin` itself: Python cannot exit while another thread waits in it."""
    try:
        return open(sys.stdin.fileno(), "rb", closefd=False)
    except io.UnsupportedOperation:
        return sys.stdin.buffer


def _batches(lines: Iterator[Line | DeadLetter], size: int, tally: _Tally) -> Iterator[list[Line]]:
    """The lines in batches of one stream. A thread reads, so that a pause of the input holds no document back."""
    waiting: queue.Queue[Line | DeadLetter | Exception | None] = queue.Queue(1)

    def read() -> None:
        try:
            for line in lines:
                waiting.put(line)
        except Exception as error:  # noqa: BLE001  it is raised below
            waiting.put(error)
        waiting.put(None)

    threading.Thread(target=read, name="reading", daemon=True).start()
    batch: list[Line] = []
    filled, began = 0, 0.0
    while True:
        try:
            taken = waiting.get(timeout=max(began + _LINGER_SECONDS - time.monotonic(), 0.001) if batch else None)
        except queue.Empty:
            yield batch
            batch = []
            continue
        if isinstance(taken, DeadLetter):
            tally.refuse(str(taken))
            continue
        is_full = len(batch) == size or time.monotonic() > began + _LINGER_SECONDS
        if batch and (
            not isinstance(taken, Line)
            or is_full
            or taken.stream != batch[0].stream
            or filled + len(taken.text) > _BATCH_BYTES
        ):
            yield batch
            batch = []
        if isinstance(taken, Exception):
            raise taken
        if taken is None:
            return
        if not batch:
            filled, began = 0, time.monotonic()
        batch.append(taken)
        filled += len(taken.text)
