"""The time of documents that come from files. A file has no time of arrival, so the user says which time counts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from sardonyx.errors import SettingsError
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document
from sardonyx.setting_values import BrokerValues
from sardonyx.system.contents import modification_time
lazy from sardonyx.joins.extraction import Extractor

__all__ = ["FILE_ORDER", "FILE_TIMES", "MODIFICATION_TIME", "FileTimes"]

MODIFICATION_TIME: Final = "modificationTime"
FILE_ORDER: Final = "fileOrder"
FILE_TIMES: Final = (MODIFICATION_TIME, FILE_ORDER)
"""The values of the option `timestamp` that are no XPath."""


class FileTimes:
    """Applies the user's choice to the files for which no XPath finds a time. Thread-safe."""

    def __init__(self, engine: JoinEngine, settings: BrokerValues, choice: str | None, option: str) -> None:
        """`choice` is one of `FILE_TIMES` or None. `option` is the runner's spelling, with `{}` for the value."""
        self._engine = engine
        self._settings = settings
        self._choice = choice
        self._option = option

    def dated(self, documents: list[Document]) -> list[Document]:
        """The documents as joins take them; raises as `refuse` does."""
        if self._choice == FILE_ORDER or not any(each.modified for each in documents):
            return documents
        if self._choice is None:
            self.refuse([each for each in documents if each.modified])
            return documents
        joins = self._settings.joins
        return [replace(each, timestamp=each.modified) if is_undated(each, joins) else each for each in documents]

    def with_modification_time(self, document: Document | bytes | str, source: object) -> Document | bytes | str:
        """A document that was converted from a `source`, with the time of its file if it has no other time."""
        if isinstance(document, Document) and is_undated(document, self._settings.joins):
            return replace(document, timestamp=document.modified or modification_time(source))
        return document

    def refuse(self, files: Sequence[Document]) -> None:
        """Raise `SettingsError` if a file has no time and matches a block of a join. Other files need no time."""
        undated = [each for each in files if is_undated(each, self._settings.joins)]
        streams = {each.stream for each in undated}
        if not streams or not any(any(map(each.reads, streams)) for each in self._engine.stream_sets()):
            return
        extractor = Extractor(self._engine.settings | {"cost_limit": self._settings.limits.cost_limit})
        if joined := extractor.with_witnesses(self._engine.index, list(map(_as_bytes, undated))):
            xpath, modified, order = map(self._option.format, ("/*/@at", *FILE_TIMES))
            raise SettingsError(
                f"a join reads {undated[min(joined)].document_id!r}, which comes from a file and so has no time of "
                f"arrival. Name the XPath of its time, as in {xpath}. Or write {modified} for the time of the "
                f"file, or {order} to let the documents arrive now, one after another"
            )


def _as_bytes(document: Document) -> Document:
    """The byte order mark overrides the encoding that a text declares."""
    if isinstance(document.payload, str):
        return replace(document, payload=document.payload.removeprefix("\ufeff").encode("utf-16", "replace"))
    return document
