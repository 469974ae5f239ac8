"""Pausing, renaming and editing a subscription, through the API and the console."""

import errno
import json
import time

import pytest

from sardonyx.service.accounts import moving
from sardonyx.store import suspension
from sardonyx.store.service.delivery.redirecting import redirect
from tests.service.channels.conftest import mailbox as mailbox
from tests.service.tenants.conftest import JOIN, User, on_both
from tests.service.tenants.conftest import only_settle as only_settle
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import Visitor, text_of

ONE = "/v1/subscriptions/a%2Fb"


def until(is_true):
    end = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < end
        time.sleep(0.02)


def article(title):
    item = f"<item><title>{title}</title><guid>{title}</guid></item>"
    return f"<rss version='2.0'><channel><title>Blog</title>{item}</channel></rss>"


@on_both
@pytest.mark.usefixtures("only_settle")
def test_a_pause_lasts_until_it_is_resumed(site):
    operator = site.start()
    user = site.tenant("acme")
    user.subscribe("a%2Fb", "/a", once_per="/a/@k", display_name="Orders")
    user.subscribe("slow", "/a", delay_seconds=0.001)
    operator.publish("shop", "before", "<a k='1'/>")
    for path in (ONE, ONE, "/v1/subscriptions/slow"):
        user.ok("POST", f"{path}/pause")
    assert "it is paused" in str(user.subscribe("a%2Fb", "//a", once_per="/a/@k")["warnings"])
    assert "it is paused" in str(user.load([{"id": "a/b", "query": "/a[@k]"}])["warnings"])
    operator = site.start()
    operator.publish("shop", "during", "<a k='2'/>")
    site.settle()
    state = user.get(ONE)
    assert (state["paused"], state["suspended_at"], state["display_name"]) == (True, None, "Orders")
    assert [each["subscription_id"] for each in user.get("/v1/subscriptions?paused=true&search=order")] == ["a/b"]
    assert (user.suspended(), user.get("/v1/documents?stream=notices")) == ({}, [])
    assert "sardonyx_subscriptions_suspended 0" in operator.get("/metrics")
    assert "it was paused" in str(user.ok("POST", f"{ONE}/resume")["warnings"])
    user.ok("PATCH", "/v1/subscriptions/slow", {"paused": False})
    user.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    user.ok("PATCH", ONE, {"display_name": "New orders", "endpoint": "hook"})
    for name, key in (("repeat", 1), ("after", 2)):
        operator.publish("shop", name, f"<a k='{key}'/>")
    time.sleep(0.002)
    site.settle()
    assert (user.told("a%2Fb"), user.told("slow")) == (["before", "after"], ["before", "repeat", "after"])
    assert user.get(ONE).items() >= {"number": state["number"], "query": "/a[@k]", "paused": False}.items()
    for path in ("/v1/subscriptions/none/pause", "/v1/subscriptions/none/resume"):
        user.refused(404, "POST", path)
    user.refused(404, "PATCH", "/v1/subscriptions/none", {"paused": True})


@on_both
def test_a_refused_row_that_is_off_pauses_only_a_subscription_of_its_account(site):
    operator = site.start()
    user = site.tenant("acme")
    key = {"name": "writer", "scopes": ["read", "subscribe"], "tenant": None}
    writer = User(site, operator.ok("POST", "/v1/keys", key)["key"])
    faults = {"query": {"query": "/a["}, "cell": {"delay_seconds": "soon"}, "endpoint": {"endpoint": "none"}}
    for name in (*faults, "edited"):
        user.subscribe(name, "/a")
        operator.subscribe(name, "/a")
    rows = [{"id": name, "query": "/a", "enabled": False, **fields} for name, fields in faults.items()]
    assert writer.load([row | {"id": f"@acme:{row['id']}"} for row in rows])["refused_count"] == 3
    assert user.get("/v1/subscriptions?paused=true") == []
    assert user.load(rows)["refused_count"] == 3
    user.cannot_subscribe("/a[", "edited", paused=True)
    assert sorted(operator.publish("shop", "d", "<a/>")["subscriptions"]) == [
        "@acme:edited",
        *sorted([*faults, "edited"]),
    ]


def test_an_import_says_that_it_ends_a_suspension(site):
    user = site.start()
    rows = [{"id": name, "query": "/a"} for name in ("costly", "cheap")]
    user.load(rows)
    with site.service.store.writing() as connection:
        suspension.suspend(connection, {"costly": "it costs too much"}, site.service.clock.now(), None)
    (warning,) = user.load(rows)["warnings"]
    assert ("costly" in warning, "it was suspended" in warning, user.suspended()) == (True, True, {})
    assert user.load(rows)["warnings"] == []


