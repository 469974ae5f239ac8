"""With `notify_backlog: false`, what a source has at first is stored without notifying, and nothing else is."""

import asyncio
import os
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.store import Delivery
from sardonyx.store.service.outbox import Outbox
from tests.service.backlogs import LONG_AGO, OLD, following, received, told
from tests.service.clock import SimulatedClock
from tests.service.conftest import client_of, make
from tests.support.feeds import Poller, item, reported, rss, serving, stored
from tests.support.formats import NEAR, SENDER, alert


def put(folder, **files):
    folder.mkdir(exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text)
        os.utime(folder / name, (1e9, 1e9))


def fail_second_commit(service, monkeypatch):
    publishing, calls = service.stages.publishing, []
    accept = publishing.accept

    async def failing(documents, read):
        calls.append(documents)
        if len(calls) == 2:
            raise OSError("the disk is full")
        return await accept(documents, read)

    monkeypatch.setattr(publishing, "accept", failing)


@pytest.mark.parametrize("engine", ["sqlite", "postgresql"])
def test_an_interrupted_first_poll_of_many_batches(tmp_path, engine, request, monkeypatch, caplog):
    store = request.getfixturevalue("store_database") if engine == "postgresql" else None
    old = [item(f"old{n}", more=OLD if n % 2 else "") for n in range(250)]

    async def run():
        async with serving() as site:
            async with following(tmp_path, store=store, feed=f"{site.url}/feed") as (service, reader):
                Outbox(service.store)  # its cursor begins here
                await reader.look()  # a feed that is not there yet has shown no backlog
                site.put("/feed", rss(*old))
                fail_second_commit(service, monkeypatch)
                await reader.look()
                assert len(stored(service)) == 100
            date = format_datetime(datetime.now(UTC) + timedelta(seconds=2))
            old[:0] = item("undated"), item("meanwhile", more=f"<pubDate>{date}</pubDate>")
            site.put("/feed", rss(*old))
            async with following(tmp_path, store=store, feed=f"{site.url}/feed") as (service, reader):
                await reader.look()
                assert (len(stored(service)), await told(service)) == (252, ["meanwhile", "undated"])
                site.put("/feed", rss(item("second", more=OLD), *old))
                await reader.look()
            site.put("/feed", rss(item("third"), *old))
            async with following(tmp_path, store=store, feed=f"{site.url}/feed") as (service, reader):
                await reader.look()
                assert await told(service) == ["meanwhile", "undated", "second", "third"]
                assert [each.withheld_count for each in service.sources()] == [250]
                said = service.explain("all", stored(service)[0].number)
                assert (said.matched, said.parts[-1].text) == (False, "notify_backlog")
                outbox = Outbox(service.store)
                exported = [each.document.document_id.partition("#")[0] for each in outbox.next(500) if each.is_own]
                assert exported == ["meanwhile", "undated", "second", "third"]

    caplog.set_level("INFO", "sardonyx")
    asyncio.run(run())
    assert "was interrupted" in caplog.text
    assert [each.levelname for each in caplog.records if "false); documents: 250" in each.getMessage()] == ["INFO"]


@pytest.mark.parametrize("first", [[], ["1"]])
def test_a_source_that_gets_the_setting_later_loses_nothing(tmp_path, first):
    async def run():
        async with serving() as site:
            for names, notifies in ((first, True), (["2", *first], False)):
                site.put("/feed", rss(*map(item, names)))
                async with following(tmp_path, feed=f"{site.url}/feed", notify_backlog=notifies) as (service, reader):
                    await reader.look()
                    assert await told(service) == names[::-1]

    asyncio.run(run())


def test_alerts_in_force_notify_with_what_follows_them(tmp_path):
    now = datetime.now(UTC).replace(microsecond=0)

    def expiring(name, *ends, sent=LONG_AGO, **fields):
        infos = "".join(f"<info><expires>{each}</expires></info>" for each in ends)
        return alert(name, sent=sent, **fields).replace("</alert>", f"{infos}</alert>")

    def cancelling(name):
        return expiring(f"end-{name}", kind="Cancel", references=f"{SENDER},{name},{LONG_AGO}")

    tomorrow = (now + timedelta(days=1)).isoformat()
    put(
        tmp_path / "in",
        a=expiring("expired", LONG_AGO),
        b=expiring("valid", tomorrow),
        c=expiring("partly", LONG_AGO, tomorrow),
        d=alert("old", NEAR, sent=LONG_AGO),
        e=alert("recent", NEAR, sent=now.isoformat()),
        f=cancelling("expired"),
        g=cancelling("valid"),
        h=cancelling("known"),
    )

    async def run():
        async with following(tmp_path, "cap", folder=tmp_path / "in") as (service, reader):
            await service.publish(Document("known", expiring("known", LONG_AGO), "s"))
            await reader.look()
            assert await told(service) == ["known", "valid", "partly", "recent", "end-valid", "end-known"]

    asyncio.run(run())
    with client_of(make(tmp_path, streams={"s": {"sources": [{"folder": tmp_path / "in"}]}})) as client:
        assert "3 old documents" in client.get("/sources").text
        assert "the backlog of a new source" in client.get("/documents/2").text


