"""Reads, subscriptions and stored notifications are bounded in bytes, and charged to their tenant."""

import sqlite3
from contextlib import closing
from datetime import timedelta
from xml.etree import ElementTree

import pytest
import sqlalchemy as sa

from sardonyx.service.tenants.sizes import subscription_bytes
from sardonyx.store import tables
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import on_both

COPY = {"query": "<r>{/*}</r>", "language": "xquery"}
SHOP = {"streams": {"shop": {}}}


def large(mark, size):
    return f"<a>{mark}é{'x' * size}</a>"


def copies(count, **fields):
    return [{"id": f"s{at:03}", **COPY, **fields} for at in range(count)]


def usage(user):
    return user.get("/v1/tenant")["usage"]


def column(site, column):
    with site.service.store.reading() as connection:
        return connection.scalars(sa.select(column)).all()


def as_of_an_earlier_release(site):
    with site.service.store.writing() as connection:
        connection.execute(sa.update(tables.subscription).values(size_bytes=None))


@on_both
def test_pages_stories_and_feeds_are_whole_with_a_small_buffer(site):
    operator = site.start(**SHOP)
    acme = site.tenant("acme", buffered_bytes=100_000)
    acme.load([*copies(6), {"id": "filter", "query": "/a"}])
    sizes = [10, 400_000, 5_000, 1_500_000, 50_000]
    for at, size in enumerate(sizes):
        operator.publish("shop", at, large(at, size))
    results = [f"<r>{large(at, size)}</r>" for at, size in enumerate(sizes)]
    expected = [each for result in results for each in (None, *6 * [result])]

    assert [each.get("result") for each in acme.get("/v1/notifications?limit=1000")] == expected
    assert [each.get("result") for each in acme.get("/v1/notifications?limit=24&after=2")] == expected[2:26]
    story = acme.get("/v1/documents/4/story")
    assert [each["result"] for each in story["notifications"]] == expected[21:28]
    assert story["document"]["document_id"] == "3"
    feed = ElementTree.fromstring(acme.get("/v1/feed.atom?subscription_id=s001"))
    assert [each.text for each in feed.iterfind("{*}entry/{*}summary")] == results[::-1]

    found, query, pages = [], "?max_bytes=900000", 0
    while query:
        response = acme.ask("GET", f"/v1/notifications{query}")
        assert len(response.json()) == 1 or len(response.content) < 1_000_000
        found += [each.get("result") for each in response.json()]
        query, pages = response.links.get("next", {}).get("url"), pages + 1
    assert (found, pages > 6) == (expected, True)
    assert usage(acme)["buffered_bytes"] == 0


@on_both
def test_long_lists_of_subscriptions_are_whole(site):
    operator = site.start()
    queries = [f"/a[@b = '{at}{'x' * (300_000 if at % 2 else 1)}']" for at in range(12)]
    operator.load([{"id": f"s{at}", "query": query} for at, query in enumerate(queries)])
    assert [len(part) for part, _ in site.service.subscription_parts()] == [7, 5]
    assert [each["query"] for each in operator.get("/v1/subscriptions")] == queries
    assert [each["query"] for each in operator.get("/v1/subscriptions?limit=9&search=/a")] == queries[:9]
    assert operator.ask("GET", "/v1/subscriptions.jsonl").text.count("\n") == 12
    assert "after=7" in operator.get("/subscriptions")


def test_followers_lose_nothing_with_a_small_buffer(site):
    operator = site.start(**SHOP)
    acme = site.tenant("acme", buffered_bytes=100_000)
    acme.load(copies(3))
    service, call = site.service, site.client.portal.call
    account = service.account("acme")
    follower = call(lambda: service.log.follow(scope=account.scope))
    sizes = [10, 20_000, 60_000, 300_000, 10]
    for at, size in enumerate(sizes):
        operator.publish("shop", at, large(at, size))
    found = []
    while len(found) < 15:
        entries = call(follower.take)
        assert len(entries) == 1 or account.buffer.used <= 100_000
        found += [each.shown.result for each in entries]
    assert found == [f"<r>{large(at, size)}</r>" for at, size in enumerate(sizes) for _ in range(3)]
    call(follower.close)
    assert account.buffer.used == 0


