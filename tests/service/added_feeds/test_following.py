"""Feeds that the operator adds, pauses and removes while the service runs."""

from datetime import timedelta

import pytest

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.profiles import Profile
from sardonyx.service.operations.backup import backup, restore
from sardonyx.service.sources.fetching import FeedPool
from sardonyx.store import feeds
from tests.service.added_feeds.conftest import add, news, poll_again, polled, running, told, until
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import on_both
from tests.support.feeds import atom, item, rss

CAP = Profile.load("cap")


def plain(site, **settings):
    """As `sardonyx serve` without settings."""
    operator = site.start(allowed_networks=(), **settings)
    operator.subscribe("all", "/*")
    return operator


@on_both
def test_a_feed_is_added_paused_resumed_and_removed(site, web):
    operator = plain(site)
    web.put("/feed", news(1, 2))
    source = add(operator, f"{web.url}/feed", notify_backlog=False, every_seconds=1)
    assert (source["title"], source["stream"], source["withheld_count"], told(operator)) == ("News", "feeds", 2, [])
    web.put("/feed", news(1, 2, 3))
    assert until(lambda: told(operator)) == ["n3"]
    path = f"/v1/sources/{source['id']}"
    paused = operator.ok("POST", f"{path}/pause")
    assert (paused["status"], paused["due_at"], running(site), site.service.sources()) == ("paused", None, [], [])
    web.put("/feed", news(1, 2, 3, 4))
    poll_again(operator, source)
    assert told(operator) == ["n3", "n4"]
    operator.ok("DELETE", path)
    assert (operator.get("/v1/sources"), running(site), site.service.sources()) == ([], [], [])
    assert len(operator.get("/v1/documents")) == 4
    assert "no source" in operator.refused(404, "DELETE", path)


@on_both
def test_feeds_and_their_pauses_outlast_a_restart(site, web):
    operator = plain(site)
    web.put("/a", news(1))
    web.put("/b", news(2))
    first, second = add(operator, f"{web.url}/a", notify_backlog=False), add(operator, f"{web.url}/b")
    operator.ok("POST", f"/v1/sources/{second['id']}/pause")
    web.put("/a", news(1, 3))
    operator = site.start(allowed_networks=())
    until(lambda: told(operator) == ["n2", "n3"])
    assert list(map(shown_url, running(site))) == [first["address"]]
    assert polled(operator, second, "paused")


def test_feeds_outlast_backup_and_restore(site, web, tmp_path):
    operator = plain(site)
    web.put("/feed", news(1))
    add(operator, f"{web.url}/feed")
    settings = site.service.settings
    backup(settings, tmp_path / "copy.db")
    site.running.close()
    site.folder = tmp_path / "new"
    restore(settings.model_copy(update={"data": site.folder / "data"}), tmp_path / "copy.db")
    web.put("/feed", news(1, 2))
    operator = site.start()
    until(lambda: told(operator) == ["n1", "n2"])


def test_an_address_is_added_to_a_stream_once(site, web):
    operator = plain(site)
    web.put("/feed", news(1))
    add(operator, f"{web.url}/feed")
    for spelling in (f" {web.url}/feed#top", web.url.replace("http://", "HTTP://me:pw@") + "/feed"):
        assert "already a source" in operator.refused(409, "POST", "/v1/sources", {"url": spelling})
    assert add(operator, f"{web.url}/feed", stream="other")["stream"] == "other"


@pytest.mark.parametrize(("notify_backlog", "expected"), [(True, ["n2", "n3"]), (False, ["n3"])])
def test_a_feed_that_is_added_again_repeats_nothing(site, web, notify_backlog, expected):
    operator = plain(site, clock=SimulatedClock(), streams={"feeds": {"keep_days": 30}})
    web.put("/feed", news(1))
    source = add(operator, f"{web.url}/feed", notify_backlog=False)
    operator.ok("DELETE", f"/v1/sources/{source['id']}")
    site.service.clock.move(timedelta(days=40))
    site.client.portal.call(site.service.tidy)
    assert operator.get("/v1/documents") == []
    web.put("/feed", news(1, 2))
    source = add(operator, f"{web.url}/feed", notify_backlog=notify_backlog)
    web.put("/feed", news(1, 2, 3))
    site.service.clock.move(timedelta(minutes=1))
    poll_again(operator, source)
    assert (told(operator), len(operator.get("/v1/documents"))) == (expected, 2)


def test_a_stream_that_was_there_before_keeps_its_documents(site, web):
    operator = plain(site, clock=SimulatedClock())
    operator.publish("old", "first", "<a/>")
    web.put("/feed", news(1))
    assert operator.ask("POST", "/sources", data={"url": f"{web.url}/feed", "stream": "old"}).status_code == 200
    polled(operator, operator.get("/v1/sources")[0])
    site.service.clock.move(timedelta(days=40))
    site.client.portal.call(site.service.tidy)
    assert len(operator.get("/v1/documents")) == 2


