"""Quotas, and who pays for a cost."""

from datetime import timedelta

import pytest

from sardonyx import Broker
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import COSTLY, JOIN, on_both, order

SMALL = {"broker": {"limits": {"cost_limit": 2_000_000}}, "quotas": {"cost_limit": 200_000}}
DUPLICATE = "/order/item[sku = preceding-sibling::item/sku]"
MIDDLING = "/order/item[preceding-sibling::item[concat(position(), 'x{}') = sku]]"
TRIPLES = "for $a in //*, $b in //*, $c in //* where count($a | $b | $c) > 3 return $a"
ORDER = order(60)


def test_counts_and_windows_name_their_quota(site):
    operator = site.start(quotas={"subscriptions": 3})
    a = site.tenant("a", endpoints=1, keys=2)
    assert "quotas.join_window_seconds allows 7,776,000" in a.cannot_subscribe(
        JOIN.replace("1 h", "INF"), language="xscl"
    )
    assert "7,862,400 s is too long" in a.cannot_subscribe(JOIN.replace("1 h", "91 d"), language="xscl")
    a.subscribe("0", "/a")
    report = a.load([{"id": str(n), "query": "/b"} for n in range(5)])
    assert [(each["subscription_id"], each["kind"]) for each in report["refused"]] == [("3", "quota"), ("4", "quota")]
    assert "quotas.subscriptions allows 3" in a.cannot_subscribe("/c")
    a.subscribe("0", "/c")
    for _ in range(2):
        a.ok("PUT", "/v1/endpoints/1", {"url": "http://127.0.0.1:9/"})
    assert "quotas.endpoints allows 1" in a.refused(422, "PUT", "/v1/endpoints/2", {"url": "http://127.0.0.1:9/"})
    a.ok("POST", "/v1/keys", {"name": "second", "scopes": ["read"]})
    assert "quotas.keys allows 2" in a.refused(422, "POST", "/v1/keys", {"name": "third", "scopes": ["read"]})
    usage = {"subscriptions": 3, "joins": 0, "endpoints": 1, "keys": 2, "event_streams": 0, "join_state_bytes": 0}
    usage |= {"subscription_bytes": 357, "notification_bytes_per_day": 0, "buffered_bytes": 0, "feeds": 0}
    assert a.get("/v1/tenant")["usage"] == usage
    assert operator.load([{"id": str(n), "query": "/b"} for n in range(5)])["registered"] == 5
    assert operator.ok("PUT", "/v1/tenants/a", {"quotas": {}})["streams"] == ["shop"]
    assert a.refused(413, "PUT", "/v1/subscriptions/0", {"query": 2**20 * "a"}).endswith("send less")
    assert "quotas.subs is not a setting" in operator.refused(422, "PUT", "/v1/tenants/a", {"quotas": {"subs": 1}})


def test_rates_are_429_for_the_tenant_alone(site):
    clock = SimulatedClock()
    site.start(clock)
    a, b = site.tenant("a", requests_per_second=0.5), site.tenant("b", cpu_seconds_per_minute=0.001, event_streams=0)
    responses = [a.ask("GET", "/v1/subscriptions") for _ in range(6)]
    assert [each.status_code for each in responses] == [200] * 5 + [429]
    assert responses[-1].headers["Retry-After"] == "2"
    assert "quotas.requests_per_second allows 0.5" in responses[-1].json()["detail"]
    b.load([{"id": str(n), "query": f"/b[c = {n}]"} for n in range(2000)])
    assert "quotas.cpu_seconds_per_minute" in b.refused(429, "POST", "/v1/backtest", {"draft": {"query": "/a"}})
    assert "quotas.event_streams allows 0" in b.refused(429, "GET", "/v1/events")
    b.ok("DELETE", "/v1/subscriptions/1")
    clock.move(timedelta(days=30))
    a.get("/v1/subscriptions")
    b.ok("POST", "/v1/backtest", {"draft": {"query": "/a"}})


def test_a_query_that_is_too_costly_on_stored_documents_is_refused(site):
    operator = site.start(**SMALL)
    operator.publish("shop", "1", ORDER)
    assert "quotas.cost_limit allows 200,000" in site.tenant("a").cannot_subscribe(COSTLY)


