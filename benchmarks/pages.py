"""CPU time of the lists of matches with ten times the notifications, on SQLite and PostgreSQL."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack, suppress
from pathlib import Path

import sqlalchemy as sa
from tests.support.databases import empty_database
from tests.support.servers import postgresql

from benchmarks.endpoints import Installation
from benchmarks.measure import Figure, median_ratio, process_tree
from benchmarks.service import serving
from sardonyx.store import Store, tables

__all__ = ["run", "thread_seconds"]

_BAR = 2
_SIZES = (300_000, 30_000)
_FEW = 30
_BUSY = [f"{prefix}busy-{number}" for prefix in ("", "@big:") for number in range(10)]
_RARE, _FORMER = ("rare", "@small:rare"), ("former", "@old:former")
_ENTRY = (
    "<rss version='2.0'><channel><title>News</title><item><title>Article {0}</title>"
    "<link>https://example.org/{0}</link><pubDate>Mon, 04 May 2026 08:00:00 GMT</pubDate>"
    f"<description>{40 * 'Some words come first. '}The film opens.</description></item></channel></rss>"
)
_PAGES = {
    "all matches": ("", "/matches"),
    "a deep page": ("", "/matches?before={deep}"),
    "a busy alert, a deep page": ("", "/matches?subscription=busy-0&before={deep}"),
    "an alert with few matches": ("", "/matches?subscription=rare"),
    "an alert that was busy long ago": ("", "/matches?subscription=former"),
    "a busy tenant, a deep page": ("big", "/matches?before={deep}"),
    "a tenant with few matches": ("small", "/matches"),
    "a tenant that was busy long ago": ("old", "/matches"),
    "the API, an alert with few matches": ("", "/v1/matches?subscription_id=rare"),
    "the list of alerts": ("", "/"),
    "health": ("", "/health"),
    "the page of a busy alert": ("", "/subscriptions/busy-0"),
    "the page of an alert that was busy long ago": ("", "/subscriptions/former"),
    "the page of a document": ("", "/documents/5"),
}


def _fill(url: str, size: int) -> None:
    """Publishing so many would take minutes. The oldest third of the notifications are those of `_FORMER`."""
    count = size // len(_BUSY)
    documents = [
        {"number": n, "document_id": f"d{n}", "stream": "news", "payload": _ENTRY.format(n).encode()}
        for n in range(1, count + 1)
    ]
    number, names = tables.document.c.number, [*_BUSY, *_RARE]
    name = sa.union_all(*(sa.select(sa.literal(each, sa.Text).label("id")) for each in names)).subquery().c.id
    former = sa.case((name.startswith("@"), _FORMER[1]), else_=_FORMER[0])
    owner = sa.case((name.in_(_BUSY) & (number < count // 3), former), else_=name)
    matches = name.in_(_BUSY) | (number % (count // _FEW) == 0)
    rows = sa.select(number, tables.document.c.document_id, owner).join_from(tables.document, name.table, matches)
    columns = ["document", "document_id", "subscription_id"]
    with Store(url) as store, store.writing() as connection:
        connection.execute(sa.insert(tables.document), documents)
        # One statement: PostgreSQL takes minutes for so many single rows.
        connection.execute(sa.insert(tables.notification).from_select(columns, rows.order_by(number, name)))
        last = sa.select(sa.func.max(tables.notification.c.number)).scalar_subquery()
        connection.execute(sa.update(tables.store).values(counted_up_to=last))
        if connection.dialect.name == "postgresql":
            connection.exec_driver_sql("ANALYZE")


def thread_seconds(pids: list[int]) -> dict[Path, float]:
    """The CPU time of each thread of some processes; clock ticks would be too coarse."""
    found = {}
    for task in (task for pid in pids for task in Path(f"/proc/{pid}/task").glob("*")):
        with suppress(OSError):  # it has ended
            found[task] = int((task / "schedstat").read_text(encoding="ascii").split()[0]) / 1e9
    return found


class _Site:
    """A service with its database and its tenants' keys."""

    def __init__(self, installation: Installation, url: str, size: int) -> None:
        self.installation, self.url, self.size = installation, url, size
        self.headers: dict[str, dict[str, str]] = {"": {}}
        self.engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), isolation_level="AUTOCOMMIT")

    async def furnish(self) -> None:
        for tenant in ("big", "small", "old"):
            quotas = {"requests_per_second": 10_000, "cpu_seconds_per_minute": 10_000}
            await self.installation.request(
                "PUT", f"/v1/tenants/{tenant}", json={"streams": ["news"], "quotas": quotas}
            )
            fields = {"name": tenant, "scopes": ["read"], "tenant": tenant}
            async with self.installation.load.client.post("/v1/keys", json=fields) as response:
                self.headers[tenant] = {"Authorization": f"Bearer {(await response.json())['key']}"}
        for name in (*_BUSY, *_RARE, *_FORMER):
            search = {"query": "//item[sx:search(description, 'film')]", "stream": "news"}
            await self.installation.request("PUT", f"/v1/subscriptions/{name}", json=search)
        await asyncio.to_thread(_fill, self.url, self.size)

    def _pids(self) -> list[int]:
        pids = process_tree(self.installation.service.process.pid)
        if self.engine.dialect.name == "postgresql":
            own = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
            with self.engine.connect() as connection:
                pids += connection.scalars(sa.text(f"{own} AND backend_type = 'client backend'"))
        return pids

    async def cpu_ms(self, tenant: str, path: str) -> float:
        """CPU time of one request, in the service and in its database."""
        before = thread_seconds(self._pids())
        await self.installation.request("GET", path.format(deep=self.size // 2), headers=self.headers[tenant])
        return 1000 * sum(now - before.get(task, 0) for task, now in thread_seconds(self._pids()).items())


async def _measure(folder: Path, server: str | None, rounds: int) -> list[Figure]:
    title, sites, figures = f"pages, {'SQLite' if server is None else 'PostgreSQL'}", [], []
    async with AsyncExitStack() as stack:
        for size in _SIZES:
            home = Path(tempfile.mkdtemp(dir=folder))
            url = f"sqlite:///{home / 'store.db'}" if server is None else empty_database(server)
            running = await stack.enter_async_context(serving(home, store=url, streams={"news": {"profile": "rss"}}))
            sites.append(site := _Site(Installation(*running), url, size))
            stack.callback(site.engine.dispose)
            await site.furnish()
        for site in sites:
            await site.installation.cpu_when_idle()
        for name, page in _PAGES.items():
            times = [[await each.cpu_ms(*page) for each in sites] for _ in range(rounds + 1)]
            large, small = zip(*times[1:], strict=True)
            figures.append(Figure(title, name, statistics.median(large), "ms CPU"))
            figures.append(Figure(title, f"{name}, 300,000 / 30,000", median_ratio(large, small), "times", _BAR))
    return figures


def run(full: bool) -> Iterator[Figure]:
    """Two services, interleaved, with 300,000 and 30,000 notifications. The first round only warms up."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-")))
        yield from asyncio.run(_measure(folder, None, 31 if full else 7))
        server = stack.enter_context(postgresql.installed()) or stack.enter_context(postgresql.running())
        yield from asyncio.run(_measure(folder, server, 31 if full else 7))
