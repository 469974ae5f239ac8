"""Feeds as publishers send them, from the response to the subscriber's Atom feed."""

import asyncio
import gzip
from xml.etree import ElementTree

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service import create_app
from sardonyx.service.api.atom import atom as outgoing_feed
from sardonyx.service.intake.upgrade import adopt_stored
from tests.service.conftest import make
from tests.support.containers import zipped
from tests.support.feeds import atom, item, rss, run, stored


def alert(name, hour=10):
    return (
        f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{name}</identifier>"
        f"<sent>2026-05-04T{hour}:00:00+00:00</sent></alert>"
    )


def ids(service):
    return [each.document_id.partition("#")[0] for each in stored(service)]


def pages(folder):
    """The console's pages of sources and the metrics, without a start, which would retire the feed."""
    service = make(folder, data=folder)
    headers = {"Authorization": f"Bearer {(folder / 'key').read_text().strip()}"}
    client = TestClient(create_app(service), headers=headers)
    try:
        return client.get("/sources").text + client.get("/health").text, client.get("/metrics").text
    finally:
        asyncio.run(service.close())


def test_headers_and_compression_do_not_hide_a_feed(tmp_path):
    async def test(service, reader, site):
        for body, headers in (
            (rss(item("html")), {"Content_Type": "text/html"}),
            (f"<b>Notice</b>{rss(item('junk'))}", {"Content_Type": "text/html"}),
            (rss(item("long")), {"Content_Security_Policy": "x" * 30_000}),
            (rss(item("港")).encode("gbk"), {"Content_Type": "text/xml; charset=gbk"}),
            (gzip.compress(rss(item("gzip")).encode()), {}),
            ("<html><link type='application/rss+xml' href='/rss'>", {"Content_Type": "text/xml"}),
        ):
            site.put("/feed", body, **headers)
            await reader.look()
        assert ids(service) == ["html", "junk", "long", "港", "gzip"]
        assert "is a web page that names a feed" in service.sources()[0].error

    run(tmp_path, test)


def test_repairs_are_shown_until_the_feed_is_corrected(tmp_path, caplog):
    async def broken(service, reader, site):
        site.put("/feed", rss(item("1", "Q&A")))
        await reader.look()
        await reader.look()
        assert ids(service) == ["1"]
        assert caplog.text.count("repaired: bare_ampersand") == 1
        for title, repairs in (("Q&amp;A", None), ("Q&A", "bare_ampersand")):
            site.put("/feed", rss(item("1", title)))
            await reader.look()
            assert (ids(service), service.sources()[0].repairs) == (["1"], repairs)

    run(tmp_path, broken)
    console, metrics = pages(tmp_path)
    assert "repaired: bare ampersand" in console
    assert 'sardonyx_source_repaired{kind="bare_ampersand",source="http://' in metrics