def test_alerts_in_force_need_no_profile(tmp_path):
    put(tmp_path / "in", old=alert("old", sent=LONG_AGO), recent=alert("recent", sent=datetime.now(UTC).isoformat()))

    async def run():
        async with following(tmp_path, None, folder=tmp_path / "in") as (service, reader):
            await reader.look()
            assert await told(service) == ["recent"]

    asyncio.run(run())


def test_a_link_that_fails_in_the_first_poll_stays_backlog(tmp_path):
    async def run():
        async with serving() as site:
            for names in (["late"], ["new", "late"]):
                site.put("/feed", rss(*(item(name, link=f"/{name}") for name in names)))
                async with following(tmp_path, "cap", feed=f"{site.url}/feed") as (service, reader):
                    await reader.look()
                    found = len(stored(service)), await told(service)
                for name in ("late", "new"):
                    site.put(f"/{name}", alert(name, sent=LONG_AGO))
            assert found == (2, ["new"])

    asyncio.run(run())


def test_a_folder_that_the_first_poll_cannot_read_stays_backlog(tmp_path):
    folder = tmp_path / "in"
    put(folder, old="<a/>")
    (folder / "share").symlink_to(tmp_path / "mount")

    async def run():
        for step in (lambda: None, lambda: put(tmp_path / "mount", a="<b/>"), lambda: put(folder / "share", b="<c/>")):
            step()
            async with following(tmp_path, None, folder=folder) as (service, reader):
                await reader.look()
                found = len(stored(service)), await told(service)
        assert found == (3, ["share/b"])

    asyncio.run(run())


@pytest.mark.parametrize("change", ["address", "stream", "path", "another folder"])
def test_a_source_that_moves_in_the_settings_notifies_of_what_is_new(tmp_path, change):
    async def run():
        async with serving() as site:
            for place, names in (("a", ["old"]), ("b", ["new", "old"])):
                if change in ("address", "stream"):
                    site.put(path := f"/{place if change == 'address' else 'a'}", rss(*map(dated, names)))
                    source = {"feed": site.url + path}
                else:
                    put(tmp_path / place, **{name + (place if change != "path" else ""): "<a/>" for name in names})
                    source = {"folder": tmp_path / place}
                stream = place if change == "stream" else "s"
                async with following(tmp_path, None, stream=stream, **source) as (service, reader):
                    service.stages.supervisor.retire_others()
                    await reader.look()
                    await reader.look()
                    found = await told(service), reported(service)
        return found

    def dated(name):
        date = format_datetime(datetime.now(UTC) + timedelta(seconds=2))
        return item(name, more=OLD if name == "old" else f"<pubDate>{date}</pubDate>")

    assert asyncio.run(run()) == (([], ["source-loss moved"]) if change == "another folder" else (["new"], []))


@pytest.mark.parametrize(("timestamps", "expected"), [({}, ["source-warning undated backlog"]), ({"s": "/*/@at"}, [])])
def test_a_backlog_that_joins_take_for_new_is_reported(tmp_path, timestamps, expected):
    put(tmp_path / "in", order=f"<order at='{LONG_AGO}'><id>1</id></order>")
    query = "//order->o[id->a] NOT FOLLOWED BY{a = b, 1 h} //ship->s[id->b]"

    async def run():
        broker = {"joins": {"timestamps": timestamps}}
        async with following(tmp_path, None, broker=broker, folder=tmp_path / "in") as (service, reader):
            service.register(Subscription("absence", query, "xscl", stream="s"))
            service.stages.joins.start()
            await reader.look()
            assert reported(service) == expected

    asyncio.run(run())


