"""The page Documents with ten times the invoices, and what its index adds to publishing, on SQLite and PostgreSQL.

All figures are CPU time, with that of the database. The service's indexing job is switched off, and this process does
that work instead. So all of it is counted, also what a busy service would put off. For that, this process
repeats the profile's pass over a bulk request, whose cost is already part of publishing.
"""

from __future__ import annotations

import json
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from datetime import date, timedelta
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import sqlalchemy as sa
from tests.service.process import serving
from tests.support.databases import empty_database
from tests.support.servers import postgresql

from benchmarks.measure import Figure, median_ratio, process_tree
from benchmarks.pages import thread_seconds
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.profiles import Profile
from sardonyx.publishing.intake.columns import identified, with_stated_ids
from sardonyx.publishing.settings import PublishingSettings, StreamRules
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.api.lines import read_columns
from sardonyx.service.intake.indexing import DocumentIndex
from sardonyx.settings import Limits
from sardonyx.store import Store, tables
from sardonyx.store.records import Published

__all__ = ["run"]

_PAGE_BAR, _PUBLISHING_BAR = 2, 10
_BATCH, _SINGLES, _PER_DAY = 1000, 200, 50
_INVOICE = Profile.load("ubl").sample("paper.xml").decode()
_PAGES = {
    "the first page": ("", "Invoice R-"),
    "a deep page": ("before=500", "Invoice R-490"),
    "an old month": ("dates=stated&since=2020-01-01&until=2020-01-31", "31 January 2020"),
    "the number of an old invoice": ("q=R-17", "Invoice R-17<"),
    "a number that no invoice has": ("q=X-17", "No older document"),
}
"""The query of each page, and a text that it must show."""


