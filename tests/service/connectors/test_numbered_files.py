"""Files whose URLs count up, and JSON Feed."""

import asyncio
import gzip
import json
from contextlib import aclosing, asynccontextmanager
from datetime import timedelta

import pytest

from sardonyx import Subscription
from sardonyx.errors import SettingsError
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service import ServiceSettings
from sardonyx.service.connectors.feed.numbered import NumberedSettings
from sardonyx.service.contracts import SourceSettings
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.support.containers import zipped
from tests.support.feeds import Poller, reported, run, serving, stored

NOTHING = "no file was found yet: the server lacks {}; check the URL and the number"


def name_of(site, number, path="{n}"):
    return f"{shown_url(f'{site.url}/{path}')}#{number}"


def file(number):
    return gzip.compress(b"<change><node n='%d'/></change>" % number)


@asynccontextmanager
async def following(folder, url, clock=None, **options):
    """A function that polls, and gives the numbers that are published, and the source's error."""
    service = make(folder, clock)
    poller = Poller(service, "s", NumberedSettings(numbered=url, record="node", **options))

    async def poll():
        await poller.look()
        numbers = [int(service.document(each.number).payload.split(b"'")[1]) for each in stored(service)]
        return numbers, service.sources()[0].error

    async with aclosing(service.stages.supervisor.shared):
        yield poll, service
    await service.close()


def test_it_begins_with_the_newest_and_catches_up_after_a_restart(tmp_path):
    async def test():
        async with serving() as site:
            for number in range(6_000_998, 6_001_003):
                site.put(f"/006/{number // 1000 % 1000:03}/{number % 1000:03}.gz", file(number))
            for newest, published in ((6_000_999, [6_000_999]), (6_001_001, [6_000_999, 6_001_000, 6_001_001])):
                site.put("/state.txt", f"#Mon May 04 10:00:02 UTC 2026\nsequenceNumber={newest}\r\ntimestamp=2026\n")
                async with following(tmp_path, site.url + "/{path}.gz", state=f"{site.url}/state.txt") as (poll, _):
                    assert await poll() == await poll() == (published, None)
            assert len([path for path, _ in site.asked if path != "/state.txt"]) == 3

    asyncio.run(test())


def test_a_file_that_is_partly_uploaded_is_waited_for_and_a_gap_is_reported(tmp_path):
    async def test():
        clock = SimulatedClock()
        async with serving() as site, following(tmp_path, site.url + "/{n:02}", clock, first=7) as (poll, service):
            assert await poll() == ([], NOTHING.format(name_of(site, 7, "{n:02}")))
            site.put("/06", file(6))
            assert await poll() == ([], None)
            site.put("/07", file(7)[:-5])
            assert await poll() == ([], name_of(site, 7, "{n:02}") + " is fetched again: the gzip data is truncated")
            site.put("/07", file(7))
            site.put("/09", file(9))
            numbers, error = await poll()
            assert numbers == [7]
            assert "#8 is fetched again for ten minutes" in error
            clock.move(timedelta(seconds=601))
            assert await poll() == ([7, 9], None)
            assert [each.document_id for each in service.dead_letters()] == [name_of(site, 8, "{n:02}")]

    asyncio.run(test())


@pytest.mark.parametrize("later", [10, 24])
def test_without_a_state_a_gap_is_passed_and_a_standstill_is_reported(tmp_path, later):
    async def test():
        clock = SimulatedClock()
        async with serving() as site, following(tmp_path, site.url + "/{n}", clock, first=7) as (poll, service):
            for number in (7, later):
                site.put(f"/{number}", file(number))
            for _ in range(3):
                found = await poll()
                clock.move(timedelta(seconds=601))
            assert (found, len(service.dead_letters())) == (([7, later], None), later - 8)
            assert reported(service) == []
            clock.move(timedelta(days=8))
            await poll()
            assert reported(service) == ["source-stuck gap"]
            site.put(f"/{later + 1}", file(later + 1))
            await poll()
            assert reported(service) == []

    asyncio.run(test())


