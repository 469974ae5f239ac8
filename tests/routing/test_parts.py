"""What transformations answer behind a link, where documents travel in part."""

from __future__ import annotations

import json

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.routing import Network
from sardonyx.routing.records import Arrival
from tests.routing.hops import travel

FILLING = f"<text>{'much text ' * 50}</text>"


def _orders(*queries: str) -> tuple[Broker, Network]:
    one, network = Broker(), Network([("paris", "london")])
    for number, query in enumerate(queries):
        subscription = Subscription(str(number), query, language="xquery")
        one.register(subscription)
        network.register("london", subscription)
    return one, network


@pytest.mark.parametrize(
    "query",
    [
        "/*:feed/*:entry/*:title",
        "for $entry in /*:feed/*:entry where $entry/*:topic = 'storm' return $entry/*:title",
        "for $title in //*:topic/parent::*:entry return <t>{$title/@*:id}</t>",
        "for $entry in /*:feed/*[*:topic = 'storm'] return string($entry/*:title)",
    ],
)
def test_names_in_any_namespace_cross_links(query: str) -> None:
    """A condition on `*:name` also holds for names that have a namespace."""
    one, network = _orders(query)
    entries = "<entry id='1'><topic>storm</topic><title>A</title></entry><x:entry><topic>sport</topic></x:entry>"
    for declared in ("", "xmlns='http://www.w3.org/2005/Atom'"):
        document = Document("1", f"<feed xmlns:x='urn:x' {declared}>{entries}{FILLING}</feed>")
        expected = one.publish_many([document])
        assert len(expected) == 1
        assert list(network.publish("paris", document).notifications["london"]) == list(expected)


def test_what_a_false_item_needs_stays_in_items_inside_it() -> None:
    """An order with three lines must not arrive with one, for then it would be a small order."""
    one, network = _orders(
        "for $order in /orders/order where count($order/line) < 2 return $order/customer",
        "/orders/order/line[sku = 'x']/price",
    )
    line = "<line><sku>{}</sku><price>1</price></line>"
    small = f"<order>{line.format('x')}<customer>small</customer></order>"
    large = f"<order>{line.format('y') * 3}<customer>large</customer></order>"
    document = Document("1", f"<orders>{small}{large}{FILLING}</orders>")
    expected = one.publish_many([document])
    assert [news.result for news in expected] == ["<customer>small</customer>", "<price>1</price>"]
    assert list(network.publish("paris", document).notifications["london"]) == list(expected)


FEED = (
    "<feed>"
    + "".join(
        f"<entry><topic>{topic}</topic><title>{topic} news</title><summary>{topic * 40}</summary>{FILLING}</entry>"
        for topic in ("storm", "sport", "sport")
    )
    + "</feed>"
).encode()


def _entries(topic: str, child: str) -> Subscription:
    query = f"for $entry in /feed/entry where $entry/topic = '{topic}' return $entry/{child}"
    return Subscription(f"{topic} {child}", query, language="xquery")


def _chain() -> Network:
    network = Network([("paris", "london"), ("london", "oslo")])
    network.register("london", _entries("sport", "summary"))
    network.register("oslo", _entries("storm", "title"))
    return network


def test_a_later_hop_projects_again() -> None:
    journey = travel(_chain(), "paris", Document("1", FEED))
    assert b"<summary>" in journey.links["london"].value
    assert journey.links["oslo"].value == b"<feed><entry><topic>storm</topic><title>storm news</title></entry></feed>"
    first, second = journey.part("london"), journey.part("oslo")
    assert first and second and second.needs < first.needs


@pytest.mark.parametrize(("topic", "child"), [("storm", "text"), ("flood", "title")])
def test_a_later_hop_claims_nothing_that_was_left_out_before(topic: str, child: str) -> None:
    """A subscription that came while the part was under way would else answer from missing nodes."""
    network = _chain()
    late = Subscription("late", f"<n>{{count(/feed/entry[topic = '{topic}']/{child})}}</n>", language="xquery")
    journey = travel(network, "paris", Document("1", FEED), lambda _: network.register("oslo", late))
    first, second = journey.part("london"), journey.part("oslo")
    assert first and second and second.needs < first.needs
    assert journey.subscribers() == ["late", "sport summary", "storm title"]
    assert [said["subscription_id"] for said in map(json.loads, journey.told) if "error" in said] == ["late"]


@pytest.mark.parametrize(
    "header",
    ["{", "[]", '{"sites": [[]], "needs": ""}', '{"sites": [], "needs": 1}', '{"sites": [], "needs": "", "steps": 1}'],
)
def test_an_unreadable_header_is_a_dead_letter(header: str) -> None:
    (record,) = _chain().routers["london"].route([Arrival(Document("1", FEED), "paris", None, header)])
    assert record.topic == "dead-letters"
    assert "header parts" in json.loads(record.value)["error"]["message"]