def test_sources_of_the_settings_are_listed_and_cannot_be_changed(site, web):
    web.put("/feed", news(1))
    operator = plain(site, streams={"news": {"sources": [{"feed": f"{web.url}/feed"}]}})
    (source,) = operator.get("/v1/sources")
    assert polled(operator, source)["is_configured"]
    for method, action in (("DELETE", ""), ("POST", "/pause"), ("POST", "/resume")):
        assert "settings file" in operator.refused(409, method, f"/v1/sources/{source['id']}{action}")
    operator.refused(409, "POST", "/v1/sources", {"url": f"{web.url}/feed", "stream": "news"})


def test_the_settings_outrank_an_added_feed_while_they_name_it(site, web):
    web.put("/feed", news(1))
    add(plain(site), f"{web.url}/feed")
    operator = site.start(streams={"feeds": {"sources": [{"feed": f"{web.url}/feed"}]}})
    assert ([each["is_configured"] for each in operator.get("/v1/sources")], len(running(site))) == ([True], 1)
    assert [each["is_configured"] for each in site.start().get("/v1/sources")] == [False]


def test_a_failing_feed_shows_why_and_holds_no_deadline_once_it_is_removed(site, web):
    operator = plain(site)
    web.put("/feed", news(1))
    source = add(operator, f"{web.url}/feed")
    web.put("/feed", "", 503)
    poll_again(operator, source)
    assert polled(operator, source, "failing")["error"] == f"{source['address']} returned 503 Service Unavailable"
    outages, now = site.service.stages.joins._timekeeper.outages, site.service.clock.now()
    outages.follow(outages.progress(), [], now)
    operator.ok("DELETE", f"/v1/sources/{source['id']}")
    outages.follow(outages.progress(), [], now)
    assert [each.until for each in outages.all(now + timedelta(days=1)) if each.source] == [now]


def test_credentials_are_used_and_never_shown(site, web, caplog):
    operator = plain(site)
    web.put("/", "<html><link rel=alternate type=application/rss+xml href='/feed?token=s3cret'>")
    web.put("/feed", news(1))
    address = web.url.replace("://", "://ann:s3cret@")
    shown = [operator.ask("POST", "/v1/sources/preview", {"url": address}).text]
    source = add(operator, address)
    assert (web.queries[-1], web.headers[-1]["Authorization"]) == ("token=s3cret", "Basic YW5uOnMzY3JldA==")
    web.put("/feed", "", 401)
    poll_again(operator, source)
    for wrong in (address, f"{address}:x", f"ftp{address[4:]}", f"{address}/{'a' * 2000}"):
        shown.append(operator.refused(422, "POST", "/v1/sources", {"url": wrong}))
    paths = (
        "/v1/sources",
        "/v1/sources.opml",
        "/sources",
        "/",
        "/health",
        "/metrics",
        "/v1/documents",
        "/v1/documents/1",
    )
    shown += [operator.ask("GET", each).text for each in paths]
    assert [each for each in (*shown, caplog.text) if "s3cret" in each or "ann:" in each] == []
    operator.ok("DELETE", f"/v1/sources/{source['id']}")
    with site.service.store.reading() as connection:
        assert connection.exec_driver_sql("SELECT url FROM sardonyx_feed").all() == [("",)]


def test_the_preview_shows_entries_and_stores_nothing(site, web):
    operator = plain(site)
    more = "<description>&lt;p>Fish &amp;amp; chips</description><pubDate>Mon, 04 May 2026 12:40:00 GMT</pubDate>"
    web.put("/feed", rss(*(item(str(each), "Q&A", more=more) for each in range(7))))
    seen = operator.ok("POST", "/v1/sources/preview", {"url": f"{web.url}/feed"})
    assert seen == {
        "url": f"{web.url}/feed", "choices": [], "title": "News", "profile": "rss", "stream": "feeds", "entry_count": 7,
        "entries": 5 * [{"title": "Q&A", "text": "Fish & chips", "timestamp": "2026-05-04T12:40:00Z"}],
        "repairs": ["bare_ampersand"],
    }  # fmt: skip
    assert (operator.get("/v1/sources"), operator.get("/v1/documents"), site.service.streams) == ([], [], {})


def test_a_site_with_several_feeds_needs_a_choice(site, web):
    operator = plain(site)
    page = """<!DOCTYPE html><head><base href="/blog/"><!-- <link type="application/rss+xml" href="old"> -->
        <link rel="alternate" type="application/json" href="/wp-json"><link rel="stylesheet" href="a.css">
        <LINK REL="alternate" TYPE="application/rss+xml" title="Caf\xe9 > news" href="rss?a=1&amp;b=2&copy=3" />
        <link href='/atom' type='application/atom+xml' rel='alternate'><link type="application/atom+xml" href="/atom">
        <link rel="alternate" type="application/rss+xml" href="javascript:alert(1)">"""
    web.put("/", page.encode("cp1252"), Content_Type="text/html; charset=windows-1252")
    choices = [
        {"url": f"{web.url}/blog/rss?a=1&b=2&copy=3", "title": "Caf\xe9 > news"},
        {"url": f"{web.url}/atom", "title": None},
    ]
    assert operator.ok("POST", "/v1/sources/preview", {"url": web.url})["choices"] == choices
    refused = operator.ask("POST", "/v1/sources", {"url": web.url})
    assert (refused.status_code, refused.json()["choices"]) == (422, choices)


