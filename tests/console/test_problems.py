"""The first page names a problem, and the problem goes with its cause."""

from datetime import UTC, datetime, timedelta

from lxml import html

from sardonyx.store import tables
from tests.service.added_feeds.conftest import add, news, polled
from tests.service.added_feeds.conftest import web as web
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import site as site


def texts(user, xpath):
    return [" ".join(node.text_content().split()) for node in html.fromstring(user.get("/")).xpath(xpath)]


def problems(user):
    return texts(user, "//*[@id = 'problems']/li[position() < last()]")


def states(user):
    return texts(user, "//td[@class = 'status']")


def test_a_dead_feed_is_named_and_its_alerts_are_not_green(site, web):
    user = site.start()
    tenant = site.tenant("acme", ["feeds"])
    web.put("/a", news(1))
    web.put("/b", news(2))
    source = add(user, f"{web.url}/a")
    user.subscribe("news", "/item", stream="feeds")
    user.subscribe("orders", "/order", stream="shop")
    user.subscribe("pairs", "feeds/item[guid->a] JOIN{a = b, 1 h} shop/order[id->b]", language="xscl")
    tenant.subscribe("news", "/item")

    def check(status):
        user.ok("POST", f"/v1/sources/{source['id']}/check")
        polled(user, source, status)

    web.put("/a", "", 500)
    check("failing")
    assert problems(user) == ["✕The source “News” cannot be read"]
    assert states(user)[:3] == ["✕source failing", "✓active", "✕source failing"]
    assert (states(tenant), problems(tenant)) == (["✕source failing"], [])
    add(user, f"{web.url}/b")
    assert states(user)[0] == "!1 of 2 sources failing"

    web.put("/a", news(1))
    check("healthy")
    assert (problems(user), set(states(user))) == ([], {"✓active"})

    web.put("/a", "", 500)
    check("failing")
    site.service.stages.publishing.conditions.about(f"{web.url}/a", "feeds").event("source-loss", "A gap.")
    assert len(problems(user)) == 2
    user.ok("DELETE", f"/v1/sources/{source['id']}")
    assert (problems(user), set(states(user))) == ([], {"✓active"})


def test_a_problem_goes_when_its_alert_is_changed_or_its_subject_is_removed(site, monkeypatch):
    """The events are a minute old, since SQLite keeps the time of an edit in whole seconds."""
    now = datetime.now(UTC)
    monkeypatch.setattr(clock := SimulatedClock(), "now", lambda: now - timedelta(minutes=1))
    user = site.start(clock)
    conditions = site.service.stages.publishing.conditions
    user.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    conditions.about("hook").event("endpoint-loss", "Some were deleted.")
    for name in ("changed", "removed"):
        user.subscribe(name, "/a")
        conditions.about(name).event("subscription-warning", "It misread a number.")
    with site.service.store.writing() as connection:
        connection.execute(tables.subscription.update().values(changed_at=now - timedelta(hours=1)))
    assert len(problems(user)) == 3
    user.subscribe("changed", "/b")
    assert len(problems(user)) == 2
    user.ok("DELETE", "/v1/subscriptions/removed")
    user.ok("DELETE", "/v1/endpoints/hook")
    assert problems(user) == []


def test_an_unrecognised_document_is_a_problem_for_a_day(site):
    clock = SimulatedClock()
    user = site.start(clock, streams={"bills": {"profile": "ubl"}})
    user.publish("bills", "stray", "<note/>")
    assert problems(user) == ["!The stream bills has received 1 unrecognised document"]
    site.client.portal.call(clock.move, timedelta(hours=25))
    assert problems(user) == []
