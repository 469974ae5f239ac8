"""A server that repeats the credentials of a source does not pass them on to the readers of its stream."""

import asyncio
import gzip
import json
from contextlib import aclosing

import pytest
from fastapi.testclient import TestClient

from sardonyx.service import create_app
from sardonyx.service.accounts.sources import preview
from sardonyx.service.connectors.feed.numbered import NumberedSettings
from sardonyx.service.contracts import SourceSettings
from sardonyx.service.sources.masking import Secrets
from tests.service.conftest import make
from tests.support.containers import zipped
from tests.support.feeds import Poller, atom, item, rss, run, serving, stored

TOKEN = "made-up-token-1234"
QUERY = f"?feed_token={TOKEN}"
FEED = rss(item(f"/1{QUERY}", f"For {TOKEN}", f"/{TOKEN}/1.mp3"), title=f"/feed{QUERY}")
ALERT = f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>1</identifier><note>{TOKEN}</note></alert>"


def is_stored(service):
    return any(TOKEN.encode() in file.read_bytes() for file in service.settings.data.glob("sardonyx.db*"))


@pytest.mark.parametrize(
    ("body", "profile", "options", "counts"),
    [
        (FEED, "rss", {}, (1, 0)),
        (gzip.compress(FEED.encode()), "rss", {}, (1, 0)),
        (ALERT, "cap", {}, (1, 0)),
        (atom(f"<content type='application/cap+xml'>{ALERT}</content>"), "cap", {}, (1, 0)),
        (rss(item("1", link=f"/{TOKEN}/alert")), "cap", {}, (1, 0)),
        (rss(item("1", link=f"/{TOKEN}/missing")), "cap", {}, (0, 0)),
        (f"<r><a>{TOKEN}</a><a>{TOKEN}&</a></r>", None, {"record": "a"}, (1, 1)),
        (json.dumps([{"xml": ALERT}, {"self": QUERY}]), None, {"extract": "/xml"}, (1, 1)),
    ],
    ids=["entry", "compressed", "document", "inline", "linked", "failing link", "records", "JSON"],
)
def test_the_token_does_not_reach_the_store(tmp_path, body, profile, options, counts):
    async def test(service, _, site):
        poller = Poller(service, "s", SourceSettings(feed=f"{site.url}/feed{QUERY}", **options))
        site.put("/feed", body)
        site.put(f"/{TOKEN}/alert", ALERT)
        await poller.look()
        await poller.look()
        assert (len(stored(service)), len(service.dead_letters())) == counts
        assert service.sources()[0].repairs == "masked_secret"
        assert not is_stored(service)

    run(tmp_path, test, profile)


@pytest.mark.parametrize(("body", "record"), [(FEED, None), (ALERT, None), (FEED, "item")], ids=range(3))
def test_what_was_published_with_the_token_is_not_new(tmp_path, body, record):
    async def test():
        async with serving() as site:
            site.put("/feed", body)
            for masks in (False, True):
                service = make(tmp_path)
                source = SourceSettings(feed=f"{site.url}/feed{QUERY}", record=record, mask_secrets=masks)
                async with aclosing(service.stages.supervisor.shared):
                    await Poller(service, "s", source).look()
                assert (len(stored(service)), is_stored(service)) == (1, True)
                await service.close()

    asyncio.run(test())


def test_a_masked_link_in_a_dead_letter_can_be_retried(tmp_path):
    async def test(service, _, site):
        source = SourceSettings(feed=f"{site.url}/json{QUERY}", extract="/url", link_prefixes=[site.url])
        site.put("/json", json.dumps({"url": f"{site.url}/alert{QUERY}"}))
        site.put("/alert", "", 403)
        await Poller(service, "s", source).look()
        site.put("/alert", ALERT)
        assert (await service.replay(service.dead_letters()[0].number)).refused is None
        assert (site.queries[-1], is_stored(service)) == (QUERY[1:], False)

    run(tmp_path, test, None)