@pytest.mark.parametrize(
    ("body", "status", "said"),
    [
        ("<html><p>Welcome", 200, "is a web page that names no feed"),
        ("<html><link type=application/rss+xml href=/x>", 200, "which the page names as its feed, is a web page too"),
        ("just text", 200, "is neither a feed nor a web page"),
        ("", 200, "is neither a feed nor a web page"),
        ("", 404, "returned 404"),
    ],
)
def test_what_is_no_feed_is_refused_with_the_cause(site, web, body, status, said):
    web.put("/x", body, status)
    assert said in plain(site).refused(422, "POST", "/v1/sources", {"url": f"{web.url}/x"})
    assert feeds.listed(site.service.store) == []


def test_a_page_cannot_lead_to_another_internal_address(site, web):
    operator, elsewhere = plain(site), web.url.replace("127.0.0.1", "127.0.0.2")
    web.put("/page", f"<html><link type=application/rss+xml href={elsewhere}/feed>")
    web.put("/moved", "", 302, Location=f"{elsewhere}/feed")
    for path in ("page", "moved"):
        said = operator.refused(422, "POST", "/v1/sources", {"url": f"{web.url}/{path}"})
        assert "127.0.0.2 is an internal address" in said


@pytest.mark.parametrize("kind", ["linked", "inline", "alone"])
def test_alerts_are_detected_and_get_a_stream_with_their_profile(site, web, kind):
    operator, storm = plain(site), CAP.sample("storm.xml").decode()
    web.put("/storm.xml", storm)
    inline = atom(f"<id>1</id><content type='text/xml'>{storm[storm.index('<alert') :]}</content>")
    web.put("/feed", {"linked": rss(item("1", link="/storm.xml")), "inline": inline, "alone": storm}[kind])
    assert add(operator, f"{web.url}/feed")["stream"] == "cap"
    assert operator.told("all") == [CAP.facts(storm).document_id]
    for _ in range(2):
        assert (site.service.profile("cap"), site.service.references.are_followed("cap")) == (CAP, True)
        operator.subscribe("severe", "//cap:info[cap:severity = 'Severe']", stream="cap")
        operator = site.start()


def test_a_feed_and_its_stream_must_fit(site, web):
    operator = plain(site, streams={"alerts": {"profile": "cap"}})
    web.put("/news", rss(item("1", link="/article")))
    web.put("/article", "<html><p>Text", Content_Type="text/html")
    web.put("/index", rss(item("1", link="/1")))
    web.put("/1", CAP.sample("storm.xml"))
    web.put("/empty", rss())

    def refused(path, **fields):
        return operator.refused(422, "POST", "/v1/sources", {"url": web.url + path, **fields})

    add(operator, f"{web.url}/news")
    assert ("/article", 200) not in web.asked
    assert "'alerts' takes documents of the profile cap, but the feed has entries" in refused("/news", stream="alerts")
    assert "'feeds' takes entries" in refused("/empty", stream="feeds", profile="cap")
    assert "there is no profile" in refused("/empty", profile=CAP.folder)
    assert "only the service publishes" in refused("/news", stream="notices")
    assert add(operator, f"{web.url}/index", stream="alerts")["stream"] == "alerts"
    assert add(operator, f"{web.url}/empty", profile="cap")["stream"] == "alerts"


def test_the_format_of_an_empty_feed_is_not_guessed(site, web):
    operator = plain(site, streams={"alerts": {"profile": "cap"}})
    for path in ("/a", "/b"):
        web.put(path, rss())
    for fields in ({}, {"stream": "new"}):
        refusal = operator.refused(422, "POST", "/v1/sources", {"url": f"{web.url}/a", **fields})
        assert "its format cannot be detected" in refusal
    page = operator.ask("POST", "/sources", data={"url": f"{web.url}/a"}).text
    assert "its format cannot be detected" in page
    assert "<details open><summary>More options" in page
    assert operator.get("/v1/sources") == []
    assert add(operator, f"{web.url}/a", profile="rss")["stream"] == "feeds"
    assert [add(operator, f"{web.url}/b", stream=name)["stream"] for name in ("feeds", "alerts")] == ["feeds", "alerts"]


def test_messages_have_the_title_of_an_added_feeds_entry(site, web):
    operator = plain(site)
    web.put("/feed", news(1))
    add(operator, f"{web.url}/feed")
    (notification,) = site.service.notifications()
    assert site.service.stages.facts.facts_of(None, notification).title == "Story 1"


def test_a_feed_that_is_added_later_waits_for_no_earlier_one(site, monkeypatch):
    site.start()
    pool = FeedPool(site.service.settings)
    assert max(pool.start_delay("https://a.example/", 60) for _ in range(2000)) < 60
    monkeypatch.setattr(pool, "_starting_until", 0.0)
    assert pool.start_delay("https://a.example/", 60) == 0
