"""Tenants have ids, streams, joins and notices of their own."""

import asyncio
import errno
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.accounts import tenants as management
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant
from tests.service.conftest import make, soon
from tests.service.receiver import receiving
from tests.service.tenants.conftest import JOIN, User, on_both

HOOK = {"url": "http://127.0.0.1:9/"}


@on_both
def test_equal_ids_are_different_things(site):
    operator = site.start()
    a, b = site.tenant("a", scopes=["subscribe"]), site.tenant("b", scopes=["subscribe"])
    for user, query in ((a, "/a"), (b, "/b"), (operator, "/*")):
        user.ok("PUT", "/v1/endpoints/hook", HOOK)
        user.subscribe("s", query, endpoint="hook")
    assert sorted(operator.publish("shop", "1", "<a/>")["subscriptions"]) == ["@a:s", "s"]
    operator.publish("shop", "2", "<b/>")
    operator.publish("private", "3", "<a/>")
    assert [user.told("s") for user in (a, b, operator)] == [["1"], ["2"], ["1", "2", "3"]]
    assert [(each["subscription_id"], each["document_id"]) for each in a.get("/v1/notifications")] == [("s", "1")]
    assert [(each["document_id"], each["notifications"]) for each in a.get("/v1/documents")] == [("2", 0), ("1", 1)]
    stored = a.get("/v1/subscriptions/s")
    assert (stored["query"], stored["stream"], stored["endpoint"]) == ("/a", "shop", "hook")
    assert [each["subscription_id"] for each in a.get("/v1/subscriptions?search=/A")] == ["s"]
    b.ok("POST", "/v1/endpoints/hook/pause")
    b.ok("DELETE", "/v1/subscriptions/s")
    assert a.get("/v1/endpoints/hook")["paused_at"] is None
    assert operator.get("/v1/endpoints/@b:hook")["paused_at"] is not None
    assert [each["subscription_id"] for each in operator.get("/v1/subscriptions")] == ["@a:s", "s"]


def test_webhooks_and_followers_have_the_tenants_ids(opened):
    async def run():
        async with opened() as service, receiving() as receiver:
            account = await management.put(service, Tenant("acme", ("shop",)))
            await endpoints.put(account, "hook", receiver.url)
            account.register(Subscription("big", "/order"), Delivery("hook"))
            service.register(Subscription("big", "/order"))
            follower = service.log.follow(scope=account.scope)
            for name in "12":
                await service.publish(Document(name, "<order/>", "shop"))
                assert [each.shown.subscription_id for each in await follower.take()] == ["big"]
            await soon(lambda: len(receiver.taken) == 2)
            assert {each["subscription_id"] for each in receiver.taken} == {"big"}

    asyncio.run(run())


def test_streams_are_limited_to_those_that_are_named(site):
    operator = site.start()
    a = site.tenant("a", ["shop", "news"], publish_streams=["inbox"])
    assert "a stream must be named; yours are 'shop', 'news', 'notices'" in a.cannot_subscribe("/*")
    assert "a stream must be named" in a.cannot_subscribe(JOIN, language="xscl")
    assert "you have no stream 'inbox'" in a.cannot_subscribe("/*", stream="inbox")
    assert "you have no stream 'bank'" in a.cannot_subscribe("bank/*->x", stream="shop", language="xscl")
    report = a.load([{"id": "1", "query": "/*", "stream": "bank"}, {"id": "2", "query": "/*", "stream": "news"}])
    assert (report["registered"], [each["subscription_id"] for each in report["refused"]]) == (1, ["1"])
    for stream in ("shop", "notices", "@a:notices"):
        assert "you may to: 'inbox'" in a.refused(403, "PUT", f"/v1/streams/{stream}/documents/1", "<a/>")
    operator.subscribe("all", "/*")
    assert a.publish("inbox", "1", "<a/>")["subscriptions"] == []
    assert (operator.told("all"), a.get("/v1/documents")) == (["1"], [])
    assert "only the service" in operator.refused(422, "PUT", "/v1/streams/@a:notices/documents/1", "<a/>")


