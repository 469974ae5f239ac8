"""Of an alert with many districts, people get only what their query selects in their own district."""

import asyncio
import json
import logging
import random
from datetime import timedelta

import pytest
from lxml import etree

from sardonyx import Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.selection import Areas, select
from sardonyx.service.accounts import tenants as management
from sardonyx.store import Delivery, Store
from sardonyx.store.scope import Tenant

CAP = Profile.load("cap")
URI = "urn:oasis:names:tc:emergency:cap:1.2"
STREAMS = {"cap": {"profile": "cap"}}
SEVERE = "//cap:info[cap:severity = 'Severe']"
SOON = timedelta(microseconds=1)


def alert(severities, name="1", head=""):
    """District n has the nth severity."""
    blocks = "".join(
        f"<info><event>é{n}</event><severity>{severity}</severity><area><circle>47,{n} 20</circle></area></info>"
        for n, severity in enumerate(severities)
    )
    return f"<alert xmlns='{URI}'><identifier>{name}</identifier><status>Actual</status>{head}{blocks}</alert>"


def district(n):
    return json.dumps({"type": "Point", "coordinates": [n, 47]})


def told(query, severities, language="xpath", encoding=None):
    """The districts whose subscribers get an alert that their query matches."""
    areas = Areas()
    areas.update({str(n): district(n) for n in range(len(severities) + 1)})
    subscription = Subscription("any", query, language, {"cap": URI})
    payload = alert(severities)
    if encoding:
        payload = f"<?xml version='1.0' encoding='{encoding}'?>{payload}".encode(encoding)
    return [int(n) for n in select(Document("1", payload), CAP, list(areas.shapes), areas, lambda _: subscription)]


@pytest.mark.parametrize(("owners", "delay"), [(0, None), (7, SOON)])
def test_thousands_of_different_queries_reach_exactly_the_severe_district(opened, owners, delay):
    async def run():
        async with opened(streams=STREAMS) as service:
            for n in range(owners):
                await management.put(service, Tenant(f"t{n}", ("cap",)))
            names = [f"@t{n % owners}:s{n}" if owners else f"s{n}" for n in range(5200)]
            query = "//cap:info[cap:severity = 'Severe' or cap:event = 'e{}']"
            for place in range(20):
                own = [n for n in range(len(names)) if n % 20 == place]
                rows = [Subscription(names[n], query.format(n), namespaces={"cap": URI}, stream="cap") for n in own]
                assert not service.register_many(rows, Delivery(area=district(place)), delay).refused
            published = await service.publish(Document("1", alert(["Severe"] + ["Minor"] * 19), "cap"))
            await service.match_waiting()
            assert not published.undecided
            assert {each.subscription_id for each in service.notifications(limit=1000)} == set(names[::20])

    asyncio.run(run())


@pytest.mark.parametrize(
    "query",
    [
        "/cap:alert/cap:status[. = 'Actual']",
        "//cap:identifier/text()",
        f"{SEVERE} | /cap:alert/cap:status",
        "/",
        "/*/namespace::*",
    ],
)
def test_a_node_outside_the_blocks_is_about_every_block(query):
    assert told(query, ["Minor", "Severe", "Minor"]) == [0, 1, 2]


@pytest.mark.parametrize("encoding", [None, "utf-8", "iso-8859-1", "utf-16"])
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (f"for $i in {SEVERE} return <w>{{$i/cap:event}}</w>", [1, 3]),
        ("<w>{//cap:info[cap:event = 'é2']/cap:severity}</w>", [2]),
        ("for $a in /cap:alert where $a/cap:info/cap:severity = 'Severe' return $a/cap:identifier", [1, 3]),
        ("for $a in /cap:alert return $a/cap:identifier", [0, 1, 2, 3]),
        ("for $a in /cap:alert where count($a/cap:info) > 2 return $a/cap:identifier", [0, 1, 2, 3]),
    ],
)
def test_a_transformation_selects_the_blocks_that_give_it_a_result(query, expected, encoding):
    assert told(query, ["Minor", "Severe", "Minor", "Severe"], "xquery", encoding) == expected


def test_selected_blocks_agree_with_libxml2():
    draw = random.Random(48)
    tests = ["cap:severity = 'Severe'", "cap:severity != 'Minor'", "last()", "position() mod 3 = 1", "cap:event > 'x'"]
    steps = ["", "/cap:event/text()", "/following-sibling::cap:info[1]", "//cap:circle", "/preceding::cap:severity"]
    for _ in range(150):
        severities = draw.choices(["Minor", "Moderate", "Severe"], k=draw.randint(2, 9))
        query = " | ".join(f"//cap:info[{draw.choice(tests)}]{draw.choice(steps)}" for _ in range(draw.randint(1, 2)))
        root = etree.fromstring(alert(severities))
        blocks = root.xpath(f"({query})/ancestor-or-self::cap:info/cap:event/text()", namespaces={"cap": URI})
        if blocks:
            assert told(query, severities) == [int(event[1:]) for event in blocks], query