@on_both
def test_the_size_of_subscriptions_and_endpoints(site):
    site.start(**SHOP, allowed_networks=["127.0.0.0/8"])
    acme, query = site.tenant("acme", subscription_bytes=80_000), f"/a[@b = '{'x' * 280}']"
    size = subscription_bytes({"subscription_id": "@acme:s0", "query": query, "stream": "shop"})
    report = acme.load([{"id": f"s{at}", "query": query} for at in range(10)])
    assert (report["registered"], usage(acme)["subscription_bytes"]) == (8, 8 * size)
    assert all("quotas.subscription_bytes allows 80,000" in each["message"] for each in report["refused"])
    assert "quotas.subscription_bytes" in acme.cannot_subscribe(query)
    assert f"{8 * size:,}" in acme.get("/tenant")
    acme.subscribe("s0", query.replace("x", "y"))
    hook = {"url": "http://127.0.0.1:9/", "headers": {"X-A": 3000 * "a", "X-B": 3000 * "b"}}
    assert "quotas.subscription_bytes" in acme.refused(422, "PUT", "/v1/endpoints/e", hook)
    acme.ok("DELETE", "/v1/subscriptions/s1")
    acme.ok("PUT", "/v1/endpoints/e", hook)
    assert usage(acme)["subscription_bytes"] > 7 * size + 6000


NAMES = "|".join(f"p:n{at}" for at in range(1000))
URI = "urn:" + 4000 * "u"


@pytest.mark.parametrize(
    "draft",
    [
        {"query": f"/a[contains(., '{'x' * 300_000}')]"},
        {"query": NAMES, "namespaces": {"p": URI}},
        {"query": f"declare namespace p = '{URI}'; <r>{{{NAMES}}}</r>", "language": "xquery"},
    ],
    ids=["text", "bound URI", "declared URI"],
)
def test_a_query_that_compiles_to_too_much_is_refused_everywhere(site, draft):
    site.start(**SHOP)
    acme = site.tenant("acme")
    details = [
        acme.refused(422, "PUT", "/v1/subscriptions/s", draft),
        acme.refused(422, "POST", "/v1/backtest", {"draft": draft}),
        acme.refused(422, "POST", "/v1/explain", {"draft": draft, "payload": "<a/>"}),
        acme.load([{"id": "s", **draft}, {"id": "small", "query": "/a"}])["refused"][0]["message"],
    ]
    assert all("quotas.subscription_bytes" in each for each in details)
    assert [each["subscription_id"] for each in acme.get("/v1/subscriptions")] == ["small"]


def test_a_long_query_is_not_explained(site):
    site.start(**SHOP)
    acme, query = site.tenant("acme"), f"/a[@b = '{'x' * 40_000}']"
    acme.subscribe("long", query)
    assert "not explained" in acme.refused(422, "POST", "/v1/explain", {"subscription_id": "long", "payload": "<a/>"})
    assert "not explained" in acme.ok("POST", "/try", data={"query": query, "pasted": "<a/>", "stream": "shop"})


def test_what_is_stored_keeps_working_beyond_the_new_quotas(site):
    operator = site.start(**SHOP)
    acme, rows = site.tenant("acme"), copies(4)
    acme.load(rows)
    as_of_an_earlier_release(site)
    acme.subscribe("new", **COPY)
    operator = site.start(**SHOP, quotas={"subscription_bytes": 1000, "notification_bytes_per_day": 1000})
    assert operator.publish("shop", "d", large(0, 500_000))["subscriptions"] == [f"@acme:{r['id']}" for r in rows]
    assert None not in column(site, tables.notification.c.result)
    assert acme.ok("POST", "/v1/explain", {"subscription_id": "s000", "payload": "<a/>"})["matched"]
    assert acme.load(rows)["registered"] == 4
    assert "quotas.subscription_bytes" in acme.cannot_subscribe("/a")


def test_a_tenants_copies_are_stored_once_and_the_others_stay_in_their_rows(site):
    operator = site.start(SimulatedClock(), **SHOP)  # usage drains as time passes
    acme, other, document = site.tenant("acme"), site.tenant("other"), large(0, 100_000)
    for user, count in ((acme, 50), (other, 3), (operator, 20)):
        user.load(copies(count))
    operator.publish("shop", "d", document)
    assert [each["result"] for each in operator.get("/v1/notifications")] == 73 * [f"<r>{document}</r>"]
    with closing(sqlite3.connect(site.service.settings.store_url)) as database:
        empty = database.execute("SELECT DISTINCT substr(subscription_id, 1, 6) FROM notification WHERE result IS NULL")
        assert empty.fetchall() == [("@acme:",)]
    assert 100_000 < usage(acme)["notification_bytes_per_day"] < 120_000
    assert 290_000 < usage(other)["notification_bytes_per_day"] < 310_000