def test_the_operator_is_held_to_a_tenants_rules_under_its_prefix(site):
    operator = site.start()
    site.tenant("a").ok("PUT", "/v1/endpoints/hook", HOOK)
    operator.ok("PUT", "/v1/endpoints/own", HOOK)
    assert "you have no stream" in operator.cannot_subscribe("/*", "@a:s", stream="bank")
    assert "same tenant" in operator.cannot_subscribe("/*", "@a:s", stream="shop", endpoint="own")
    assert "same tenant" in operator.cannot_subscribe("/*", endpoint="@a:hook")
    operator.refused(422, "PUT", "/v1/endpoints/@a:hook", {**HOOK, "owner": "own"})
    operator.refused(422, "PUT", "/v1/endpoints/@nobody:hook", HOOK)


@on_both
def test_derived_streams_reach_nobody_else(site):
    operator = site.start()
    a, b = site.tenant("a"), site.tenant("b")
    forged = "SELECT <alert/> FROM shop/*->x PUBLISH "
    assert "scope 'publish'" in site.tenant("c", scopes=["subscribe"]).cannot_subscribe(forged + "x", language="xscl")
    assert "shared stream" in site.tenant("d", ["shop", "cap"]).cannot_subscribe(forged + "cap", language="xscl")
    assert "only the service" in a.cannot_subscribe(forged + "notices", language="xscl")
    assert "you have no stream 'cap'" in a.cannot_subscribe("/*", stream="cap")
    a.subscribe("forge", forged + "cap", language="xscl")
    b.subscribe("never", "shop/never->x PUBLISH cap", language="xscl")
    assert "cycle" in a.cannot_subscribe("cap/*->x PUBLISH cap", language="xscl")
    assert "cannot have a delay" in a.cannot_subscribe("/*", stream="cap", delay_seconds=1)
    for user in (a, b, operator):
        user.subscribe("alerts", "/alert", stream="cap")
    operator.subscribe("any", "/alert")
    operator.publish("shop", "1", "<order/>")
    operator.publish("cap", "real", "<alert/>")
    (derived,) = a.get("/v1/notifications?subscription_id=alerts")
    assert (derived["stream"], derived["payload"]) == ("cap", "<alert/>")
    assert [b.told("alerts"), operator.told("alerts"), operator.told("any")] == [[], ["real"], ["real"]]
    # Nor in a program that matches with the same store.
    assert [each.subscription_id for each in site.service.store.broker().publish(Document("2", "<a/>", "shop"))] == []
    assert "remove it first" in operator.refused(422, "PUT", "/v1/tenants/a", {"streams": ["shop", "cap"]})


def test_other_streams_and_tenants_make_no_document_late(site, caplog):
    operator = site.start()
    a, b = site.tenant("a", ["shop", "weather"]), site.tenant("b", ["weather"])
    a.subscribe("j", JOIN, stream="shop", language="xscl")
    b.subscribe("j", "//rain->r[at->a] JOIN{a = b, 1 h} //sun->s[at->b]", language="xscl")
    for n in range(5):
        operator.publish("weather", f"w{n}", "<rain><at>1</at></rain>")
        for kind in ("order", "ship"):
            when = f"{datetime.now(UTC) - timedelta(seconds=30):%Y-%m-%dT%H:%M:%S.%fZ}"
            operator.publish("shop", f"{kind}{n}?timestamp={when}", f"<{kind}><sku>{n}</sku></{kind}>")
    assert a.told("j") == [f"ship{n}" for n in range(5)]
    operator.publish("shop", "late?timestamp=2020-01-01T00:00:00Z", "<order><sku>1</sku></order>")
    assert [(each["kind"], each["subscription_id"]) for each in a.get("/v1/dead-letters")] == [("late_document", None)]
    assert a.get("/v1/dead-letters")[0]["message"].endswith("raise broker.joins.lateness")
    assert "undecided" not in caplog.text
    assert b.get("/v1/dead-letters") == []


@on_both
@pytest.mark.parametrize("ending", ["clean", "crash"])
def test_joins_continue_after_a_restart_and_a_change_of_quotas(site, ending, monkeypatch):
    operator = site.start()
    a = site.tenant("a")
    operator.publish("shop", "o0", "<order><sku>0</sku></order>")
    a.subscribe("first", JOIN, language="xscl")
    operator.publish("shop", "o1", "<order><sku>1</sku></order>")
    a.subscribe("second", JOIN, language="xscl")
    site.tenant("a", join_state_bytes=10**6)
    operator.publish("shop", "o2", "<order><sku>2</sku></order>")
    if ending == "crash":
        monkeypatch.setattr(site.service.stages.joins._tenant_joins, "unsaved", list)
    operator = site.start()
    for n in range(3):
        operator.publish("shop", f"s{n}", f"<ship><sku>{n}</sku></ship>")
    assert (a.told("first"), a.told("second")) == (["s1", "s2"], ["s2"])