def test_a_national_alert_is_within_the_budget_of_a_tenant_with_thousands_of_queries(opened):
    async def run():
        async with opened(streams=STREAMS) as service:
            tenant = await management.put(service, Tenant("acme", ("cap",)))
            query = "//cap:info[cap:severity = 'Severe' or contains(cap:event, 'street {}')]"
            for place in (0, 1):
                rows = [Subscription(f"{place}-{n}", query.format(f"{place}-{n}"), stream="cap") for n in range(2500)]
                assert not tenant.register_many(rows, Delivery(area=district(place))).refused
            published = await service.publish(Document("1", alert(["Severe"] + ["Minor"] * 199), "cap"))
            assert not published.undecided
            assert set(published.subscriptions) == {f"@acme:0-{n}" for n in range(2500)}

    asyncio.run(run())


@pytest.mark.parametrize("count", [12, pytest.param(100, marks=pytest.mark.soak)])
def test_over_its_budget_a_tenant_is_undecided_and_can_retry_while_others_are_answered(opened, caplog, count):
    async def run():
        async with opened(streams=STREAMS) as service:
            poor = await management.put(service, Tenant("poor", ("cap",), quotas={"cost_limit": 300_000}))
            other = await management.put(service, Tenant("other", ("cap",)))
            for account in (poor, other):
                for n in range(count):
                    # Matching ends at the first block, but finding all nodes takes quadratic time.
                    query = f"//cap:info[cap:severity = 'Severe' or count(following::*[. = 'e{n}']) = 7]"
                    account.register(Subscription(str(n), query, stream="cap"), Delivery(area=district(n % 2)))
            published = await service.publish(Document("1", alert(["Severe"] + ["Minor"] * 59), "cap"))
            even = {str(n) for n in range(0, count, 2)}
            assert {each.subscription_id for each in other.notifications(limit=1000)} == even
            assert not other.dead_letters()
            letters = poor.dead_letters(limit=1000)
            assert 0 < len(letters) == len(published.undecided)
            assert {(each.kind, "touch its area" in each.message) for each in letters} == {("cost_limit", True)}
            assert f"'1' in 'cap': undecided subscriptions: {len(letters)}," in caplog.text
            notified = {each.subscription_id for each in poor.notifications(limit=1000)}
            assert notified == even - {each.subscription_id for each in letters}
            for letter in letters:
                assert (await poor.replay(letter.number)).refused is None
            assert {each.subscription_id for each in poor.notifications(limit=1000)} == even
            assert not poor.dead_letters()

    asyncio.run(run())


def test_a_delayed_subscription_keeps_the_area_and_query_that_it_had_when_the_alert_came(opened):
    async def run():
        async with opened(streams=STREAMS) as service:
            for name, n in (("removed here", 0), ("removed there", 1), ("moved away", 0), ("moved in", 1)):
                service.register(Subscription(name, SEVERE, stream="cap"), Delivery(area=district(n)), delay=SOON)
            await service.publish(Document("1", alert(["Severe", "Minor"]), "cap"))
            service.unregister("removed here")
            service.unregister("removed there")
            for name, n in (("moved away", 5), ("moved in", 0)):
                service.register(Subscription(name, "//cap:info", stream="cap"), Delivery(area=district(n)), delay=SOON)
            await service.match_waiting()
            assert {each.subscription_id for each in service.notifications()} == {"removed here", "moved away"}

    asyncio.run(run())


@pytest.mark.parametrize(
    ("area", "remark"),
    [
        ("<area><polygon>north of the river</polygon></area>", "cannot be read as latitudes and longitudes"),
        ("<area><areaDesc>The coast</areaDesc></area>", "neither coordinates nor a geocode"),
        ("", "names no area"),
    ],
)
def test_the_log_names_an_alert_that_counts_as_everywhere(opened, caplog, area, remark):
    async def run():
        async with opened(streams=STREAMS) as service:
            service.register(Subscription("far", "//cap:info", stream="cap"), Delivery(area=district(100)))
            payload = alert([], head=f"<info>{area}</info>")
            assert (await service.publish(Document("vague", payload, "cap"))).subscriptions == ("far",)

    with caplog.at_level(logging.WARNING, "sardonyx"):
        asyncio.run(run())
    assert [remark in each and "counts as everywhere" in each for each in caplog.messages if "'vague'" in each] == [
        True
    ]


def test_joins_and_transformations_with_an_area_are_warned_of_the_other_blocks(opened):
    async def run():
        async with opened(streams=STREAMS) as service:
            query = "/cap:alert->a[cap:sender->x] FOLLOWED BY{x = y, 1 h} /cap:alert->b[cap:sender->y]"
            join = Subscription("join", query, "xscl", stream="cap")
            assert not service.register(join).warnings
            (warning,) = service.register(join, Delivery(area=district(1))).warnings
            assert "any part of the last document" in warning
            made = Subscription("made", "<w>{//cap:event}</w>", "xquery", stream="cap")
            (warning,) = service.register(made, Delivery(area=district(1))).warnings
            assert "also of parts about other areas" in warning

    asyncio.run(run())


def test_a_store_that_publishes_by_itself_refuses_the_matches_of_areas():
    with Store() as store:
        store.register_many([("plain", "/*")])
        assert not store.publish(["<a/>"], store.broker()).dead_letters
        store.register_many([("near", "/*")], delivery=Delivery(area=district(1)))
        for _ in range(2):
            report = store.publish(["<a/>"], store.broker())
            assert [each.subscription_id for each in report] == ["plain"]
            assert [(each.kind, each.subscription_id) for each in report.dead_letters] == [("unsupported", "near")]
        assert [each.subscription_id for _, each in store.notifications()] == ["plain"] * 3
