"""While sites take new links one by one, each document reaches each site once. No Kafka is needed."""

import json
import random
from collections import Counter, defaultdict, deque

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.kafka.records import Received
from sardonyx.routing import Network, Router, Sites
from sardonyx.routing.kafka.data.outbox import route
from sardonyx.routing.source_routes import SourceRoutes, decode, encode
from tests.routing.networks import NAMES, random_links

TRIANGLE = [("a", "b"), ("b", "c"), ("a", "c")]


def router_of(site, links):
    broker = Broker()
    broker.register(site, "/x")
    return Router(site, Sites(links), broker)


def published(name, payload=b"<x/>"):
    return Received(None, payload, [("document-id", name.encode())], 0, 0, 0)


@pytest.mark.parametrize("seed", range(20))
def test_all_trees_share_their_paths(seed):
    """Heartbeats and acknowledgements follow one path between two sites, whatever the root."""
    sites = Sites(random_links(random.Random(seed)))
    for root in NAMES:
        for end in NAMES:
            path = sites.path(root, end)
            assert all(sites.path(site, end) == path[at:] for at, site in enumerate(path, 1))


@pytest.mark.parametrize("seed", range(20))
def test_any_change_of_links_in_any_order(seed):
    pick = random.Random(seed)
    before, after = random_links(pick), random_links(pick)
    routers = {site: router_of(site, before) for site in NAMES}
    topics, heard, origins = defaultdict(deque), Counter(), {}

    def write(site, records):
        for record in records:
            if record.topic.startswith("link."):
                topics[site, record.topic[5:]].append(Received(*record[1:], 0, 0, 0, site))
            elif record.topic == "notifications":
                heard[site, json.loads(record.value)["document_id"]] += 1
            elif record.topic == "matched":
                assert dict(record.headers)["root-site"].decode() == origins[record.key.decode()]
            assert record.topic != "dead-letters"

    def read(count):
        for _ in range(count):
            ready = [
                (one, to) for (one, to), held in topics.items() if held and one in routers[to].sites.neighbours[to]
            ]
            if not ready:
                return
            sender, site = pick.choice(ready)
            write(site, route(routers[site], [topics[sender, site].popleft()], {}))

    for restarted in pick.sample(NAMES, len(NAMES)):
        for site in pick.sample(NAMES, 3):
            origins[name := str(len(origins))] = site
            write(site, route(routers[site], [published(name)], {}))
            read(pick.randrange(8))
        routers[restarted] = router_of(restarted, after)
    for (site, former), held in list(topics.items()):
        sites = routers[site].sites
        while held and former not in sites.neighbours[site]:
            destinations = SourceRoutes(former, Sites(before)).destinations(record := held.popleft())
            paths = tuple(sites.path(site, end) or (sites.neighbours[site][0], site) for end in destinations)
            write(site, SourceRoutes(site, sites).forwarded(record, paths))
    read(10_000)
    assert heard == Counter((site, name) for site in NAMES for name in origins)


@pytest.mark.parametrize("aggregate", [False, True])
def test_a_projection_takes_a_detour(aggregate):
    network = Network(TRIANGLE, aggregate=aggregate)
    for site in "bc":
        network.register_many({site: [Subscription(site, "for $x in /x return <r>{$x/t}</r>", language="xquery")]})
    records = route(network.routers["a"], [published("1", b"<x><t>1</t>%b</x>" % (b"<rest/>" * 500))], {})
    (waiting,) = (record for record in records if record.topic == "link.c")
    assert "parts" in dict(waiting.headers)
    (sent,) = SourceRoutes("a", network.sites).forwarded(Received(*waiting[1:], 0, 0), (("b", "c"),))
    (passed,) = route(network.routers["b"], [Received(*sent[1:], 0, 0, 0, "a")], {})
    assert passed.topic == "link.c"
    records = route(network.routers["c"], [Received(*passed[1:], 0, 0, 0, "b")], {})
    assert [json.loads(one.value)["result"] for one in records if one.key] == ["<r><t>1</t></r>"]


def test_a_stale_link_takes_every_readable_document_whole():
    network = Network(TRIANGLE)
    network.register_many({"c": [Subscription("c", "for $x in /x return <r>{$x/t}</r>", language="xquery")]})
    router, large = network.routers["a"], b"<x><t>1</t>%b</x>" % (b"<rest/>" * 500)
    router.stale = frozenset("c")
    records = route(router, [published("1", large), published("2", b"<y"), published("2", b"<y/>")], {})
    assert [(one.topic, one.value) for one in records[:-1]] == [("link.c", large), ("link.c", b"<y/>")]
    assert records[-1].topic == "dead-letters"
    assert [(one.link, one.form) for one in router.explain(Document("3", "<z/>"))] == [("c", "whole")]


@pytest.mark.parametrize("header", [b"[", b"[]", b'{"b": 1}', b"\xff", b"{}"])
def test_a_record_with_an_unreadable_route_follows_its_tree(header):
    record = Received(b"1", b"<x/>", [("root-site", b"a"), ("route", header)], 0, 0, 0, "a")
    topics = [one.topic for one in route(router_of("b", TRIANGLE[:2]), [record], {})]
    assert topics == ["matched", "link.c", "notifications"]


def test_the_header_keeps_its_paths():
    paths = (("b", "a"), ("b", "c"), ("b", "c", "-d", "e"))
    assert decode(encode(paths)) == paths