@on_both
def test_a_script_that_changes_a_join_loses_nothing_of_the_running_service(site, monkeypatch):
    operator = site.start()
    a = site.tenant("a")
    a.subscribe("first", JOIN, language="xscl")
    monkeypatch.setattr(
        site.service.stages.joins, "_follow_tenants", lambda *_: None
    )  # it crashes before it sees the change
    monkeypatch.setattr(site.service.stages.joins._tenant_joins, "unsaved", list)
    script = make(site.folder, store=site.store)
    operator.publish("shop", "o", "<order><sku>1</sku></order>")
    script.account("a").register(Subscription("second", JOIN, "xscl"))
    asyncio.run(script.close())
    site.start().publish("shop", "s", "<ship><sku>1</sku></ship>")
    assert (a.told("first"), a.told("second")) == (["s"], [])


def test_a_tenants_notice_makes_no_document_late_for_the_operator(site, monkeypatch):
    operator = site.start()
    site.tenant("a").subscribe("s", "/a")
    operator.subscribe("j", JOIN, language="xscl")
    site.tenant("a", [])
    site.settle()
    assert len(operator.told("@a:s")) == 1
    for seconds, kind in ((30, "order"), (20, "ship")):
        when = f"{datetime.now(UTC) - timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"
        operator.publish("shop", f"{kind}?timestamp={when}", f"<{kind}><sku>1</sku></{kind}>")
        monkeypatch.setattr(site.service.stages.joins._operator_joins, "save", lambda: None)  # as in a crash
        operator = site.start()
    assert operator.told("j") == ["ship"]


def test_joins_forget_documents_that_were_not_stored(site, monkeypatch):
    operator = site.start()
    a = site.tenant("a")
    a.subscribe("j", JOIN, language="xscl")
    operator.publish("shop", "o1", "<order><sku>1</sku></order>")
    with monkeypatch.context() as failing:
        failing.setattr("sardonyx.store.publishing.let_wait", Mock(side_effect=OSError(errno.ENOSPC, "full")))
        assert operator.ask("PUT", "/v1/streams/shop/documents/o2", "<order><sku>2</sku></order>").status_code == 507
    operator.publish_many("shop", {f"s{n}": f"<ship><sku>{n}</sku></ship>" for n in (1, 2)})
    assert a.told("j") == ["s1"]


@on_both
def test_notices_go_to_their_tenant(site):
    operator = site.start()
    a, b = site.tenant("a", ["shop", "news"]), site.tenant("b")
    for user in (a, b):
        user.subscribe("notices", "/*", stream="notices")
    operator.subscribe("any", "/*")
    a.subscribe("news", "/*", stream="news")
    a.subscribe("j", "shop/a->a[k->x] JOIN{x = y, 1 h} news/b->b[k->y]", language="xscl")
    site.tenant("a", ["shop"])
    site.settle()
    assert a.suspended() == dict.fromkeys(["news", "j"], "the operator withdrew the stream 'news'")
    assert operator.publish("news", "n1", "<b/>")["subscriptions"] == ["any"]
    (notice,) = a.get("/v1/notifications?subscription_id=notices")
    assert notice["stream"] == "notices"
    assert "The subscription news is suspended, with 1 more" in notice["payload"]
    assert "remove the cause and resume it" in notice["payload"]
    assert (len(a.told("news")), b.told("notices"), operator.told("any")) == (1, [], ["n1"])