def test_an_entry_with_an_expiry_is_an_alert(tmp_path):
    def entry(name, end):
        return item(name, more=f"<expires xmlns='urn:oasis:names:tc:emergency:cap:1.2'>{end}</expires>")

    async def run():
        async with serving() as site, following(tmp_path, None, feed=f"{site.url}/feed") as (service, reader):
            site.put("/feed", rss(entry("valid", "2999-01-01T00:00:00Z"), entry("expired", LONG_AGO), item("news")))
            await reader.look()
            assert await told(service) == ["valid"]

    asyncio.run(run())


@pytest.mark.parametrize("first", [{}, {"old": "<a/>"}])
def test_a_folder_with_a_lasting_fault_ends_its_first_poll(tmp_path, first):
    folder = tmp_path / "in"

    async def run():
        async with following(tmp_path, None, folder=folder) as (service, reader):
            await reader.look()  # it is not mounted yet
            put(folder, **first)
            (folder / "broken").symlink_to("gone")
            await reader.look()
            put(folder, new="<b/>")
            await reader.look()
            assert (await told(service), reader.memory.failures) == (["new"], 3)

    asyncio.run(run())


def test_files_that_came_during_an_interruption_notify(tmp_path, monkeypatch):
    folder = tmp_path / "in"
    put(folder, **{f"old{n}": f"<a>{n}</a>" for n in range(150)})

    async def run():
        async with following(tmp_path, None, folder=folder) as (service, reader):
            fail_second_commit(service, monkeypatch)
            await reader.look()
        put(folder, new="<b/>")
        async with following(tmp_path, None, folder=folder) as (service, reader):
            for _ in range(2):
                await reader.look()
            assert (len(stored(service)), await told(service)) == (151, ["new"])

    asyncio.run(run())


def test_joins_remember_the_backlog_and_report_only_what_happens_later(tmp_path):
    folder, clock = tmp_path / "in", SimulatedClock()
    joins = {
        "pair": "//order->o[id->a] FOLLOWED BY{a = b, 1 h} //ship->s[id->b] PUBLISH pairs",
        "absence": "//order->o[id->a] NOT FOLLOWED BY{a = b, 12 min} //ship->s[id->b]",
    }

    def event(kind, name, minutes):
        return f"<{kind} at='{(clock.now() + timedelta(minutes=minutes)).isoformat()}'><id>{name}</id></{kind}>"

    put(
        folder,
        shipped=event("order", 1, -500),
        ship=event("ship", 1, -490),
        overdue=event("order", 2, -400),
        open=event("order", 3, -10),
        forgotten=event("order", 4, -9),
    )

    async def run():
        broker = {"joins": {"timestamps": {"s": "/*/@at"}}}
        async with following(tmp_path, None, clock=clock, broker=broker, folder=folder) as (service, reader):
            for name, query in joins.items():
                service.register(Subscription(name, query, "xscl", stream="s"))
            service.register(Subscription("derived", "/*", stream="pairs"))
            service.stages.joins.start()
            await reader.look()
            assert service.store.notifications() == []
            put(folder, late=event("ship", 3, 0))
            for _ in range(40):
                await reader.look()
                await service.fire_deadlines()
                clock.move(timedelta(seconds=9))
            assert service.deadlines().open == 0
            assert (received(service, "pair"), received(service, "absence")) == (["late"], ["forgotten"])
            assert len(received(service, "derived")) == 1

    asyncio.run(run())


def test_an_article_in_two_feeds_notifies_once(tmp_path):
    async def run():
        async with serving() as site, following(tmp_path, feed=f"{site.url}/a", notify_backlog=True) as (service, one):
            service.register(Subscription("once", "//item", stream="s"), Delivery(once_per="//rss:item/rss:guid"))
            for path in "ab":
                site.put(f"/{path}", rss(item("film", more=f"<category>{path}</category>")))
            await one.look()
            await Poller(service, "s", SourceSettings(feed=f"{site.url}/b")).look()
            assert (await told(service), received(service, "once")) == (["film", "film"], ["film"])

    asyncio.run(run())


@pytest.mark.parametrize(
    "source", [{"kafka": "main", "topic": "t"}, {"numbered": "https://example.org/{n}.xml", "first": 1}]
)
def test_sources_without_a_first_poll_refuse_the_setting(source):
    with pytest.raises(SettingsError, match="notify_backlog: false is for"):
        ServiceSettings(streams={"s": {"sources": [{**source, "notify_backlog": False}]}})