def test_repair_can_be_turned_off(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", rss(item("1", "Q&A")))
        await reader.look()
        assert ids(service) == []
        assert "cannot be read: line 1" in service.sources()[0].error

    run(tmp_path, test, repair=False)


@pytest.mark.parametrize(("ignore_counters", "documents"), [(True, 2), (False, 3)])
def test_an_edit_is_published_and_a_counter_is_not(tmp_path, ignore_counters, documents):
    async def test(service, reader, site):
        for views, title in enumerate("AAB"):
            site.put("/feed", rss(item("1", title, more=f"<views>{views}</views>")))
            await reader.look()
        assert ids(service) == ["1"] * documents

    run(tmp_path, test, ignore_counters=ignore_counters)


def test_links_resolve_against_redirects_and_xml_base(tmp_path):
    async def test(service, reader, site):
        site.put("/feed", "", 301, Location="new/feed")
        site.put("/new/feed", atom("<link href='a'/>", "<link xml:base='files/' href='b'/>"))
        site.put("/new/a", alert("a"), Content_Type="text/html")
        site.put("/new/files/b", alert("Böe").encode("latin-1"), Content_Type="text/xml; charset=iso-8859-1")
        await reader.look()
        assert ids(service) == ["Böe", "a"]

    run(tmp_path, test, "cap")


def in_edxl(alerts):
    wrap = "<contentObject><xmlContent><embeddedXMLContent>{}</embeddedXMLContent></xmlContent></contentObject>".format
    objects = "".join(map(wrap, alerts))
    return f"<EDXLDistribution xmlns='urn:oasis:names:tc:emergency:EDXL:DE:1.0'>{objects}</EDXLDistribution>"


def in_atom(alerts):
    return atom(*(f"<link href='page'/><content type='text/xml'>{each}</content>" for each in alerts))


def in_zip(alerts):
    return zipped({f"{number}.xml": each.encode() for number, each in enumerate(alerts)})


@pytest.mark.parametrize("wrap", [in_edxl, in_atom, in_zip])
def test_each_wrapped_alert_is_published_once_oldest_first(tmp_path, wrap):
    async def test(service, reader, site):
        service.register(Subscription("all", "/cap:alert", stream="s"))
        for hours in ((11, 10), (12, 11, 10), (12,)):
            site.put("/feed", wrap([alert(hour, hour) for hour in hours]))
            await reader.look()
            assert service.sources()[0].error is None
        assert [each.document_id for each in service.notifications()] == ids(service) == ["10", "11", "12"]
        assert {path for path, _ in site.asked} == {"/feed"}

    run(tmp_path, test, "cap")


def test_linked_alerts_are_published_in_the_order_of_their_entries_dates(tmp_path):
    async def test(service, reader, site):
        hours = [str(hour) for hour in range(10, 22)]
        site.put("/feed", atom(*(f"<link href='{n}'/><updated>2026-05-04T{n}:00:00Z</updated>" for n in hours)))
        for hour in hours:
            site.put(f"/{hour}", alert(hour, hour))
        await reader.look()
        assert ids(service) == hours

    run(tmp_path, test, "cap")


def test_broken_archives_are_reported(tmp_path):
    async def test(service, reader, site):
        archive = in_zip([alert("a&b"), alert("good")])
        for body in (archive, archive, archive[:60]):
            site.put("/feed", body)
            await reader.look()
        assert ids(service) == ["good"]
        assert [each.document_id for each in service.dead_letters()] == [shown_url(f"{site.url}/feed") + "!/0.xml"]
        assert "zip" in service.sources()[0].error

    run(tmp_path, test, "cap")


def test_a_password_is_sent_and_shown_nowhere(tmp_path, caplog):
    async def test(service, reader, site):
        site.put("/a", "<nameless/>")
        for body in ("<whole/>", rss(item("&", link="a"), item("2", link="gone"))):
            site.put("/feed", body)
            await reader.look()
        assert {each["Authorization"] for each in site.headers} == {"Basic bWU6czNjcmV0Lw=="}
        assert ids(service) == [shown_url(f"{site.url}/feed"), f"{site.url}/a"]
        assert "s3cret" not in repr(service.settings)

    run(tmp_path, test, "cap", host="me:s3cret%2F@127.0.0.1")
    assert "s3cret" not in "".join(pages(tmp_path)) + caplog.text
    assert not any(b"s3cret" in path.read_bytes() for path in tmp_path.glob("sardonyx.db*"))


def test_a_token_in_the_query_is_sent_and_shown_nowhere(tmp_path, caplog):
    async def test(service, reader, site):
        site.put("/a", "<nameless/>")
        for body in ("<whole/>", rss(item("&", link="a?sig=s3cret"), item("2", link="gone?password=s3cret"))):
            site.put("/feed", body)
            await reader.look()
        assert sorted(site.queries) == ["password=s3cret", *["q=1&apiKey=s3cret"] * 2, "sig=s3cret"]
        assert [each[:-8] for each in ids(service)] == [f"{site.url}/***", f"{site.url}/a?sig=***"]
        assert service.sources()[0].error == f"{site.url}/gone?password=*** returned 404 Not Found"

    run(tmp_path, test, "cap", query="?q=1&apiKey=s3cret")
    assert "s3cret" not in "".join(pages(tmp_path)) + caplog.text
    assert not any(b"s3cret" in path.read_bytes() for path in tmp_path.glob("sardonyx.db*"))


@pytest.mark.parametrize("profile", ["rss", "atom", None])
def test_the_outgoing_feed_has_each_entrys_title_text_and_link(tmp_path, profile):
    joined = "Hoch\xadwasser a\u200cb\u200dc"

    async def test(service, reader, site):
        service.register(Subscription("all", "/*", stream="s"))
        for body in (
            atom("<title type='html'>Q&amp;amp;A</title><link href='a'/><summary>Ask</summary>"),
            rss(item("1", joined, "javascript:void(0)", "<description>&lt;p>Take the ferry</description>")),
        ):
            site.put("/feed", body)
            await reader.look()
        feed = ElementTree.fromstring(outgoing_feed(service, "all\x01", service.notifications(), "http://console"))
        assert [
            (each.findtext("{*}title"), each.findtext("{*}summary"), each.find("{*}link").get("href"))
            for each in feed.findall("{*}entry")
        ] == [("Q&A", "Ask", f"{site.url}/a"), (joined, "Take the ferry", "http://console/documents/2")]

    run(tmp_path, test, profile)


def test_filters_find_old_atom_and_transformations_still_construct_atom(tmp_path):
    async def test(service, reader, site):
        service.register(Subscription("one", "//atom:entry", stream="s"))
        made = Subscription("made", "<atom:entry>{//atom:title}</atom:entry>", "xquery", stream="s")
        assert not service.register_many([Subscription("many", "//atom:entry", stream="s"), made]).refused
        service.register(made)
        site.put("/feed", atom("<id>1</id>", namespace="http://purl.org/atom/ns#"))
        await reader.look()
        assert {each.subscription_id for each in service.notifications()} >= {"one", "many"}

    run(tmp_path, test, "atom")


def test_subscriptions_that_miss_the_version_of_a_feed_are_logged_once(tmp_path, caplog):
    async def test(service, reader, site):
        service.register(Subscription("new", "//atom:entry", stream="s"))
        service.register(Subscription("old", "//atom:entry", stream="s", namespaces=service.profile("s").namespaces))
        for name in "12":
            site.put("/feed", atom(f"<id>{name}</id>", namespace="http://purl.org/atom/ns#"))
            await reader.look()
        assert caplog.text.count("subscriptions such as 'old' do not bind") == 1

    run(tmp_path, test, "atom")


def test_a_linked_envelope_that_was_stored_whole_is_not_published_again(tmp_path):
    async def test(service, reader, site):
        # A release named it by its link, and each later version by a hash too.
        versions = {f"{site.url}/e": "ab", f"{site.url}/e#0123456789abcdef": "bc", "another-publisher": "d"}
        old = [Document(name, in_edxl(map(alert, names)), "s") for name, names in versions.items()]
        service.store.publish(old, service.broker)
        adopt_stored(service.references)
        for names, new in (("ab", []), ("bcd", ["d"])):
            site.put("/e", in_edxl(map(alert, names)))
            site.put("/feed", atom(f"<title>{names}</title><link href='e'/>"))
            await reader.look()
            assert (ids(service)[3:], service.sources()[0].error) == (new, None)

    run(tmp_path, test, "cap")
