"""`StandingTotals`: finds the keys for which the condition of a total holds at one moment.

A total notifies when its condition turns true, so a key that is above the limit when the join begins may never notify.
The core cannot be asked for such keys. But if all documents of the window enter an empty state at the same time, the
condition turns true for exactly these keys, and each result has the value of the whole window.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.joins.engine import Pause
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import outline_of
from sardonyx.joins.output import Joined, JoinOutput
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.rebuilt import FOREVER_US, Key, copy_joins, filtered
from sardonyx.joins.reception import Reception
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.store.joins.join_rebuilds import Extent

__all__ = ["StandingTotals", "Total", "total_of"]

type _Stored = Sequence[tuple[int, Document]]
_STEP_RESULTS = 200
_DELAY = timedelta(minutes=1)
"""The core separates documents whose timestamp is their arrival by a microsecond each, so they must arrive later."""


class Total(NamedTuple):
    """The documents that count for a total. Totals with equal values share an engine."""

    window_us: int
    extent: Extent


def total_of(index: _core.Index, name: str, extent: Extent) -> Total | None:
    """None unless the join is a total of stored documents."""
    outline = outline_of(index, name)
    if outline is None or outline.having is None or outline.reads_derived:
        return None
    return Total(FOREVER_US if outline.window_us is None else outline.window_us, extent)


class StandingTotals:
    """Evaluates totals on the past documents of a replay. Its generators yield where other work may run."""

    def __init__(self, broker: Broker, read: Callable[[], Iterable[_Stored]], last_us: int, now_us: int) -> None:
        """`read` gives the documents in pages, and `last_us` is their largest timestamp. Windows end at `now_us`.

        All results have the time `last_us`, so a replay that starts again gives them the same ids.
        """
        self._broker = broker
        self._read = read
        self._last_us = last_us
        self._now_us = now_us

    def keys(self, index: _core.Index, totals: Mapping[str, Total]) -> Generator[None, None, set[tuple[str, Key]]]:
        """Each of some joins of an index with each key for which its condition holds."""
        return self.report(index, totals, (), (), lambda _joined: None)

    def report(
        self,
        index: _core.Index,
        totals: Mapping[str, Total],
        known: Collection[tuple[str, Key]],
        written: Collection[str],
        write: Callable[[Joined], None],
    ) -> Generator[None, None, set[tuple[str, Key]]]:
        """As `keys`, and `write` each result unless its join and key are `known`, or its id is `written`."""
        by_total: dict[Total, list[str]] = {}
        for name, total in totals.items():
            by_total.setdefault(total, []).append(name)
        found = set[tuple[str, Key]]()
        for total, names in by_total.items():
            engine = self._broker.joins.new_engine()
            copy_joins(index, names, engine.index, keep_state=False)
            reception = Reception(self._broker.settings.joins, is_replay=True)
            numbers: dict[str, int] = {}
            for page in self._read():
                if counted := self._counted(total, page):
                    numbers |= {document.document_id: number for number, document in counted}
                    engine.report_progress([InputProgress(None, None)])
                    engine.join(reception.receive([document for _, document in counted], datetime.now(UTC)))
                yield
            engine.report_progress([])
            engine.pause(self._now_us, Pause((), (), (), (), documents_follow=True))
            count = _STEP_RESULTS
            while count >= _STEP_RESULTS:
                output = engine.advance(self._last_us + 1, self._now_us, limit=_STEP_RESULTS)
                count = output.row_count
                columns = output.notifications.select(["subscription_id", "key"]).to_pydict().values()
                keys = [(name, tuple(key or ())) for name, key in zip(*columns, strict=True)]
                found.update(keys)
                ids = output.notifications["notification_id"].to_pylist()
                is_news = [key not in known and name not in written for key, name in zip(keys, ids, strict=True)]
                if any(is_news):
                    write(self._news(output, is_news, numbers))
                yield
        return found

    def _counted(self, total: Total, page: _Stored) -> _Stored:
        """The documents of a page that are in the window, all with the same time."""
        settings = self._broker.settings
        stated_us = stated_times(settings, [document for _, document in page])
        moment = from_microseconds(self._last_us)
        counted = []
        for position, (number, document) in enumerate(page):
            time_us = stated_us.get(position)
            if document.arrival is not None and is_undated(document, settings.joins):
                time_us = to_microseconds(document.arrival)
            is_in_window = time_us is not None and 0 <= self._now_us - time_us <= total.window_us
            if is_in_window and total.extent.has(number, document):
                counted.append((number, replace(document, timestamp=moment, arrival=moment + _DELAY)))
        return counted

    def _news(self, output: JoinOutput, is_news: Sequence[bool], numbers: Mapping[str, int]) -> Joined:
        """Some results, each about the newest document of its key. The replay's own engine reports the errors."""
        no_errors = pa.array([False] * output.errors.num_rows, pa.bool_())
        joined = filtered(output, pa.array(is_news, pa.bool_()), no_errors).objects(self._now_us)
        newest = ((total, max(total.documents, key=numbers.__getitem__)) for total in joined.notifications)
        notifications = tuple(replace(total, document_id=name, documents=(name,)) for total, name in newest)
        return replace(joined, notifications=notifications)