def test_a_standstill_ends_when_the_source_gets_a_state(tmp_path):
    async def test():
        clock = SimulatedClock()
        async with serving() as site:
            site.put("/7", file(7))
            site.put("/state", "7")
            for options, expected in (({}, ["source-stuck gap"]), ({"state": f"{site.url}/state"}, [])):
                async with following(tmp_path, site.url + "/{n}", clock, first=7, **options) as (poll, service):
                    await poll()
                    clock.move(timedelta(days=8))
                    await poll()
                    assert reported(service) == expected

    asyncio.run(test())


def test_files_that_are_missing_together_share_the_wait_and_a_later_file_gets_its_own(tmp_path):
    async def test():
        clock = SimulatedClock()
        async with serving() as site:
            options = {"first": 7, "state": f"{site.url}/state"}
            async with following(tmp_path, site.url + "/{n}", clock, **options) as (poll, service):
                site.put("/state", "9")
                await poll()
                clock.move(timedelta(seconds=601))
                await poll()
                site.put("/state", "10")
                site.put("/10", file(10))
                _, error = await poll()
                assert "#9 is fetched again for ten minutes" in error
                site.put("/9", file(9))
                assert await poll() == ([9, 10], None)
                assert sorted(each.document_id for each in service.dead_letters()) == [
                    name_of(site, 7),
                    name_of(site, 8),
                ]

    asyncio.run(test())


@pytest.mark.parametrize("missing", [9, 14], ids=["between records", "inside a record"])
def test_an_uncompressed_file_that_is_partly_uploaded_is_fetched_again(tmp_path, missing):
    async def test():
        whole = b"<change><node n='1'/><node n='2'/></change>"
        async with serving() as site, following(tmp_path, site.url + "/{n}", first=7) as (poll, service):
            site.put("/7", whole[:-missing])
            numbers, error = await poll()
            assert not numbers
            assert error.startswith(f"{name_of(site, 7)} is fetched again: the source ends inside")
            site.put("/7", whole)
            site.put("/8", b"<change><node n='3'><node n='4'/></change>")  # complete, with a broken record
            assert await poll() == ([1, 2, 4], None)
            assert [each.document_id for each in service.dead_letters()] == [f"{name_of(site, 8)}#0"]

    asyncio.run(test())


def test_a_web_page_in_the_place_of_a_file_does_not_move_the_cursor(tmp_path):
    async def test():
        async with serving() as site, following(tmp_path, site.url + "/{n}", first=7) as (poll, _):
            site.put("/7", "<!DOCTYPE html><html><body>Not found</body></html>", Content_Type="text/html")
            assert await poll() == ([], NOTHING.format(name_of(site, 7)))
            site.put("/7", file(7))
            assert await poll() == ([7], None)

    asyncio.run(test())


@pytest.mark.parametrize("has_state", [False, True])
def test_403_is_a_missing_file_only_while_other_files_can_be_read(tmp_path, has_state):
    async def test():
        clock = SimulatedClock()
        async with serving() as site:

            def offer(*numbers, newest):
                site.put("/state", str(newest))
                for number in range(20):
                    site.put(f"/{number}", file(number), 200 if number in numbers else 403)

            state = f"{site.url}/state" if has_state else None
            async with following(tmp_path, site.url + "/{n}", clock, first=7, state=state) as (poll, service):

                async def later():
                    await poll()
                    clock.move(timedelta(seconds=601))
                    return await poll()

                offer(7, newest=7)
                assert await poll() == await later() == ([7], None)
                offer(7, 9, newest=9)
                assert await later() == ([7, 9], None)
                offer(newest=11)  # the credentials have expired
                assert "#10 returned 403 Forbidden, and no other file can be read" in (await later())[1]
                offer(10, 11, newest=11)
                assert await poll() == ([7, 9, 10, 11], None)
                site.put("/11", b"the range", 206)
                assert await later() == ([7, 9, 10, 11], None)
                assert [each.document_id for each in service.dead_letters()] == [name_of(site, 8)]

    asyncio.run(test())