@on_both
@pytest.mark.parametrize("way", ["one by one", "in bulk", "delayed", "beside a join"])
@pytest.mark.usefixtures("only_settle")
@pytest.mark.combinations_in_soak
def test_the_cause_is_suspended_and_nobody_else_loses_a_notification(site, way):
    operator = site.start(**SMALL)
    victims, hog = [operator, *(site.tenant(name) for name in "ac")], site.tenant("b")
    delay = {"delay_seconds": 0.001} if way == "delayed" else {}
    hog.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    hog.load([{"id": str(n), "query": MIDDLING.format(n), **delay} for n in range(300)], "?endpoint=hook")
    hog.subscribe("made", f"<a>{{{TRIPLES}}}</a>", language="xquery", endpoint="hook", **delay)
    hog.subscribe("cheap", "/order", **delay)
    for n, user in enumerate(victims):
        user.subscribe("twice", f"{DUPLICATE}[sku != 'x{n}']", stream="shop", **delay)
    if way == "beside a join":
        operator.subscribe("j", JOIN, language="xscl")
    documents = dict.fromkeys(map(str, range(12)), ORDER)
    if way == "in bulk":
        operator.publish_many("shop", documents)
    else:
        for name, payload in documents.items():
            operator.publish("shop", name, payload)
    site.settle()
    for user in victims:
        assert user.told("twice") == list(documents)
    assert hog.told("cheap") == list(documents)
    assert hog.suspended().keys() == {"made", *map(str, range(300))}
    assert len(operator.suspended()) == 301
    assert hog.suspended()["made"] == "it exceeded quotas.cost_limit (200,000) on 3 documents within an hour"
    (notice,) = [each for each in hog.get("/v1/notifications?limit=1000") if each["stream"] == "notices"]
    assert "with 300 more" in notice["payload"]
    assert hog.get("/v1/endpoints/hook")["waiting"] == 1
    assert len({each["document"] for each in operator.get("/v1/dead-letters?limit=1000")}) <= 3
    assert victims[1].get("/v1/dead-letters") == []
    operator = site.start(**SMALL)
    assert "undecided" not in operator.publish("shop", "after", ORDER)
    assert "it was suspended" in hog.load([{"id": "1", "query": "/order"}])["warnings"][0]
    hog.subscribe("0", "/order", delay_seconds=None)
    assert hog.suspended().keys().isdisjoint({"0", "1"})
    assert "@b:0" in operator.publish("shop", "resumed", ORDER)["subscriptions"]


@pytest.mark.parametrize("count", [20, 150])
def test_many_tenants_together_may_cost_more_than_the_first_pass(site, count):
    operator = site.start(quotas=SMALL["quotas"])
    site.tenant("frugal", cost_limit=1000)
    for n in range(count):
        operator.ok("PUT", f"/v1/tenants/{n}", {"streams": ["shop"]})
    operator.load([{"id": f"@{n}:s", "query": f"{DUPLICATE}[sku != 'x{n}']", "stream": "shop"} for n in range(count)])
    for name in "1234":
        published = operator.publish("shop", name, ORDER)
        assert (published["notifications"], published.get("undecided")) == (count, None)


def test_strikes_expire_and_the_operators_subscriptions_are_never_suspended(site):
    clock = SimulatedClock()
    operator = site.start(clock, **SMALL)
    a = site.tenant("a")
    for user in (a, operator):
        user.subscribe("costly", COSTLY)
    for name in "1234":
        assert len(operator.publish("shop", name, order(300))["undecided"]) == 2
        clock.move(timedelta(minutes=31))
    assert operator.suspended() == {}
    for name in "567":
        operator.publish("shop", name, ORDER)
    assert operator.suspended().keys() == {"@a:costly"}


@on_both
def test_an_undecided_pair_can_be_retried(site):
    operator = site.start(**SMALL)
    a = site.tenant("a", cost_limit=1000)
    a.load([{"id": name, "query": f"<r>{{count({TRIPLES})}}</r>", "language": "xquery"} for name in "st"])
    operator.publish("shop", "1", order(12))
    first, second = (f"/v1/dead-letters/{each['number']}" for each in a.get("/v1/dead-letters") if each["can_retry"])
    assert {(each["document_id"], each["stream"]) for each in a.get("/v1/dead-letters")} == {("1", "shop")}
    assert a.ask("POST", first).json()["type"] == "urn:sardonyx:cost_limit"
    site.tenant("a", cost_limit=10**8)
    names = a.ok("POST", first)["subscriptions"] + operator.ok("POST", second)["subscriptions"]
    assert names == ["t", "@a:s"]
    assert [each["result"][:3] for each in a.get("/v1/notifications")] == ["<r>", "<r>"]
    assert (a.get("/v1/dead-letters"), a.ask("POST", first).status_code) == ([], 404)


def test_no_retry_is_offered_for_the_dead_letter_of_a_join(site):
    operator = site.start(**SMALL)
    a = site.tenant("a", cost_limit=1000)
    a.subscribe("pairs", "shop/*->o[.//*->a] JOIN{a = b, 1 h} shop/*->p[.//*->b]", language="xscl")
    operator.publish("shop", "1", f"<order>{''.join(f'<i>{number}</i>' for number in range(2000))}</order>")
    (letter,) = a.get("/v1/dead-letters")
    assert (letter["kind"], letter["can_retry"]) == ("cost_limit", False)
    assert "a join cannot be retried" in a.refused(422, "POST", f"/v1/dead-letters/{letter['number']}")
    for path in ("/dead-letters?kind=cost_limit", f"/dead-letters/{letter['number']}"):
        assert 'value="publish"' not in a.get(path)


