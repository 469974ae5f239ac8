"""Sites announce only what is not covered, and their links carry what they would if all sites heard all."""

from __future__ import annotations

import json
import random
from itertools import permutations

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.routing import Network, Sites, entries
from sardonyx.routing.covering import shapes_of
from sardonyx.settings import Limits
from tests.property.profiles import PROFILE, SEED, few_or
from tests.routing.aggregated import SETTINGS, element, held, line, query


def covers(wide, narrow):
    one, other = shapes_of([each if isinstance(each, dict) else {"query": each} for each in (wide, narrow)], Limits())
    return one.covers(other)


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        ("/*", "//a[not(b)]"),
        ("/order", "/order[not(@paid)]/item"),
        ("/order[total > 10]", "/order[total > 20][vip]/item"),
        ("/order[total >= 10]", "/order[total > 10]"),
        ("/order[total < 10]", "/order[total = 3]"),
        ("/order[a = 1 or b = 2]", "/order[b = 2][c]"),
        ("/order/item[a = 1][b = 2]", "/order/item[b = 2 and a = 1 and c]"),
        ("/order[item/a = 1][item/b = 2]", "/order/item[a = 1][b = 2]"),
        ("/news/title[contains(., 'storm')]", "/news[title = 'a storm warning']"),
        ("/order", {"query": "/order", "stream": "eu"}),
        ("/order", {"query": "/order", "needs": "/order/id"}),
        ({"query": "/order", "needs": "/order/id\n/order/total"}, {"query": "/order[id]", "needs": "/order/id"}),
    ],
)
def test_covers_in_one_direction(wide, narrow):
    assert covers(wide, narrow)
    assert not covers(narrow, wide)


def test_namespaces_count_and_prefixes_do_not():
    def query(text, **namespaces):
        return {"query": text, "namespaces": json.dumps({prefix: [uri] for prefix, uri in namespaces.items()})}

    assert covers(query("/a:order", a="urn:1"), query("/b:order/b:item", b="urn:1"))
    assert not covers(query("/a:order", a="urn:1"), query("/a:order/a:item", a="urn:2"))


def test_a_filter_with_a_sharper_form_covers_nothing():
    assert not covers({"query": "/a", "sharper": '{"query": "/a[matches(., \'x\')]"}'}, "/a/b")


def test_no_document_satisfies_a_covered_query_and_not_its_coverer():
    rng = random.Random(SEED)
    queries = sorted({query(rng) for _ in range(500)})
    naive = Broker(SETTINGS, matcher="naive")
    assert naive.register_many(zip(queries, queries, strict=True)).refused == ()
    satisfying = {text: set() for text in queries}
    for number, ids in enumerate(naive.match_batch([element(rng) for _ in range(400)]).ids()):
        for text in ids:
            satisfying[text].add(number)
    shapes = dict(zip(queries, shapes_of([{"query": text} for text in queries], Limits()), strict=True))
    pairs = [(wide, narrow) for wide, narrow in permutations(queries, 2) if shapes[wide].covers(shapes[narrow])]
    assert [pair for pair in pairs if not satisfying[pair[0]] >= satisfying[pair[1]]] == []
    assert sum("[" in wide and bool(satisfying[narrow]) for wide, narrow in pairs) > 100


@pytest.mark.parametrize("number", range(few_or(2, max(6, PROFILE.populations // 10))))
def test_links_carry_what_they_would_without_aggregation(number):
    """Also in cycles, where a query that fed itself would never go."""
    rng = random.Random(SEED * 1_000 + number)
    names = [f"s{at}" for at in range(rng.randrange(3, 10))]
    links = [(name, rng.choice(names[max(0, at - 2) : at])) for at, name in enumerate(names) if at]
    links += [tuple(rng.sample(names, 2)) for _ in range(number % 4)]
    aggregated, flooded = networks = Network(links, SETTINGS, aggregate=True), Network(links, SETTINGS)
    queries, held = [query(rng) for _ in range(25)], set()
    for step in range(60):
        site, name, text = rng.choice(names), str(rng.randrange(4)), rng.choice(queries)
        is_removed = (site, name) in held and rng.random() < 0.5
        held.add((site, name))
        for network in networks:
            if is_removed:
                network.unregister(site, name)
            else:
                network.register(site, name, text)
        documents, root = [Document(f"{step}-{at}", element(rng)) for at in range(4)], rng.choice(names)
        assert aggregated.publish(root, *documents) == flooded.publish(root, *documents)
    for site, name in held:
        aggregated.unregister(site, name)
    assert {site: list(router.wanted) for site, router in aggregated.routers.items()} == {site: [] for site in names}


def test_equal_filters_are_held_once_for_each_link():
    network = line(6)
    filters = [Subscription(str(number), f"/order[customer = {number}]") for number in range(50)]
    network.register_many(dict.fromkeys(network.routers, filters))
    assert [len(router.wanted) for router in network.routers.values()] == [50, 100, 100, 100, 100, 50]


def test_a_covered_subscription_is_announced_once_its_coverer_has_gone():
    network = line(3)
    network.register("s2", "wide", "/order[total > 10]")
    before = network.announced_bytes.copy()
    network.register("s2", "equal", "/order[total > 10]")
    network.register("s2", "respelled", "/order[10 < total]")
    network.register("s2", "narrow", "/order[total > 20][vip]")
    network.unregister("s2", "wide")
    assert network.announced_bytes == before
    network.unregister("s2", "equal")
    assert held(network, "s0") == ["/order[total > 10]"]
    network.unregister("s2", "respelled")
    assert held(network, "s0") == ["/order[total > 20][vip]"]


def test_a_site_on_the_way_covers_for_those_behind_it():
    network = line(4)
    network.register("s2", "all", "/order")
    before = network.announced_bytes.copy()
    network.register("s3", "some", "/order[vip]")
    assert set(network.announced_bytes - before) == {("s2", "s3")}
    assert held(network, "s2") == ["/order[vip]"]
    assert held(network, "s1") == ["/order"]


def test_a_wider_range_replaces_a_narrower_one():
    network = line(2)
    for least in range(30, 0, -1):
        network.register("s1", str(least), f"/order[total > {least}]")
    assert held(network, "s0") == ["/order[total > 1]"]
    network.unregister("s1", ["1", "2"])
    assert held(network, "s0") == ["/order[total > 3]"]


@pytest.mark.parametrize(
    "value",
    [b"[]", b"{}", b"\xff", b'{"query": 5}', b'{"query": "/a", "for": 5}', b'{"query": "/a", "sharper": "["}',
     b'{"query": "/a", "stream": ["x"]}', b'{"query": "\\ud800"}'],
)  # fmt: skip
def test_an_invalid_entry_is_recognised(value):
    with pytest.raises(ValueError):
        entries.for_site(value, "a")


def test_roots_of_other_links_are_not_believed():
    sites = Sites([("a", "b"), ("b", "c"), ("c", "d"), ("d", "e"), ("e", "a")])
    entry = '{{"query": "/a", "roots": "{}:{:x}"}}'
    assert entries.read(entry.format(sites.fingerprint, sites.bit("e")).encode(), "a", "b", sites)[1] == sites.bit("e")
    assert entries.read(entry.format("other", sites.bit("e")).encode(), "a", "b", sites)[1] == sites.roots("a", "b")
