"""What the log and the console say of a source."""

from __future__ import annotations

import asyncio
import re
from datetime import timedelta

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.profiles import Profile
from sardonyx.store.reading.queries import Queries
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.service.records import shown
from tests.support.feeds import atom, folder_poller, rss, run, stored

INDEX = atom("<id>1</id><link href='/storm'/><severity xmlns='urn:oasis:names:tc:emergency:cap:1.1'>Severe</severity>")


def test_failing_links_and_feeds_are_logged_hourly(tmp_path, caplog):
    async def test(service, reader, site):
        async def logged(polls):
            caplog.clear()
            for _ in range(polls):
                await reader.look()
            return [each.message.removeprefix(f"{feed} (stream s) ") for each in caplog.records]

        feed = shown_url(f"{site.url}/feed")
        site.put("/feed", INDEX)
        links = (
            f"has entries that are not published: {site.url}/storm returned 404 Not Found; "
            "retrying, and logged at most hourly"
        )
        assert (await logged(3), stored(service)) == ([links], [])
        service.clock.move(timedelta(hours=1))
        assert await logged(1) == [links]
        site.put("/feed", "", 503)
        (message,) = await logged(3)
        assert message.startswith(f"is failing: {feed} returned 503")
        caplog.set_level("INFO", "sardonyx")
        site.put("/feed", INDEX)
        site.put("/storm", Profile.load("cap").sample("storm.xml"))
        assert (await logged(4), len(stored(service))) == (["is read without errors again"], 1)
        for status in (503, 200, 503, 200):
            site.put("/feed", INDEX, status)
            assert await logged(1) == []

    run(tmp_path, test, "cap", clock=SimulatedClock())


def test_the_log_shows_no_token_of_a_link(tmp_path, caplog):
    async def test(service, reader, site):
        site.put("/feed", INDEX.replace("/storm", "/storm?token=s3cret"))
        await reader.look()

    run(tmp_path, test, "cap")
    assert "/storm?token=***" in caplog.text
    assert "s3cret" not in caplog.text


def test_a_missing_folder_is_logged_once(tmp_path, caplog):
    async def test():
        service = make(tmp_path / "data")
        reader = folder_poller(service, "s", tmp_path / "gone")
        await reader.look()
        await reader.look()
        await service.close()

    asyncio.run(test())
    (message,) = caplog.messages
    assert message.startswith(f"{tmp_path / 'gone'} (stream s) is failing: ")


def test_the_overview_tells_failing_links_from_a_failing_feed(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", INDEX)
        await reader.look()
        assert re.search(r">entries failing<.*into <a[^>]*>s</a> · last poll <time.*returned 404", shown(service))
        site.put("/feed", "", 503)
        await reader.look()
        assert re.search(r">failing<.*last poll <time.*never read without errors.*returned 503", shown(service))

    run(tmp_path, test, "cap")


def test_polls_that_are_not_stored_are_shown(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", rss())
        await reader.look()
        first = service.sources()
        service.clock.move(timedelta(seconds=50))
        await reader.look()
        (state,) = service.sources()
        assert Queries(service.store).sources() == first
        assert state.checked_at == state.succeeded_at >= first[0].succeeded_at + timedelta(seconds=50)
        assert state.due_at == state.checked_at + timedelta(seconds=2)
        assert state.succeeded_at.isoformat() in shown(service)
        service.clock.move(timedelta(seconds=2))
        site.put("/feed", "", 503)
        await reader.look()
        assert service.sources()[0].checked_at > state.checked_at
        assert service.sources()[0].succeeded_at == state.succeeded_at

    run(tmp_path, test, clock=SimulatedClock(), every_seconds=2)