def _invoice(number: int) -> str:
    issued = date(2020, 1, 1) + timedelta(days=number // _PER_DAY)
    text = _INVOICE.replace(">77<", f">R-{number}<").replace("2026-04-30", issued.isoformat())
    return text.replace("61.50", f"{number * 37 % 1100}.50")


class _Site:
    """A service with one subscription, which makes publishing as cheap as it gets."""

    def __init__(self, stack: ExitStack, server: str | None) -> None:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-")))
        url = f"sqlite:///{folder / 'store.db'}" if server is None else empty_database(server)
        constants = {"sardonyx.service.maintenance._INDEX_SECONDS": 10**6}
        self._service = stack.enter_context(
            serving(folder, fresh=True, constants=constants, store=url, streams={"bills": {"profile": "ubl"}})
        )
        self._client = stack.enter_context(closing(HTTPConnection(self._service.url.removeprefix("http://"))))
        self._store = stack.enter_context(Store(url))
        settings = PublishingSettings(streams={"bills": StreamRules(profile="ubl")})
        self._index = DocumentIndex(LiveSubscriptions(self._store, settings, folder / "index"))
        large = {"query": "//cbc:PayableAmount[. > 1000]", "stream": "bills"}
        self._request("PUT", "/v1/subscriptions/large", json.dumps(large), "application/json")

    def _request(self, method: str, path: str, body: str = "", kind: str = "application/xml") -> str:
        self._client.request(method, path, body.encode(), {**self._service.headers, "Content-Type": kind})
        response = self._client.getresponse()
        text = response.read().decode()
        assert response.status < 300, text
        return text

    def _pids(self) -> list[int]:
        pids = process_tree(self._service.process.pid)
        if self._store.engine.dialect.name == "postgresql":
            own = "SELECT pid FROM pg_stat_activity WHERE datname = current_database()"
            with self._store.reading() as connection:
                pids += connection.scalars(sa.text(f"{own} AND backend_type = 'client backend'"))
        return pids

    def _seconds(self, work: Callable[[], object], pids: list[int]) -> float:
        self._client.close()  # the service may have closed an idle connection
        before = thread_seconds(pids)
        work()
        return sum(now - before.get(task, 0) for task, now in thread_seconds(pids).items())

    def page_seconds(self, query: str, expected: str) -> float:
        def get() -> None:
            assert expected in self._request("GET", f"/documents?{query}"), query

        return self._seconds(get, self._pids())

    def publish(self, stream: str, payloads: Sequence[str], *, is_batch: bool) -> tuple[float, float]:
        """The seconds for each document of publishing, and of indexing."""
        post, own_seconds = partial(self._request, "POST", f"/v1/streams/{stream}/documents"), 0.0
        lines = "".join(f"{json.dumps({'payload': payload})}\n" for payload in payloads)

        def index() -> None:
            nonlocal own_seconds
            started = time.thread_time()
            if read is not None:
                self._index.note(*read)
            while self._index.extend():
                pass
            own_seconds = time.thread_time() - started

        pids, service_pids = self._pids(), process_tree(self._service.process.pid)
        publishing = self._seconds(
            lambda: post(lines, "application/x-ndjson") if is_batch else list(map(post, payloads)), pids
        )
        read = self._as_published(lines, len(payloads)) if is_batch and stream == "bills" else None
        indexing = self._seconds(index, [pid for pid in pids if pid not in service_pids]) + own_seconds
        return publishing / len(payloads), indexing / len(payloads)

    def _as_published(self, lines: str, count: int) -> tuple[DocumentColumns, list[Published]]:
        """What the service has given to its own index for the last request."""
        (given, _), table = read_columns(lines.encode(), "bills", count), tables.document.c
        assert given is not None
        named = identified(given, None, are_events=False)
        documents = with_stated_ids(named, given.ids.is_null(), Profile.load("ubl"), Limits())
        newest = sa.select(table.number, table.received_at).order_by(table.number.desc()).limit(count)
        with self._store.reading() as connection:
            rows = sorted(connection.execute(newest))
        return documents.with_arrival(rows[0].received_at), [Published("", "bills", 0, row.number) for row in rows]

    def fill(self, numbers: range, *, is_batch: bool = True) -> list[tuple[float, float]]:
        parts = ([_invoice(start + offset) for offset in range(numbers.step)] for start in numbers)
        return [self.publish("bills", part, is_batch=is_batch) for part in parts]


def _measure(server: str | None, size: int, rounds: int) -> Iterator[Figure]:
    title = f"documents, {'SQLite' if server is None else 'PostgreSQL'}"
    with ExitStack() as stack:
        large, small = _Site(stack, server), _Site(stack, server)
        costs = {"1,000 invoices a request": large.fill(range(0, size, _BATCH))}
        small.fill(range(0, size // 10, _BATCH))
        for name, page in _PAGES.items():
            times = [(large.page_seconds(*page), small.page_seconds(*page)) for _ in range(rounds + 1)]
            many, few = zip(*times[1:], strict=True)
            yield Figure(title, name, 1000 * statistics.median(many), "ms CPU")
            yield Figure(title, f"{name}, {size:,} / {size // 10:,}", median_ratio(many, few), "times", _PAGE_BAR)
        costs["one invoice a request"] = large.fill(range(size, size + 3 * _SINGLES, _SINGLES), is_batch=False)
        costs["1,000 tiny documents a request"] = [
            large.publish("shop", [f"<order id='{turn}-{number}'/>" for number in range(_BATCH)], is_batch=True)
            for turn in range(rounds)
        ]
    for name, pairs in costs.items():
        publishing, indexing = zip(*pairs, strict=True)
        yield Figure(title, f"{name}, publishing", 1e6 * statistics.median(publishing), "µs CPU a document")
        yield Figure(
            title, f"{name}, added by the index", 100 * median_ratio(indexing, publishing), "%", _PUBLISHING_BAR
        )


def run(full: bool) -> Iterator[Figure]:
    """Two services on each database, whose pages are requested in turns. The first round only warms up."""
    size, rounds = (300_000, 21) if full else (20_000, 5)
    yield from _measure(None, size, rounds)
    with ExitStack() as stack:
        server = stack.enter_context(postgresql.installed()) or stack.enter_context(postgresql.running())
        yield from _measure(server, size, rounds)
