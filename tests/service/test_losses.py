"""What the service stops following, deletes or misses is said when it happens."""

import asyncio
import json
from contextlib import aclosing
from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.profiles import Profile
from sardonyx.relational import install
from sardonyx.service.accounts import endpoints
from sardonyx.service.contracts import SourceSettings
from sardonyx.store import Delivery
from sardonyx.store.service.maintenance import batches
from tests.service.clock import SimulatedClock
from tests.service.conftest import client_of, listening, make, soon
from tests.service.receiver import receiving
from tests.support.feeds import Poller, item, rss, run, serving, stored

PAID = "shop//order->o[k->a] FOLLOWED BY{a = b, 1 h} shop//pay->p[k->b] PUBLISH paid"


@pytest.mark.parametrize("has_archive", [False, True])
def test_notifications_of_derived_streams_follow_their_origin(opened, has_archive, monkeypatch):
    """Whether an older notification is kept for ever, or no other one is left. Undelivered ones keep their payloads."""
    monkeypatch.setattr(batches, "_AT_A_TIME", 2)
    clock = SimulatedClock()

    async def go():
        streams = {"shop": {"keep_days": 7}, "archive": {"keep_days": None}}
        async with receiving() as receiver, opened(clock, streams=streams) as service:
            await endpoints.put(service, "e", receiver.url)
            await service.delivery.stop()
            service.register(Subscription("kept", "/*", stream="archive"))
            service.register(Subscription("join", PAID, language="xscl"))
            service.register(Subscription("reader", "/*", stream="paid"), Delivery(endpoint="e"))
            if has_archive:
                await service.publish(Document("a", "<a/>", "archive"))
            for name in (f"{kind} {key}" for key in range(5) for kind in ("order", "pay")):
                await service.publish(Document(name, "<{0}><k>{1}</k></{0}>".format(*name.split()), "shop"))
            service.register(Subscription("polled", "/*", stream="paid"))
            await service.publish(Document("pay again", "<pay><k>0</k></pay>", "shop"))
            for days, polled in ((6, 1), (2, 0)):
                clock.move(timedelta(days=days))
                await service.tidy()
                assert len(service.notifications(subscription_id="polled")) == polled
                assert [each.stream for each in service.notifications(subscription_id="reader")] == ["paid"] * 6
            service.unregister("reader")
            await endpoints.remove(service, "e", discard=True)
            await service.tidy()
            assert service.documents(stream="shop") == []
            # The stream of a removed subscription is unknown, so its notifications stay as long as any stream's.
            assert len(service.notifications(subscription_id="reader")) == 6
            assert sum(each.stream == "archive" for each in service.notifications()) == has_archive

    asyncio.run(go())


def test_removed_sources_leave_overview_and_metrics_and_return_without_repeating(tmp_path, caplog):
    folder = tmp_path / "in"
    folder.mkdir()

    async def serve(sources, is_done):
        service = make(tmp_path, streams={"s": {"sources": sources}})
        async with listening(service) as client:
            await soon(lambda: is_done(service))
            pages = [await (await client.get(path)).text() for path in ("/sources", "/metrics")]
            return [str(folder) in page for page in pages], ["/***" in page for page in pages], len(stored(service))

    async def go():
        async with serving() as site:
            site.put("/news", rss(item("1")))
            both = [{"feed": f"{site.url}/news"}, {"folder": folder}]

            def are_read(service):
                return sum(each.succeeded_at is not None for each in service.sources()) == 2

            assert await serve(both, are_read) == ([True, True], [True, True], 1)
            for kept, shown in ((both[1:], [True, True]), ([], [False, False])):
                count = 2 - len(kept)
                found = await serve(kept, lambda _, count=count: caplog.text.count("no longer followed") == count)
                assert found == (shown, [False, False], 1)
            assert shown_url(f"{site.url}/news") + " (stream s) is no longer followed" in caplog.text
            site.put("/news", rss(item("2"), item("1")))
            found = await serve(both, lambda service: are_read(service) and len(stored(service)) > 1)
            assert found == ([True, True], [True, True], 2)

    asyncio.run(go())


def test_a_feed_that_moves_faster_than_it_is_polled_is_reported(tmp_path, caplog):
    async def test(_service, reader, site):
        for first, warnings in ((0, 0), (4, 0), (20, 1), (40, 1)):
            site.put("/feed", rss(*(item(str(first + number)) for number in range(5))))
            await reader.look()
            assert caplog.text.count("all 5 entries changed between two polls") == warnings
            assert any(each.loss for each in reader.runner.progress(reader.runner.health.started_at)) == bool(warnings)

    run(tmp_path, test)