@on_both
def test_a_removed_tenant_leaves_nothing_to_its_namesake(site):
    operator = site.start()
    a = site.tenant("a")
    a.ok("PUT", "/v1/endpoints/hook", HOOK)
    a.subscribe("s", "/*", endpoint="hook")
    a.subscribe("j", JOIN, language="xscl")
    a.subscribe("later", "/*", delay_seconds=0.001)
    feed = a.ok("POST", "/v1/feeds", {"subscription_id": "s"})["url"]
    operator.publish("shop", "o1", "<order><sku>1</sku></order>")
    assert "<entry>" in User(site, "").get(feed)
    operator.ok("DELETE", "/v1/tenants/a")
    assert [a.ask("GET", "/v1/tenant").status_code, User(site, "").ask("GET", feed).status_code] == [401, 401]
    assert [operator.get(f"/v1/{name}") for name in ("tenants", "subscriptions", "endpoints")] == [[], [], []]
    again = site.tenant("a")
    again.subscribe("j", JOIN, language="xscl")
    operator.publish("shop", "s1", "<ship><sku>1</sku></ship>")
    site.settle()
    assert again.get("/v1/notifications") == []


def test_ids_that_only_look_like_a_tenants_stay_the_operators(site):
    operator = site.start()
    site.tenant("a")
    operator.subscribe("@old:join", JOIN, language="xscl")
    operator.publish_many("any", {"o": "<order><sku>1</sku></order>", "s": "<ship><sku>1</sku></ship>"})
    assert operator.told("@old:join") == ["s"]
    assert "'@old:join', which the tenant would own" in operator.refused(422, "PUT", "/v1/tenants/old", {})


def test_an_export_of_the_operator_restores_tenants_subscriptions(site):
    operator = site.start()
    a = site.tenant("a")
    a.subscribe("j", f"{JOIN} PUBLISH pairs", language="xscl")
    a.subscribe("pairs", "/*", stream="pairs")
    lines = {"headers": {"Content-Type": "application/x-ndjson"}}
    for user in (operator, a):
        exported = user.ask("GET", "/v1/subscriptions.jsonl").text
        for name in ("j", "pairs"):
            a.ok("DELETE", f"/v1/subscriptions/{name}")
        assert user.ok("POST", "/v1/subscriptions", exported, **lines)["registered"] == 2
    operator.publish_many("shop", {"o": "<order><sku>1</sku></order>", "s": "<ship><sku>1</sku></ship>"})
    assert len(a.told("pairs")) == 1


EITHER = "//order->o[sku->a] JOIN{a = b, 1 h} //ship->s[sku->b]"


def test_a_join_does_not_carry_another_streams_document_of_the_same_id(site):
    operator = site.start()
    a = site.tenant("a")
    for user in (a, operator):
        user.subscribe("j", EITHER, stream="shop", language="xscl")
    operator.publish("shop", "42", "<ship><sku>1</sku></ship>")
    group = [Document("43", "<order><sku>1</sku></order>", "shop"), Document("42", "<salary/>", "payroll")]
    site.client.portal.call(site.service.publish_many, group)
    for user in (a, operator):
        (found,) = user.get("/v1/notifications?subscription_id=j")
        assert (found["document_id"], found["document"], found["stream"], found.get("payload")) == (
            "42",
            1,
            "shop",
            "<ship><sku>1</sku></ship>",
        )


def test_a_join_does_not_carry_a_derived_document_of_the_same_id(site):
    operator = site.start()
    a, b = site.tenant("a", publish_streams=["shop"]), site.tenant("b", ["private"])
    a.subscribe("j", EITHER, language="xscl")
    for user, name in ((b, "own"), (operator, "shared")):
        user.subscribe("j", f"private/*->x PUBLISH {name}", language="xscl")
        user.subscribe("made", "/*", stream=name)
    site.tenant("c", ["shared"]).subscribe("made", "/*")
    operator.publish("private", "1", "<salary/>")
    for n, name in enumerate((*b.told("made"), *operator.told("made"))):
        a.publish_many("shop", {name: f"<ship><sku>{n}</sku></ship>"})
        a.publish("shop", f"o{n}", f"<order><sku>{n}</sku></order>")
    ships = [("shop", f"<ship><sku>{n}</sku></ship>") for n in range(2)]
    assert [(each["stream"], each.get("payload")) for each in a.get("/v1/notifications")] == ships
    assert "<salary/>" in operator.get("/v1/notifications?subscription_id=@c:made")[0]["payload"]


def test_a_tenant_cannot_take_the_prefix_of_a_stream(site):
    operator = site.start(streams={"@b:feed": {}})
    operator.publish("@a:inbox", "1", "<a/>")
    for name, stream in (("a", "@a:inbox"), ("b", "@b:feed")):
        assert stream in operator.refused(422, "PUT", f"/v1/tenants/{name}", {})
