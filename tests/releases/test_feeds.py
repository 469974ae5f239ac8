"""After an upgrade from f61aa92, feeds republish nothing, and their passwords are gone from the names of sources."""

import asyncio
import lzma
import sqlite3
from contextlib import aclosing, closing
from pathlib import Path

import pytest

from sardonyx.service import Service, ServiceSettings
from sardonyx.service.contracts import SourceSettings
from tests.releases.writers.feeds import STREAMS, pages
from tests.support.feeds import Poller, serving, stored

FIXTURE = Path(__file__).with_name("fixtures") / "f61aa92" / "feeds" / "sardonyx.db.xz"


@pytest.fixture
def old(tmp_path):
    (tmp_path / "sardonyx.db").write_bytes(lzma.decompress(FIXTURE.read_bytes()))
    with closing(sqlite3.connect(tmp_path / "sardonyx.db", isolation_level=None)) as connection:
        yield connection


@pytest.mark.parametrize(
    ("entries", "views", "is_expired"),
    [(2, 1, False), (2, 1, True), (2, 9, False), (3, 9, False)],
    ids=["unchanged", "documents expired", "counters changed", "one more entry"],
)
def test_only_what_is_new_is_published(old, tmp_path, entries, views, is_expired):
    urls = dict(old.execute("SELECT stream, source_id FROM source"))
    if is_expired:
        old.executescript("DELETE FROM notification; DELETE FROM document")

    async def poll(entries, views):
        settings = ServiceSettings(data=tmp_path, streams={name: {"profile": STREAMS[name]} for name in STREAMS})
        service = Service(settings)
        before = len(stored(service))
        async with serving() as site, aclosing(service.stages.supervisor.shared):
            for path, (body, charset) in pages(entries, views).items():
                site.put(f"/{path}", body, Content_Type=f"text/xml; charset={charset or ''}")
            for stream, url in urls.items():
                # As a proxy the site answers for the port that the release saw.
                source = SourceSettings(feed=url, proxy=site.url)
                await Poller(service, stream, source).look()
        new, errors = stored(service)[before:], [each.error for each in service.sources()]
        await service.close()
        assert errors == [None] * len(STREAMS)
        return sorted(each.stream for each in new)

    assert asyncio.run(poll(entries, views)) == sorted(STREAMS) * (entries - 2)
    assert asyncio.run(poll(entries + 1, views + 1)) == sorted(STREAMS)


@pytest.mark.parametrize("query", ["", "?token=s3cret"])
def test_sources_are_renamed_and_issued_ids_stay(old, tmp_path, query):
    def columns_of(table):
        return ", ".join(f'"{name}"' for (name,) in old.execute("SELECT name FROM pragma_table_info(?)", [table]))

    released = {table: columns_of(table) for table in ("document", "notification")}

    def rows(*tables):
        return [old.execute(f"SELECT {released.get(table, '*')} FROM {table}").fetchall() for table in tables]

    old.execute("UPDATE source_item SET item = item || ? WHERE item = source_id", [query])
    for table in ("source", "source_item"):
        old.execute(f"UPDATE {table} SET source_id = source_id || ?", [query])
    names = {(SourceSettings(feed=url).name,) for (url,) in old.execute("SELECT source_id FROM source")}
    before = rows("document", "notification")
    asyncio.run(Service(ServiceSettings(data=tmp_path)).close())
    assert "s3cret" not in str(rows("source", "source_item"))
    assert set(old.execute("SELECT source_id FROM source JOIN source_item USING (source_id, stream)")) == names
    assert rows("document", "notification") == before != [[], []]
