"""A subscription that changes while a projection is on its way hears that it has missed the document."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Subscription
from sardonyx.routing import Network
from tests.routing.hops import Journey, travel
from tests.routing.test_restructuring import CHAIN, of, orders


def _transformation(query: str, name: str = "s") -> Subscription:
    return Subscription(name, query, "xquery")


def _network() -> Network:
    network = Network(CHAIN, aggregate=True)
    network.register("oslo", _transformation(of(1, "$o/name")))
    return network


def _overtaken(network: Network, by: Subscription) -> Journey:
    return travel(network, "paris", orders(), lambda site: site == "oslo" and network.register("oslo", by))


def _missed(journey: Journey) -> list[str]:
    letters = [said for said in map(json.loads, journey.told.elements()) if "error" in said]
    assert all(said["document_id"] == "1" and "changed after" in said["error"]["message"] for said in letters)
    return [said["subscription_id"] for said in letters]


@pytest.mark.parametrize("name", ["s", "new"])
@pytest.mark.parametrize("result", ["<r>{$o/note}</r>", "($o/name, $o/note)", "$o", "count($o/line)", "<r>{/}</r>"])
def test_the_projection_proves_an_interest(name: str, result: str) -> None:
    assert _missed(_overtaken(_network(), _transformation(of(1, result), name))) == [name]


@pytest.mark.parametrize(
    "changed",
    [_transformation(of(1, "$o/note")), _transformation(of(2, "$o/name")), Subscription("s", "//note")],
    ids=["return", "where", "filter"],
)
def test_the_former_version_had_an_interest(changed: Subscription, caplog: pytest.LogCaptureFixture) -> None:
    network = _network()
    assert travel(network, "paris", orders()).subscribers() == ["s"]
    assert not _overtaken(network, changed).told
    later = travel(network, "paris", orders())
    assert later.subscribers() == ["s"] and not _missed(later)
    (warning,) = caplog.messages
    assert "'s' have changed, and may have missed the documents '1'" in warning


@pytest.mark.parametrize(
    "query",
    [
        of(9, "<r>{$o/note}</r>"),
        "for $o in /orders/order where empty($o/note) return <r>{/}</r>",
        of(1, "if ($o/note) then () else <r/>"),
        "/orders[not(order/line)]",
        "/invoice/total",
    ],
)
def test_no_letter_without_an_interest(query: str, caplog: pytest.LogCaptureFixture) -> None:
    """Some of them answer on the projection, because it lacks nodes."""
    network = _network()
    for _ in range(2):
        assert _overtaken(network, _transformation(query, "other")).subscribers() == ["s"]
    assert not caplog.messages


def test_no_letter_after_a_removal(caplog: pytest.LogCaptureFixture) -> None:
    network = _network()
    travel(network, "paris", orders())
    assert not travel(network, "paris", orders(), lambda site: site == "oslo" and network.unregister("oslo", "s")).told
    assert not caplog.messages


def test_a_former_version_does_not_count_for_later_documents(caplog: pytest.LogCaptureFixture) -> None:
    network = _network()
    network.register("oslo", _transformation(of(1, "$o/name"), "twin"))
    travel(network, "paris", orders())
    network.register("oslo", "s", "/invoice")
    later = replace(orders(), arrival=datetime.now(UTC) + timedelta(days=1))
    assert travel(network, "paris", later).subscribers() == ["twin"]
    assert not caplog.messages
    assert travel(network, "paris", orders()).subscribers() == ["twin"], "a mere suspicion is no dead letter"