@pytest.mark.parametrize("record", [None, "note"])
@pytest.mark.parametrize("is_linked", [False, True], ids=["numbered", "extract"])
def test_a_compressed_file_is_masked(tmp_path, is_linked, record):
    async def test(service, _, site):
        site.put("/1", gzip.compress(ALERT.encode()))
        site.put("/json", json.dumps({"url": f"{site.url}/1{QUERY}"}))
        source = (
            SourceSettings(feed=f"{site.url}/json{QUERY}", extract="/url", link_prefixes=[site.url], record=record)
            if is_linked
            else NumberedSettings(numbered=f"{site.url}/{{n}}{QUERY}", first=1, record=record)
        )
        await Poller(service, "s", source).look()
        (only,) = stored(service)
        assert b">***</note>" in service.document(only.number).payload
        assert (is_stored(service), service.sources()[0].repairs) == (False, "masked_secret")

    run(tmp_path, test, None)


@pytest.mark.parametrize("record", [None, "note"])
@pytest.mark.parametrize("is_numbered", [False, True])
def test_the_names_of_members_and_the_warnings_are_masked(tmp_path, caplog, is_numbered, record):
    async def test(service, _, site):
        site.put("/1", zipped({f"{TOKEN}.txt": b"text", f"{TOKEN}.xml": b"<note/>"}))
        source = (
            NumberedSettings(numbered=f"{site.url}/{{n}}{QUERY}", first=1, record=record)
            if is_numbered
            else SourceSettings(feed=f"{site.url}/1{QUERY}", record=record)
        )
        await Poller(service, "s", source).look()
        assert (len(stored(service)), is_stored(service)) == (1, False)

    run(tmp_path, test, None)
    assert ("***.txt' is skipped" in caplog.text, TOKEN in caplog.text) == (True, False)


def test_masking_is_shown_beside_repairs_until_it_is_turned_off(tmp_path):
    async def state(site, body, **options):
        site.put("/feed", body)
        source = {"feed": f"{site.url}/feed{QUERY}", **options}
        service = make(tmp_path, streams={"s": {"sources": [source]}})
        async with aclosing(service.stages.supervisor.shared):
            await Poller(service, "s", SourceSettings(**source)).look()
        console = TestClient(create_app(service))
        console.get("/sign-in", params={"code": service.keys.sign_in_code()})
        page = console.get("/sources").text
        await service.close()
        return {("Not well-formed" in page, "repeats a password or token" in page)}

    async def test():
        async with serving() as site:
            assert await state(site, rss(item("1"))) == {(False, False)}
            assert await state(site, rss(item("2", f"{TOKEN} & more"))) == {(True, True)}
            assert await state(site, rss(item("1"))) == {(False, True)}
            assert await state(site, FEED, mask_secrets=False) == {(False, False)}

    asyncio.run(test())


def test_a_preview_is_masked(tmp_path):
    async def test(service, _, site):
        site.put("/feed", FEED)
        found = (await preview(service, f"{site.url}/feed{QUERY}")).found
        assert (found.title, found.entries[0].title) == ("/feed?feed_token=***", "For ***")
        assert found.repairs == ("masked_secret",)

    run(tmp_path, test)


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("a/b&amp;c=0123456789 a%2fb%26c%3d0123456789 a%252Fb%2526c%253D0123456789", "*** *** ***"),
        ("?key=thunderstorms %3Fkey%3Dthunderstorms thunderstorms", "?key=*** %3Fkey%3D*** thunderstorms"),
        ("http://ana:rain@host/ ana likes rain", "http://***:***@host/ ana likes rain"),
        (f"{TOKEN} application/xml", "*** application/xml"),
    ],
)
def test_spellings_of_secrets_are_masked_and_words_are_not(text, masked):
    url = "http://ana:rain@host/?token=a%2Fb%26c%3D0123456789&key=thunderstorms"
    secrets = Secrets([url], {"Authorization": f"Bearer {TOKEN}", "Accept": "application/xml"})
    assert secrets.mask(text) == masked
    for codec in ("utf-8", "utf-16", "utf-16-le", "utf-16-be", "utf-32"):
        assert secrets.mask(f"<a>{text}".encode(codec)) == f"<a>{masked}".encode(codec)


def test_names_in_a_key_or_a_cookie_stay_data():
    secrets = Secrets(["http://host/?key=station-10384"], {"Cookie": "tz=Europe/Berlin; session=abcdefgh-ijkl"})
    text = "station-10384 Europe/Berlin ?key=station-10384 abcdefgh-ijkl"
    assert secrets.mask(text) == "station-10384 Europe/Berlin ?key=*** ***"
