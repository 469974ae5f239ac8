"""The passes of a conversion over its files. The first one may extend the draft, and is then repeated."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from sardonyx.broker import Broker, QuietBroker
from sardonyx.document_batches import processors
from sardonyx.errors import SettingsError
from sardonyx.fields.tally import DRAFT_AGAIN
from sardonyx.settings import BrokerSettings
from sardonyx.tables.converter import Converted, Converter, bounded_batches
from sardonyx.tables.layouts import LinkedTables, NamedRows, OneTable
from sardonyx.tables.sources import Source
from sardonyx.tables.summary import Summary, TablesReport

if TYPE_CHECKING:
    from sardonyx.tables.drafting import Drafter

__all__ = ["OnProgress", "Passes"]

type OnProgress = Callable[[int], None] | None
_logger = logging.getLogger("sardonyx")


class _DraftExtendedError(Exception):
    """Ends a pass whose rows must be discarded, because they have the columns of an earlier draft."""


class Passes:
    """Reads the rows of a conversion, as often as its source allows. Not thread-safe.

    While `may_extend` holds, a pass lets the draft learn from each batch, and `converter` follows the draft. From the
    first change on, that pass makes no more rows, so the rest of it is cheap. After it, the draft is final.
    """

    def __init__(self, source: Source, converter: Converter, settings: BrokerSettings, drafter: Drafter | None) -> None:
        """Raises `SettingsError` if no document has the element that the drafter is to explode."""
        self.source, self.converter, self._settings, self.drafter = source, converter, settings, drafter
        self.linked = isinstance(converter.layout, LinkedTables)
        self.may_extend = drafter is not None and not (source.is_pipe or drafter.covers_input)
        self.report: TablesReport | None = None
        """The counts of the last complete pass."""
        if drafter is not None and drafter.columns.explode is not None and not drafter.columns.can_explode:
            self.complete_draft()
            try:
                layout = OneTable(self.converter.fields, drafter.columns.explode)
            except SettingsError as error:
                searched = "the sample of this pipe (--samples)" if source.is_pipe else "the input"
                raise SettingsError(f"{error}. The name of an element works too, but {searched} lacks it") from None
            self.converter = replace(self.converter, layout=layout)

    def complete_draft(self) -> None:
        """Let the draft learn from all documents, without making rows."""
        if self.may_extend:
            with suppress(_DraftExtendedError):
                deque(self._converted(self._broker(), None, warns=False), maxlen=0)

    def with_rows[Result](
        self, consume: Callable[[Iterator[NamedRows]], Result], on_progress: OnProgress = None
    ) -> Result:
        """Give all rows to a function that can discard them. It is called again if the pass has extended the draft."""
        with suppress(_DraftExtendedError), closing(self._rows(on_progress, warns=True)) as rows:
            return consume(rows)
        with closing(self._rows(on_progress, warns=False)) as rows:
            return consume(rows)

    def final_rows(self) -> Iterator[NamedRows]:
        """All rows, with the draft as it is. No later pass extends it."""
        self.may_extend = False
        return self._rows(None, warns=True)

    def _broker(self) -> Broker:
        broker = QuietBroker(self._settings)
        broker._repairer.logs = False
        return broker

    def _rows(self, on_progress: OnProgress, *, warns: bool) -> Generator[NamedRows]:
        """One pass, with its messages at the end. Unless it `warns`, it is silent about the parts that it skips."""
        converter, broker, drafter = self.converter, self._broker(), self.drafter
        checks_ids = self.linked and self.source.has_own_ids(converter.reader)
        summary = Summary(converter, broker._repairer.tally, is_drafted=drafter is not None, checks_ids=checks_ids)
        with closing(self._converted(broker, on_progress, warns=warns)) as results:
            for converted in results:
                summary.add_documents(converted.report)
                for name, rows in converted.tables:
                    summary.add_rows(name, rows)
                    yield name, rows
        self.report = summary.report()
        remedy = DRAFT_AGAIN if drafter is None else drafter.remedy(summary.documents)
        for message in summary.warnings(remedy):
            self.source.warn(message)
        for level, message in (*summary.log_messages(remedy), *(drafter.messages(converter.layout) if drafter else ())):
            _logger.log(level, "%s", message)

    def _converted(self, broker: Broker, on_progress: OnProgress, *, warns: bool) -> Generator[Converted]:
        """The results for the batches until the draft changes. If it does, the pass ends in `_DraftExtendedError`."""
        drafter, converter = self.drafter if self.may_extend else None, self._surveying()
        threads, documents, is_extended = self._settings.threads or processors(), 0, False
        reader = replace(converter.reader, splits_late=self.source.can_split_late(converter.reader))
        with closing(self.source.batches(reader, threads, warns=warns)) as batches:
            for batch in batches:
                waiting = deque([batch])
                while waiting:
                    part, *rest = bounded_batches([waiting.popleft()], converter.fields)
                    waiting.extendleft(reversed(rest))
                    (converted,) = converter.convert([part], broker)
                    failed_rows = converted.report.errors["document"].to_pylist() if reader.splits_late else ()
                    if split := self.source.split_late(part, failed_rows, converter.reader, warns=warns):
                        waiting.extendleft(reversed(split))
                        continue
                    if drafter is not None and drafter.learn(part, converted.features):
                        self.converter = drafter.converter(converter.arrival, names_flags=converter.names_flags)
                        converter, is_extended = self._surveying(), True
                        waiting.appendleft(part)  # the new types may refuse some of its values
                        continue
                    if not is_extended:
                        yield converted
                    documents += len(part)
                    if on_progress is not None:
                        on_progress(documents)
        if drafter is not None:
            self.may_extend, drafter.covers_input = False, True
        if is_extended:
            raise _DraftExtendedError

    def _surveying(self) -> Converter:
        if self.drafter is None or not self.may_extend:
            return self.converter
        return replace(self.converter, fields=self.drafter.surveying_fields(self.converter.fields))