def test_an_export_keeps_pauses_and_names(site):
    user = site.start()
    user.subscribe("one", "/a", display_name="Bestellungen, groß", paused=True)
    user.subscribe("two", "/a")
    rows = [json.loads(line) for line in user.ask("GET", "/v1/subscriptions.jsonl").text.splitlines()]

    def states():
        return [(each["display_name"], each["paused"]) for each in user.get("/v1/subscriptions")]

    user.ok("DELETE", "/v1/subscriptions/one")
    user.ok("PATCH", "/v1/subscriptions/two", {"paused": True, "display_name": "Second"})
    user.load(rows)
    assert states() == [(None, False), ("Bestellungen, groß", True)]
    assert user.publish("shop", "d", "<a/>")["subscriptions"] == ["two"]
    assert [each["subscription_id"] for each in user.get("/v1/subscriptions?search=bestell")] == ["one"]
    text = f"id,query,paused,display_name\none,/a,,\ntwo,/a,maybe,\nthree,/a,,{'x' * 201}\n"
    report = user.ok("POST", "/v1/subscriptions", text, headers={"Content-Type": "text/csv"})
    assert [each["message"].split()[0] for each in report["refused"]] == ["paused", "display_name"]
    assert states() == [(None, False), (None, False)]
    assert "one line" in user.refused(422, "PATCH", "/v1/subscriptions/one", {"display_name": "a\r\nBcc: b"})


@on_both
def test_a_corrected_address_gets_the_missed_matches_under_the_new_name(site, mailbox):
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user" if "anna" in address else None
    channels = {"mail": {"url": mailbox.url()}}
    user = site.start(channels=channels, streams={"news": {"profile": "rss"}})
    visitor = Visitor(site, user.key)
    form = {"stream": "news", "to": "channel:mail", "once": "on", "do": "save"}
    visitor.post("/alerts/new", words="rust", address="anna@example.org", **form)
    visitor.post("/alerts/new", words="zig", address="ana@example.org", **form)
    for title in ("Rust 1", "Rust 2", "Zig 1"):
        user.publish("news", title, article(title))
    until(lambda: mailbox.mails and user.get("/v1/endpoints/anna-example.org")["paused_at"])
    page = visitor.post("/alerts/new", changes="rust", words="rust OR go", address="ana@example.org", **form)
    assert '<h1 dir="auto">rust OR go</h1>' in page.text
    until(lambda: len(mailbox.mails) == 2)
    assert mailbox.subjects() == ["Zig 1", "Rust 1 (and 1 more)"]
    assert mailbox.mails[1].text.count("Subscription: rust OR go\n") == 2
    assert user.told("rust") == ["Rust 1", "Rust 2"]
    assert [each["endpoint_id"] for each in user.get("/v1/endpoints")] == ["ana-example.org"]
    user.publish("news", "again", article("Rust 1"))
    assert user.get("/v1/subscriptions/rust")["suppressed_count"] == 1

    assert "Languages" in text_of(visitor.post("/rename-subscription/rust", name=" Languages "))
    assert "Earlier matches are still delivered" in text_of(visitor.post("/pause-subscription/rust"))
    assert 'value="Languages"' in visitor.get("/alerts/new?alert=rust").text
    visitor.post("/alerts/new", changes="rust", words="go", name="Languages", address="ana@example.org", **form)
    assert "Languages go in titles and texts ○paused" in visitor.read("/subscriptions?suspended=true")
    assert "<title>Languages</title>" in user.get("/v1/feed.atom?subscription_id=rust")
    visitor.post("/subscriptions/rust")
    assert user.publish("news", "go", article("Go 1"))["subscriptions"] == ["rust"]


def add_paused(user, *names):
    for name in names:
        user.ok("PUT", f"/v1/endpoints/{name}", {"url": "http://127.0.0.1:9/"})
        user.ok("POST", f"/v1/endpoints/{name}/pause")