def fill(operator):
    operator.publish_many("news", {f"n{n}": f"<n><id>{n}</id>{'x' * 20_000}</n>" for n in range(100)})


ENDLESS = "news/*->o[id->a] JOIN{a = b, INF} news/never->s[id->b]"


def test_an_endless_join_fills_only_its_tenants_state(site):
    operator = site.start()
    a, b = site.tenant("a"), site.tenant("b", ["news", "shop"], join_window_seconds=None, join_state_bytes=500_000)
    b.subscribe("endless", ENDLESS, language="xscl")
    for user in (a, b, operator):
        user.subscribe("j", JOIN, stream="shop", language="xscl")
    fill(operator)
    for n in range(5):
        operator.publish_many("shop", {f"{kind}{n}": f"<{kind}><sku>{n}</sku></{kind}>" for kind in ("order", "ship")})
    assert [len(user.told("j")) for user in (a, b, operator)] == [5, 5, 5]
    assert list(b.suspended()) == ["endless"]
    assert "quotas.join_state_bytes (500,000)" in b.suspended()["endless"]


def test_the_join_that_holds_the_most_is_suspended_whatever_its_window(site):
    operator = site.start()
    b = site.tenant("b", ["news", "shop"], join_state_bytes=500_000)
    for name in ("greedy", "twin"):
        b.subscribe(name, ENDLESS.replace("INF", "1 h"), language="xscl")
    b.subscribe("modest", "news/n[id = 1]->o[id->a] JOIN{a = b, 7 d} news/never->s[id->b]", language="xscl")
    fill(operator)
    assert list(b.suspended()) == ["greedy", "twin"]


def test_the_largest_holder_pays_when_all_tenants_together_hold_too_much(site):
    operator = site.start(broker={"joins": {"state_bytes": 1_000_000}})
    a, b = site.tenant("a"), site.tenant("b", ["news"], join_window_seconds=None)
    a.subscribe("j", JOIN, language="xscl")
    b.subscribe("endless", ENDLESS, language="xscl")
    operator.publish("shop", "o", "<order><sku>1</sku></order>")
    fill(operator)
    site.service.stages.publishing.follow()
    operator.publish("shop", "s", "<ship><sku>1</sku></ship>")
    assert (a.told("j"), list(operator.suspended())) == (["s"], ["@b:endless"])


@on_both
def test_a_suspension_within_a_request_keeps_what_matched_before(site):
    operator = site.start()
    a = site.tenant("a", cost_limit=100_000)
    a.subscribe("c", f"/good | {COSTLY}")
    a.subscribe("j", "/good->g", language="xscl")
    documents = {"g1": "<good/>", **{f"b{n}": order(100 + n) for n in range(4)}, "g2": "<good/>"}
    operator.publish_many("shop", documents)
    assert (list(a.suspended()), a.told("c")[0], len(a.get("/v1/dead-letters"))) == (["c"], "g1", 3)
    assert a.told("j") == ["g1", "g2"]


def test_a_withheld_subscription_is_in_the_saved_index_until_it_is_suspended(site):
    site.start()
    a = site.tenant("a")
    a.subscribe("s", "/a")
    index = site.service.stages.publishing.population.index
    index.withhold(["@a:s"])
    assert "@a:s" not in index.broker
    assert "@a:s" in Broker.load(index.save())


def test_documents_before_a_delayed_subscription_do_not_count_against_it(site):
    operator = site.start(**SMALL)
    a = site.tenant("a")
    operator.subscribe("holds", "/never", delay_seconds=3600)
    operator.publish_many("shop", {str(n): order(100 + n) for n in range(4)})
    a.load([{"id": "c", "query": f"/good | {COSTLY}", "delay_seconds": 0.001}])
    operator.publish("shop", "good", "<good/>")
    site.settle()
    assert (a.suspended(), a.told("c")) == ({}, ["good"])


def test_delays_and_joins_have_quotas(site):
    operator = site.start()
    a = site.tenant("a", subscriptions=2, joins=1)
    assert "quotas.delay_seconds allows 86,400" in a.cannot_subscribe("/a", delay_seconds=86_401)
    for _ in range(2):
        a.load([{"id": "j", "query": JOIN, "language": "xscl"}])
    assert "quotas.joins allows 1" in a.cannot_subscribe(JOIN, language="xscl")
    for n in range(4):
        a.subscribe("d", f"/a{n}", delay_seconds=3600)
        operator.publish("shop", str(n), "<a/>")
    assert "still have delayed notifications" in a.cannot_subscribe("/b", "d", delay_seconds=3600)
    a.ok("PUT", "/v1/endpoints/owner", {"url": "http://127.0.0.1:9/"})
    a.refused(422, "PUT", "/v1/endpoints/second", {"url": "http://127.0.0.1:9/", "owner": "owner"})
    assert len(a.get("/v1/endpoints")) == 1