@on_both
@pytest.mark.parametrize("delay", [None, 1e-6])
@pytest.mark.usefixtures("only_settle")
def test_a_tenant_over_its_quota_is_told_and_nobody_else_loses_anything(site, delay):
    operator = site.start(**SHOP)
    acme, other = site.tenant("acme", notification_bytes_per_day=130_000), site.tenant("other")
    for user in (acme, other, operator):
        user.subscribe("copy", **COPY, delay_seconds=delay)
        user.subscribe("filter", "/a", delay_seconds=delay)
    names = [f"d{at}" for at in range(25)]
    operator.publish_many("shop", {name: large(name, 50_000) for name in names})
    site.settle()
    site.settle()

    assert [other.told("copy"), operator.told("copy"), acme.told("filter")] == [names, names, names]
    letters = acme.get("/v1/dead-letters")[::-1]
    # The backlog of a delayed subscription came before its suspension.
    refused = names[2:5] if delay is None else names[2:]
    assert [(each["document_id"], each["kind"]) for each in letters] == [(name, "quota") for name in refused]
    assert "quotas.notification_bytes_per_day" in acme.suspended()["copy"]
    *told, notice = acme.get("/v1/notifications?subscription_id=copy")
    assert ([each["document_id"] for each in told], notice["stream"]) == (names[:2], "notices")
    text = acme.get(f"/v1/documents/{notice['document']}")
    assert ("waited for its delay" in text) == bool(delay)

    assert "were not matched" in acme.subscribe("copy", **COPY, delay_seconds=None)["warnings"][0]
    retry = f"/v1/dead-letters/{letters[0]['number']}"
    assert "quotas.notification_bytes_per_day" in acme.refused(422, "POST", retry)
    operator.ok("PUT", "/v1/tenants/acme", {"quotas": {"notification_bytes_per_day": 10**6}})
    assert acme.ok("POST", retry)["subscriptions"] == ["copy"]
    assert acme.told("copy")[-1] == "d2"


@on_both
def test_held_results_reach_the_log_in_order(site):
    operator = site.start(**SHOP)
    acme = site.tenant("acme")
    acme.subscribe("late", **COPY, delay_seconds=timedelta(hours=1).total_seconds())
    operator.publish_many("shop", {name: f"<a>{name}</a>" for name in "bac"})
    acme.subscribe("late", **COPY, delay_seconds=None)
    operator.publish("shop", "d", "<a>d</a>")
    assert [each["result"] for each in acme.get("/v1/notifications")] == [f"<r><a>{n}</a></r>" for n in "bacd"]


def test_dead_letters_are_short_and_charged(site):
    operator = site.start(**SHOP)
    acme = site.tenant("acme", notification_bytes_per_day=1000)
    acme.subscribe("fails", "<r>{error((), string(/*))}</r>", language="xquery")
    for at in range(5):
        operator.publish("shop", at, large(at, 100_000))
    assert [len(each) <= 2000 for each in column(site, tables.dead_letter.c.message)] == 3 * [True]
    assert "quotas.notification_bytes_per_day" in acme.suspended()["fails"]


def test_a_story_says_what_it_leaves_out(site):
    operator = site.start(**SHOP)
    fails = {"query": "<r>{xs:integer(/a)}</r>", "language": "xquery"}
    operator.load([{"id": f"s{at}", **({"query": "/a"} if at > 100 else fails)} for at in range(1102)])
    operator.publish("shop", "long", "<a>x</a>")
    operator.publish("shop", "short", "<b/>")
    story = operator.get("/v1/documents/1/story")
    assert (len(story["notifications"]), story["shortened"]) == (1000, ["dead_letters", "notifications"])
    assert "Only the first dead letters and notifications" in operator.get("/documents/1")
    assert operator.get("/v1/documents/2/story")["shortened"] == []


def test_a_cursor_that_is_no_number_is_refused(site):
    assert site.start().ask("GET", "/v1/events", headers={"Last-Event-ID": "12a"}).status_code == 422
