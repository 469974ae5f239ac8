"""Look-ups in the service: over HTTP, in the console, and for tenants."""

import logging
from random import Random

import pytest
import yaml

from tests.service.tenants.conftest import COSTLY, JOIN, on_both
from tests.service.tenants.conftest import order as large_order
from tests.service.tenants.visitor import Visitor, text_of
from tests.store.lookups.conftest import OVER, PATIENT, asked, order  # noqa: F401
from tests.support import manual
from tests.support.databases import sql
from tests.support.oracles.lookups import LOOKUPS, NAMESPACES, TABLES, Oracle, random_filter, random_order


@pytest.fixture
def shop(site, tmp_path):
    """The application's tables: beside the store on PostgreSQL, and in a file of their own on SQLite."""
    place = site.store or tmp_path / "shop.db"
    sql(place, *TABLES)
    return place


def start(site, shop, granted=("acme",), **settings):
    database = None if site.store else str(shop)
    lookups = {name: {"query": query, "database": database, **PATIENT} for name, query in LOOKUPS.items()}
    lookups["credit"]["tenants"] = granted
    return site.start(lookups=lookups, **settings)


@on_both
def test_publishing_and_backtests_have_the_answers_of_the_oracle(site, shop, asked):  # noqa: F811
    random, oracle = Random(3), Oracle(shop)
    queries = {f"s{n}": random_filter(random) for n in range(30)}
    payloads = {f"d{n}": random_order(random) for n in range(40)}
    operator = start(site, shop)
    operator.load({"subscription_id": name, "query": each, "namespaces": NAMESPACES} for name, each in queries.items())
    operator = start(site, shop)
    site.tenant("acme")
    assert site.service.subscription_count() == len(queries)
    asked.clear()
    operator.publish_many("shop", payloads)
    assert len(asked) == len(LOOKUPS)
    for name, query in queries.items():
        expected = [each for each, payload in payloads.items() if oracle.matches(query, payload)]
        assert operator.told(name) == expected, query
        if name < "s2":
            found = operator.ok("POST", "/v1/backtest", {"draft": {"query": query, "namespaces": NAMESPACES}})
            assert (found["tried"], found["matched"]) == (len(payloads), len(expected)), query


@on_both
def test_an_undecided_subscription_is_retried(site, shop):
    operator = start(site, shop)
    acme = site.tenant("acme")
    for user in (operator, acme):
        user.subscribe("over", OVER)
        user.subscribe("plain", "/order")
    sql(shop, "ALTER TABLE customer RENAME TO gone")
    operator.publish("shop", "o1", order("").payload)
    assert (acme.told("plain"), acme.told("over")) == (["o1"], [])
    (letter,) = acme.get("/v1/dead-letters")
    assert (letter["kind"], letter["subscription_id"]) == ("lookup_failed", "over")
    assert "customer" not in letter["message"]
    assert any("customer" in each["message"] for each in operator.get("/v1/dead-letters"))
    assert acme.ok("POST", "/v1/backtest", {"draft": {"query": OVER}})["undecided"] == 1
    said = acme.ok("POST", "/v1/explain", {"subscription_id": "over", "document": letter["document"]})
    assert said["error"] == letter["message"]
    sql(shop, "ALTER TABLE gone RENAME TO customer")
    acme.ok("POST", f"/v1/dead-letters/{letter['number']}")
    assert (acme.told("over"), acme.get("/v1/dead-letters")) == (["o1"], [])


def test_a_tenant_has_only_the_look_ups_granted_to_it(site, shop, caplog):
    operator = start(site, shop)
    acme, other = site.tenant("acme"), site.tenant("other")
    gold = "/order[sx:lookup('tier', customer) = 'gold']"
    assert acme.cannot_subscribe(gold).endswith("there is no look-up 'tier'; the look-ups are 'credit'")
    assert other.cannot_subscribe(OVER).endswith("there is no look-up 'credit'; none is available")
    assert "no look-up 'credit'" in operator.cannot_subscribe(OVER, "@other:over", stream="shop")
    for path, body in [("explain", {"payload": order("").payload}), ("backtest", {})]:
        assert "no look-up" in other.refused(422, "POST", f"/v1/{path}", {"draft": {"query": OVER}, **body})
    acme.subscribe("join", f"{JOIN} PUBLISH shipped", language="xscl")
    assert "derived stream" in acme.cannot_subscribe(OVER, stream="shipped")
    assert "cannot have a delay" in acme.cannot_subscribe(OVER, delay_seconds=5)
    acme.subscribe("over", OVER)
    operator.publish("shop", "o1", order("").payload)
    with caplog.at_level(logging.WARNING, "sardonyx"):
        operator = start(site, shop, granted=())
    assert "will be undecided: 1, such as '@acme:over'" in caplog.text
    operator.publish("shop", "o2", order("").payload)
    assert acme.told("over") == ["o1"]
    assert [each["document_id"] for each in acme.get("/v1/dead-letters")] == ["o2"]


