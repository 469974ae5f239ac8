"""`StandingTotals`: finds the keys for which the condition of a total holds at one moment.

A total notifies when its condition turns true, so a key that is above the limit when the join begins may never notify.
The core cannot be asked for such keys. But if all documents of the window enter an empty state at the same time, the
condition turns true for exactly these keys, and each result has the value of the whole window.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import outline_of
from sardonyx.joins.output import Joined, JoinOutput
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.rebuilt import FOREVER_US, Key, add_publishers, copy_joins, filtered
from sardonyx.joins.reception import Reception
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.store.joins.join_rebuilds import Extent

__all__ = ["StandingTotals", "Total", "compares_whole_window", "total_of"]

type _Stored = Sequence[tuple[int, Document]]
_STEP_RESULTS = 200
_DELAY = timedelta(minutes=1)
"""The core separates documents whose timestamp is their arrival by a microsecond each, so they must arrive later."""


class Total(NamedTuple):
    """The documents that count for a total. Totals with equal values share an engine."""

    window_us: int
    extent: Extent


def total_of(index: _core.Index, name: str, extent: Extent) -> Total | None:
    """None unless the join is a total."""
    outline = outline_of(index, name)
    if outline is None or outline.having is None:
        return None
    return Total(FOREVER_US if outline.window_us is None else outline.window_us, extent)


def compares_whole_window(index: _core.Index, name: str) -> bool:
    """Whether a total has a comparison that is false until a key is one window old, and so false in an empty state."""
    outline = outline_of(index, name)
    assert outline is not None
    operators = {"min": (">", ">="), "avg": ()}
    return any(
        operator in operators.get(outline.aggregates[place][0], ("<", "<="))
        for place, operator, _ in outline.comparisons
    )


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
            places: dict[str, int] = {}
            next_places = count()
            for page in self._documents(index, names, total.extent):
                if counted := self._counted(total, page):
                    places |= {document.document_id: next(next_places) for document in counted}
                    engine.report_progress([InputProgress(None, None)])
                    engine.join(reception.receive(counted, datetime.now(UTC)))
                yield
            for output in self._fire(engine, self._last_us):
                columns = output.notifications.select(["subscription_id", "key"]).to_pydict().values()
                keys = [(name, tuple(key or ())) for name, key in zip(*columns, strict=True)]
                found.update(keys)
                ids = output.notifications["notification_id"].to_pylist()
                is_news = [key not in known and name not in written for key, name in zip(keys, ids, strict=True)]
                if any(is_news):
                    write(self._news(output, is_news, places))
                yield
        return found

    def report_results(
        self, engine: JoinEngine, ids: Collection[str], write: Callable[[Joined], None]
    ) -> Iterator[None]:
        """Fire the past deadlines of an engine, and `write` the results that have some ids."""
        for output in self._fire(engine, self._now_us):
            is_news = [name in ids for name in output.notifications["notification_id"].to_pylist()]
            if any(is_news):
                write(self._chosen(output, is_news))
            yield

    def _fire(self, engine: JoinEngine, until_us: int) -> Iterator[JoinOutput]:
        """Fire the deadlines up to a time in steps."""
        engine.report_progress([])
        engine.pause(self._now_us, Pause((), (), (), (), documents_follow=True))
        while True:
            yield (output := engine.advance(until_us + 1, self._now_us, limit=_STEP_RESULTS))
            if output.row_count < _STEP_RESULTS:
                return

    def _documents(self, index: _core.Index, names: Sequence[str], extent: Extent) -> Iterator[Sequence[Document]]:
        """Pages of the documents that some totals get, with the results of the joins that publish their streams."""
        publishers = self._broker.joins.new_engine()
        copy_joins(index, names, publishers.index, keep_state=False)
        add_publishers(index, publishers.index, names)
        publishers.index.unregister(list(names))
        reception = Reception(self._broker.settings.joins, is_replay=True)
        for page in self._read():
            documents = [document for number, document in page if extent.has(number, document)]
            yield documents
            if documents and len(publishers.index):
                publishers.report_progress([InputProgress(None, None)])
                arrived = reception.receive(documents, datetime.now(UTC))
                yield publishers.join(arrived).objects(arrived).derived
        yield from (output.objects(self._now_us).derived for output in self._fire(publishers, self._now_us))

    def _counted(self, total: Total, page: Sequence[Document]) -> list[Document]:
        """The documents of a page that are in the window, all with the same time."""
        settings = self._broker.settings
        stated_us = stated_times(settings, page)
        moment = from_microseconds(self._last_us)
        counted = []
        for position, document in enumerate(page):
            time_us = stated_us.get(position)
            if document.arrival is not None and is_undated(document, settings.joins):
                time_us = to_microseconds(document.arrival)
            if time_us is not None and 0 <= self._now_us - time_us <= total.window_us:
                counted.append(replace(document, timestamp=moment, arrival=moment + _DELAY))
        return counted

    def _chosen(self, output: JoinOutput, is_news: Sequence[bool]) -> Joined:
        """Some results, without the errors, which the replay's engine reports."""
        no_errors = pa.array([False] * output.errors.num_rows, pa.bool_())
        return filtered(output, pa.array(is_news, pa.bool_()), no_errors).objects(self._now_us)

    def _news(self, output: JoinOutput, is_news: Sequence[bool], places: Mapping[str, int]) -> Joined:
        """Some results, each about the newest document of its key."""
        joined = self._chosen(output, is_news)
        newest = ((total, max(total.documents, key=places.__getitem__)) for total in joined.notifications)
        notifications = tuple(replace(total, document_id=name, documents=(name,)) for total, name in newest)
        return replace(joined, notifications=notifications)
