"""From a sample to its fields, on the driver."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.drafts import Naming
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import Batch, batches
from sardonyx.inputs.files import Run
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import BrokerSettings
from sardonyx.spark.drafts.samples import SampleSize
from sardonyx.system import durable
from sardonyx.tables.drafting import Drafter
from sardonyx.tables.passes import Passes
from sardonyx.tables.sources import Source

__all__ = ["DraftOptions", "Drafted", "SampledSource", "draft"]

_FIRST_DOCUMENTS = 8
"""A draft with names by path does not depend on the documents with which it begins. Python looks at so many, and the
core finds the others that add something."""
_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class DraftOptions:
    """The arguments of a call that drafts."""

    naming: Naming
    size: SampleSize
    schemas: Sequence[str]
    save_fields: str | os.PathLike[str] | None


@dataclass(frozen=True, slots=True)
class Drafted:
    """How to read the input of a sample."""

    fields: Fields
    reader: FileReader
    """With the `record` of a dump, if the files are dumps."""
    explode: str | None
    """The full name of the array that the user has named."""


class SampledSource(Source):
    """A sample in place of the input of a conversion. Not thread-safe."""

    def __init__(
        self, fetch: Callable[[FileReader], Iterator[Document | DeadLetter]], heads: list[str] | list[bytes]
    ) -> None:
        """`fetch` is called once, with the reader that the `heads` of the files have led to."""
        super().__init__((), _LOG.warning)
        self._fetch = fetch
        self._heads = heads
        self._documents: list[Document | DeadLetter] = []

    def heads(self) -> list[str] | list[bytes]:
        """The argument for `find_dump`."""
        return self._heads

    def sample(self, reader: FileReader) -> Iterator[Run]:
        """Fetch the sample."""
        self._documents = list(self._fetch(reader))
        return iter(self._documents)

    def batches(self, reader: FileReader, threads: int, *, warns: bool = True) -> Generator[Batch]:  # noqa: ARG002
        """The sample again."""
        yield from batches(self._documents)


def draft(source: SampledSource, reader: FileReader, options: DraftOptions) -> Drafted:
    """The fields that `read_tables` would draft from the whole sample. Raises `SettingsError`, `MissingExtraError`."""
    first = _FIRST_DOCUMENTS if options.naming.style == "path" else options.size.documents
    drafter = Drafter(source, reader, options.schemas, first, options.naming)
    first_notes = list(drafter.columns.outline.notes)
    settings = BrokerSettings(limits=reader.limits)
    passes = Passes(source, drafter.converter(datetime.now(UTC)), settings, drafter)
    passes.complete_draft()
    for note in first_notes:
        _LOG.warning("%s", note)
    for level, message in drafter.messages(passes.converter.layout):
        _LOG.log(level, "%s", message)
    if options.save_fields is not None:
        _save(Path(options.save_fields).expanduser(), drafter.columns.yaml().encode())
    return Drafted(drafter.columns.fields(), passes.converter.reader, drafter.columns.explode)


def _save(file: Path, content: bytes) -> None:
    """Write a new file. The user may have edited an existing one."""
    if file.is_file() and file.read_bytes() == content:
        return
    if file.exists():
        raise SettingsError(f"save_fields: {file} exists, with other fields; give it as fields, or delete it first")
    durable.write_bytes(file, content)