def test_the_records_of_a_map_change_keep_their_action(tmp_path):
    async def test(service, _, site):
        site.put("/1", "<osmChange><create><node id='1'/></create><delete><node id='2'/></delete></osmChange>")
        service.register(Subscription("gone", "/delete/node"))
        source = NumberedSettings(numbered=site.url + "/{n}", first=1, record="create|modify|delete")
        await Poller(service, "s", source).look()
        (told,) = service.notifications()
        assert service.document(told.document).payload == b"<delete><node id='2'/></delete>"

    run(tmp_path, test, None)


def test_a_first_file_beyond_the_newest_is_waited_for(tmp_path):
    async def test():
        async with serving() as site:
            site.put("/state", "3")
            async with following(tmp_path, site.url + "/{n}", first=7, state=f"{site.url}/state") as (poll, _):
                assert await poll() == await poll() == ([], None)

    asyncio.run(test())


@pytest.mark.parametrize(
    ("source", "said"),
    [({"numbered": "https://example.org/1", "first": 1}, "with {n}"), ({"numbered": "https://b/{n}"}, "needs first")],
)
def test_wrong_settings_are_refused(source, said):
    with pytest.raises(SettingsError, match=said):
        ServiceSettings(streams={"s": {"sources": [source]}})


def test_the_items_of_a_json_feed_are_atom_entries(tmp_path):
    def feed(*items):
        return json.dumps({"title": "News", "items": items, "version": "https://jsonfeed.org/version/1.1"})

    first = {"id": 1, "url": "/1", "content_html": "<p>Q&amp;A \0", "date_published": "2026-05-04T10:00:00Z"}
    second = {"id": "b", "title": "Python", "author": {"name": "Ana"}, "tags": ["code", 5, None], "summary": None}

    async def test(service, reader, site):
        query = (
            "/atom:feed[atom:title = 'News']/atom:entry[atom:author/atom:name = 'Ana'][atom:category/@term = 'code']"
        )
        service.register(Subscription("ana", query, stream="s"))
        for items in ([first], [second, first, "junk"]):
            site.put("/feed", feed(*items))
            await reader.look()
        await service.write_batches()
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["1", "b"]
        assert "&lt;p&gt;Q&amp;amp;A \ufffd" in service.document(stored(service)[0].number).payload.decode()
        assert [each.document_id[0] for _, each in service.store.notifications(limit=9)] == ["b"]
        site.put("/feed", feed(first)[:-1])
        await reader.look()
        assert "the JSON Feed is not valid JSON" in service.sources()[0].error

    run(tmp_path, test, "atom")


def test_the_charset_of_the_response_counts(tmp_path):
    async def test():
        async with serving() as site, following(tmp_path, site.url + "/{n}", first=1) as (poll, service):
            body = "<change><node n='1'>Zürich</node></change>".encode("latin-1")
            site.put("/1", body, Content_Type="text/xml; charset=ISO-8859-1")
            assert await poll() == ([1], None)
            assert service.document(stored(service)[0].number).payload.decode() == "<node n='1'>Zürich</node>"

    asyncio.run(test())


@pytest.mark.parametrize("record", [None, "node"])
@pytest.mark.parametrize("pack", [gzip.compress, lambda body: zipped({"a.xml": body})], ids=["gzip", "zip"])
@pytest.mark.parametrize("kind", ["numbered", "feed", "link"])
def test_the_charset_of_a_packed_response_counts(tmp_path, kind, pack, record):
    async def test(service, _, site):
        body = pack("<change><node>Zürich</node></change>".encode("cp850"))
        site.put("/1", body, Content_Type="application/xml; charset=IBM850")
        site.put("/json", json.dumps({"url": f"{site.url}/1"}))
        source = {
            "numbered": NumberedSettings(numbered=f"{site.url}/{{n}}", first=1, record=record),
            "feed": SourceSettings(feed=f"{site.url}/1", record=record),
            "link": SourceSettings(feed=f"{site.url}/json", extract="/url", link_prefixes=[site.url], record=record),
        }[kind]
        await Poller(service, "s", source).look()
        (only,) = stored(service)
        assert "<node>Zürich</node>".encode() in service.document(only.number).payload

    run(tmp_path, test, None)