@on_both
@pytest.mark.usefixtures("only_settle")
def test_waiting_matches_follow_a_new_endpoint(site):
    operator = site.start()
    user = site.tenant("acme")
    add_paused(user, "old", "older", "new")
    user.subscribe("made", "<b>{/a}</b>", language="xquery", endpoint="old")
    user.subscribe("slow", "/a", endpoint="old", delay_seconds=0.001)
    for name in ("put", "row", "refused", "cleared"):
        user.subscribe(name, "/a", endpoint="old")
    user.subscribe("other", "/a", endpoint="older")
    operator.publish("shop", "d", "<a/>")
    (before,) = user.get("/v1/notifications?subscription_id=made")
    for name in ("made", "slow"):
        user.ok("PATCH", f"/v1/subscriptions/{name}", {"endpoint": "new"})
    user.subscribe("put", "/a", endpoint="new")
    user.subscribe("cleared", "/a", endpoint=None)
    rows = [{"id": name, "query": "/a", "endpoint": "new"} for name in ("row", "other")]
    refused = {"id": "refused", "query": "/a", "endpoint": "new", "once_per_seconds": 5}
    assert user.load([*rows, refused])["refused_count"] == 1
    site.settle()
    endpoints = {each.subscription_id: each.endpoint for each in site.service.account("acme").notifications()}
    moved = dict.fromkeys(("made", "slow", "put", "row", "other"), "new")
    assert endpoints == moved | {"refused": "old", "cleared": "old"}
    (after,) = user.get("/v1/notifications?subscription_id=made")
    assert after == before | {"number": after["number"]}


@pytest.mark.usefixtures("only_settle")
def test_a_put_keeps_the_stream_and_the_endpoint_that_it_omits(site):
    def put(**fields):
        user.ok("PUT", "/v1/subscriptions/s", fields)
        return [user.get("/v1/subscriptions/s")[name] for name in ("stream", "endpoint", "once_per")]

    user = site.start()
    add_paused(user, "partner")
    assert put(query="/a", stream="public", endpoint="partner", once_per="/a/@k") == ["public", "partner", "/a/@k"]
    assert put(query="//a") == ["public", "partner", "/a/@k"]
    assert user.publish("internal", "secret", "<a/>")["subscriptions"] == []
    assert put(query="//a", endpoint=None, once_per=None) == ["public", None, None]
    assert put(query="//a", stream=None) == [None, None, None]


@pytest.mark.usefixtures("only_settle")
def test_a_put_keeps_the_options_that_withhold_notifications(site):
    user = site.start(streams={"alerts": {"profile": "cap"}})
    options = {"area": {"type": "Point", "coordinates": [9.5, 47.5]}, "once_per": "/*/@k", "once_per_seconds": 60}
    options |= {"delay_seconds": 3600, "expect_every_seconds": 7200}
    user.subscribe("s", "/cap:alert", stream="alerts", **options)
    user.subscribe("s", "//cap:info")
    assert user.get("/v1/subscriptions/s").items() >= options.items()
    user.subscribe("s", "//cap:info", area=None, once_per=None)
    cleared = dict.fromkeys(("area", "once_per", "once_per_seconds"))
    assert user.get("/v1/subscriptions/s").items() >= (options | cleared).items()


@pytest.mark.usefixtures("only_settle")
def test_a_form_that_changes_a_removed_subscription_does_not_bring_it_back(site):
    user = site.start()
    user.subscribe("s", "/a")
    user.ok("DELETE", "/v1/subscriptions/s")
    visitor = Visitor(site, user.key)
    form = {"query": "//a", "changes": "s", "do": "save"}
    assert "no such subscription" in text_of(visitor.post("/try", subscription_id="s", **form))
    visitor.post("/try", subscription_id="copy", **form)
    assert [each["subscription_id"] for each in user.get("/v1/subscriptions")] == ["copy"]


@pytest.mark.usefixtures("only_settle")
def test_a_put_keeps_the_schedule_and_the_owner_that_it_omits(site):
    def put(**fields):
        state = user.ok("PUT", "/v1/endpoints/daily", fields)
        return [state[name] for name in ("digest_at", "quiet_hours", "time_zone", "owner")], user.get(
            "/v1/subscriptions"
        )

    user = site.start()
    add_paused(user, "desk")
    url = "http://127.0.0.1:9/token"
    first = put(url=url, digest_at=["08:00"], quiet_hours="22:00-07:00", time_zone="Asia/Tokyo", owner="desk")
    assert first[0] == [["08:00"], "22:00-07:00", "Asia/Tokyo", "desk"]
    assert put(url=f"{url}2") == first
    masked = user.get("/v1/endpoints/daily")["url"]
    assert put(url=masked, digest_at=None, owner=None) == ([[], "22:00-07:00", "Asia/Tokyo", None], [])
    assert put(url=masked, quiet_hours=None) == ([[], None, None, None], [])
    assert masked != site.service.endpoint("daily").url == f"{url}2"