def test_a_subscription_gains_and_loses_its_look_up_beside_a_join(site, shop):
    operator = start(site, shop)
    operator.subscribe("join", f"{JOIN} PUBLISH shipped", language="xscl", stream="shop")
    operator.subscribe("derived", "//order[sx:lookup('credit', sku) = 500]", stream="shipped")
    for step, query in enumerate(["/order", OVER, "/order", OVER]):
        operator.subscribe("s", query, stream="shop")
        operator.publish_many("shop", {f"{step}{total}": order("", total=total).payload for total in (100, 900)})
    operator.ok("DELETE", "/v1/subscriptions/s")
    operator.publish_many("shop", {name: f"<{name}><sku>c1</sku></{name}>" for name in ("order", "ship")})
    assert operator.told("s") == ["0100", "0900", "1900", "2100", "2900", "3900"]
    assert len(operator.told("derived")) == len(operator.told("join")) == 1


def test_a_costly_filter_with_a_look_up_is_suspended_alone(site, shop):
    operator = start(site, shop, granted=("acme", "other"), broker={"limits": {"cost_limit": 200_000}})
    acme, other = site.tenant("acme", cost_limit=20_000), site.tenant("other")
    acme.subscribe("costly", f"{COSTLY} or sx:lookup('credit', //sku)")
    other.subscribe("cheap", "/order[not(sx:lookup('credit', item/sku))]")
    operator.publish_many("shop", {f"o{n}": large_order(60 + n) for n in range(12)})
    assert (list(acme.suspended()), len(other.told("cheap"))) == (["costly"], 12)
    site.settle()
    (notice,) = acme.told("costly")
    acme.subscribe("costly", OVER)
    operator.publish("shop", "last", order("").payload)
    assert acme.told("costly") == [notice, "last"]


def test_explain_and_the_console_show_the_value(site, shop):
    operator = start(site, shop)
    acme = site.tenant("acme")
    operator.publish_many("shop", {f"o{total}": order("", total=total).payload for total in (900, 200)})
    assert not acme.subscribe("over", OVER).get("warnings")
    said = acme.ok("POST", "/v1/explain", {"subscription_id": "over", "payload": order("").payload})
    assert (said["matched"], said["parts"][-1]["reason"]) == (True, "'c1' gives '500'")
    visitor = Visitor(site, acme.key)
    page = text_of(visitor.post("/try", query=OVER, stream="shop", do="try"))
    assert "'c1' gives '500'" in page
    assert "1 of the last 2" in page
    assert "1 of the last 2" in visitor.read("/subscriptions/over")
    assert "the look-ups are 'credit'" in text_of(visitor.post("/try", query="sx:lookup('tier', a)", do="try"))


def test_the_settings_of_the_page_work(site, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sql(tmp_path / "shop.db", "CREATE TABLE customer AS SELECT 'c1' AS id, 500 AS credit_limit")
    operator = site.start(
        **yaml.safe_load(
            manual.code(manual.read("guides/tenants.md", "Compare documents with your own tables"), "yaml")[0]
        )
    )
    acme = site.tenant("acme")
    acme.subscribe("over", OVER.replace("credit", "credit_limit"))
    operator.publish("shop", "o1", order("").payload)
    assert acme.told("over") == ["o1"]
    assert "sardonyx_subscriptions_with_lookups 1" in operator.get("/metrics")


def test_the_page_of_a_subscription_opens_after_its_look_up_was_withdrawn(site, shop):
    start(site, shop)
    acme = site.tenant("acme")
    acme.subscribe("over", OVER)
    start(site, shop, granted=())
    assert "It cannot be matched: there is no look-up 'credit'" in Visitor(site, acme.key).read("/subscriptions/over")