@pytest.mark.parametrize(("before", "after", "is_told"), [(10, 9, True), (3, 3, True), (10, 2, False), (1, 1, False)])
def test_a_feed_that_is_replaced_whole_becomes_a_notice(tmp_path, before, after, is_told):
    async def test(service, reader, site):
        for letter, count in (("a", before), ("b", after)):
            site.put("/feed", rss(*(item(f"{letter}{number}") for number in range(count))))
            await reader.look()
        service.clock.move(timedelta(minutes=2))
        await service.report_conditions()
        notices = [service.document(each.number).payload for each in stored(service) if each.stream == "notices"]
        assert [b"may have been missed" in each for each in notices] == [True] * is_told

    run(tmp_path, test, clock=SimulatedClock())


def test_a_short_feed_is_reported_at_first_and_then_if_it_keeps_moving(tmp_path, caplog):
    clock = SimulatedClock()

    async def test(_service, reader, site):
        for entry, warnings in (("a", 0), ("b", 1), ("b", 1), ("c", 1), ("d", 2)):
            site.put("/feed", rss(item(entry)))
            clock.move(timedelta(hours=2))
            await reader.look()
            assert caplog.text.count("its only entry changed between two polls") == warnings

    run(tmp_path, test, clock=clock)


def test_an_alert_that_leaves_the_feed_before_it_was_fetched_is_a_dead_letter(tmp_path):
    async def test(service, reader, site):
        lost = item("a", link="/lost.xml?token=secret")
        for items in ([lost, item("b", link="/late.xml")], [lost, item("b", "edited", link="/late.xml")]):
            site.put("/feed", rss(*items))
            await reader.look()
            assert not service.dead_letters()
            site.put("/late.xml", Profile.load("cap").sample("storm.xml"))
        site.put("/feed", rss())
        await reader.look()
        await reader.look()
        (letter,) = service.dead_letters()
        assert letter.kind == "missing_payload"
        assert letter.document_id.startswith(f"{site.url}/lost.xml?token=***")
        assert "left the feed" in letter.message
        assert letter.message.endswith(f"{letter.document_id} returned 404 Not Found")
        assert "secret" not in letter.message
        assert len(stored(service)) == 1

    run(tmp_path, test, "cap")


def test_an_alert_that_leaves_the_feed_during_a_restart_is_a_dead_letter(tmp_path, caplog):
    async def go():
        async with serving() as site:
            for items, lost in (([item("a", link="/lost.xml?token=secret")], 0), ([item("b", link="/b.xml")], 1)):
                site.put("/feed", rss(*items))
                site.put("/b.xml", Profile.load("cap").sample("storm.xml"))
                source = SourceSettings(feed=f"{site.url}/feed")
                service = make(tmp_path, streams={"s": {"profile": "cap", "sources": [source]}})
                async with aclosing(service.stages.supervisor.shared):
                    reader = Poller(service, "s", source)
                    await reader.look()
                    await reader.look()
                assert [each.kind for each in service.dead_letters()] == ["missing_payload"] * lost
                assert len(reader.memory.items) == 1
                assert "secret" not in str(reader.memory.items)
                await service.close()
            assert "between two polls" not in caplog.text

    asyncio.run(go())


def test_a_browser_that_reconnects_is_told_to_try_again(service, monkeypatch):
    async def unavailable(*_):
        raise sa.exc.TimeoutError

    monkeypatch.setattr("sardonyx.service.api.notifications._start", unavailable)
    browser = {"Accept": "text/event-stream", "Last-Event-ID": "7"}
    with client_of(service) as client:
        response = client.get("/v1/events", headers=browser)
        assert (response.status_code, response.headers["Content-Type"]) == (200, "text/event-stream; charset=utf-8")
        fields = dict(line.split(": ", 1) for line in response.text.removesuffix("\n\n").split("\n"))
        assert (fields["id"], fields["event"], json.loads(fields["data"])["status"]) == ("7", "unavailable", 503)
        assert int(fields["retry"]) >= 1000
        for name, value in browser.items():
            assert client.get("/v1/events", headers={name: value}).status_code == 503
        assert client.get("/v1/events", headers={**browser, "Authorization": "Bearer wrong"}).status_code == 401


def test_an_area_gets_a_warning_where_the_database_cannot_compare_it(tmp_path, database):
    service = make(tmp_path, store=database, streams={"alerts": {"profile": "cap"}})
    fields = {"query": "/*", "stream": "alerts", "area": {"type": "Point", "coordinates": [8, 50]}}
    with client_of(service) as client:
        assert "compare areas" not in client.put("/v1/subscriptions/near", json=fields).text
        install(service.store)
        assert "compare areas" in client.put("/v1/subscriptions/near", json=fields).json()["warnings"][-1]
        assert "compare areas" not in client.put("/v1/subscriptions/all", json={"query": "/*"}).text
        (warning,) = client.put("/v1/subscriptions/sum", json={"query": "/a[b + c > 1]"}).json()["warnings"][-1:]
        assert warning.startswith("subscription 'sum': in-database matching may answer it wrongly")