@on_both
@pytest.mark.usefixtures("only_settle")
def test_an_endpoint_with_a_backlog_is_removed_only_on_request(site):
    user = site.start()
    add_paused(user, "now", "later", "page")
    for name in ("now", "later", "page"):
        user.subscribe(name, "/a", endpoint=name, delay_seconds=3600 if name == "later" else None)
    user.publish("shop", "d", "<a/>")
    for name in ("now", "later", "page"):
        user.ok("DELETE", f"/v1/subscriptions/{name}")
        assert "still wait for the endpoint (1)" in user.refused(409, "DELETE", f"/v1/endpoints/{name}")
    for name in ("now", "later"):
        assert user.ok("DELETE", f"/v1/endpoints/{name}?discard=true") == {"undelivered": 1}
    add_paused(user, "later")
    assert user.ok("DELETE", "/v1/endpoints/later") == {"undelivered": 0}
    visitor = Visitor(site, user.key)
    assert "notifications still wait" in text_of(visitor.post("/endpoints/page/remove"))
    visitor.post("/endpoints/page/remove", discard="true")
    assert user.get("/v1/endpoints") == []


@on_both
@pytest.mark.usefixtures("only_settle")
def test_a_new_endpoint_cannot_replay_the_notifications_of_a_removed_namesake(site, monkeypatch):
    monkeypatch.setattr("sardonyx.store.service.delivery.endpoints._AT_A_TIME", 1)
    user = site.start()
    add_paused(user, "hook", "other")
    for name in ("hook", "other"):
        user.subscribe(name, "/a", endpoint=name)
    for name in ("d", "e"):
        user.publish("shop", name, "<a/>")
    user.ok("DELETE", "/v1/subscriptions/hook")
    user.ok("DELETE", "/v1/endpoints/hook?discard=true")
    add_paused(user, "hook", "other")
    assert user.ok("POST", "/v1/endpoints/hook/resume", {"after": 0})["waiting"] == 0
    logged = sorted((each.subscription_id, each.endpoint or "") for each in site.service.notifications())
    assert logged == [("hook", ""), ("hook", ""), ("other", "other"), ("other", "other")]


@on_both
@pytest.mark.usefixtures("only_settle")
def test_an_endpoint_changes_together_with_its_waiting_matches_or_not_at_all(site, monkeypatch):
    def fail(connection, moves):
        redirect(connection, moves)
        raise OSError(errno.ENOSPC, "the disk is full")

    def endpoints():
        return [site.service.subscription("s").endpoint, *(each.endpoint for each in site.service.notifications())]

    operator = site.start()
    add_paused(operator, "old", "new")
    operator.subscribe("s", "/a", endpoint="old")
    operator.publish("shop", "d", "<a/>")
    operator.refused(422, "PATCH", "/v1/subscriptions/s", {"endpoint": "new", "query": "/a["})
    with monkeypatch.context() as patch:
        patch.setattr(moving, "redirect", fail)
        operator.refused(507, "PATCH", "/v1/subscriptions/s", {"endpoint": "new"})
    assert endpoints() == ["old", "old"]
    operator.ok("PATCH", "/v1/subscriptions/s", {"endpoint": "new"})
    assert endpoints() == ["new", "new"]


@on_both
def test_matches_that_follow_a_new_endpoint_count_once(site):
    user = site.start()
    for name in ("old", "new"):
        user.ok("PUT", f"/v1/endpoints/{name}", {"url": "http://127.0.0.1:9/"})
        user.ok("POST", f"/v1/endpoints/{name}/pause")
    user.subscribe("pairs", JOIN, language="xscl", endpoint="old")  # a join keeps its count when it is edited

    def count():
        until(lambda: site.service.stages.log.end == user.get("/v1/notifications")[-1]["number"])
        site.client.portal.call(site.service.watch)
        return user.get("/v1/subscriptions/pairs")["match_count"]

    user.publish("shop", "o", "<order><sku>K</sku></order>")
    user.publish("shop", "counted", "<ship><sku>K</sku></ship>")
    assert count() == 1
    user.publish("shop", "uncounted", "<ship><sku>K</sku><late/></ship>")
    user.ok("PATCH", "/v1/subscriptions/pairs", {"endpoint": "new"})
    assert (count(), [each.endpoint for each in site.service.notifications()]) == (2, ["new", "new"])


def test_correcting_an_endpoint_on_its_page_ends_the_pause_that_failures_caused(site, mailbox):
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user" if "anna" in address else None
    user = site.start(channels={"mail": {"url": mailbox.url()}})
    user.ok("PUT", "/v1/endpoints/me", {"channel": "mail", "recipient": "anna@example.org"})
    user.subscribe("all", "/a", endpoint="me")
    user.publish("shop", "d", "<a/>")
    until(lambda: user.get("/v1/endpoints/me")["paused_at"])
    Visitor(site, user.key).post("/endpoints/me/change", channel="mail", recipient="ana@example.org")
    until(lambda: mailbox.mails)
    assert mailbox.mails[0].recipients == ["ana@example.org"]
