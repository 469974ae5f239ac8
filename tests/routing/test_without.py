"""What links carry for transformations that call `sx:without`."""

from __future__ import annotations

import pytest

from sardonyx import Subscription
from sardonyx.routing.interests import conditions
from sardonyx.subscriptions import tabular
from tests.routing.orders import compared, of


@pytest.mark.parametrize(
    "query",
    [
        of(2, "sx:without($o, $o/note | $o//sku)"),
        of(2, "sx:without($o, $o//(note, sku))"),
        of(2, "<r>{sx:without($o, $o/note | $o//sku)}</r>"),
        "for $all in /orders return sx:without($all, ($all//note, $all//sku, $all/@day))",
    ],
)
def test_the_first_site_removes_the_parts(query: str) -> None:
    journey = compared({"oslo": [query]})
    for site in ("london", "oslo"):
        assert journey.steps(site) == 1
        assert b"much text" not in journey.links[site].value
        assert b"k2" not in journey.links[site].value


@pytest.mark.parametrize(
    "query",
    [
        of(2, "sx:without($o, //note)"),
        of(2, "sx:without($o, $o/note | $o/self::*[@cancelled])"),
        "sx:without(/orders/order[@customer = '2'], //note)",
        "sx:without(/orders/order[@customer = '2'], /orders[@day = '7']//note)",
    ],
)
def test_a_projection_keeps_what_decides_which_parts_go(query: str) -> None:
    journey = compared({"oslo": [query]})
    assert journey.part("oslo") is not None
    assert journey.steps("oslo") == 0
    assert b"k1" not in journey.links["oslo"].value
    (notification,) = journey.told
    assert b"k2" in notification
    assert b"much text" not in notification


def test_a_subscriber_who_wants_the_parts_still_gets_them() -> None:
    journey = compared({"oslo": [of(2, "sx:without($o, $o/note)")], "rome": [of(2, "$o")]})
    assert b"much text" in journey.links["rome"].value
    assert b"much text" not in journey.links["oslo"].value


def test_the_document_node_needs_the_whole_document() -> None:
    assert compared({"oslo": ["sx:without(., //note)"]}).part("oslo") is None


@pytest.mark.parametrize(
    "query",
    [
        "sx:without(/a[@k = '1'], //img)",
        "for $a in /a[@k = '1'] where string(sx:without($a, $a//img)) = 'x' return $a/b",
        "/a[@k = '1'][contains(sx:without(., .//img), 'x')]/b",
    ],
)
def test_routing_filters_do_not_call_the_function(query: str) -> None:
    """They stay within XPath 1.0, and need not copy the document."""
    (row,) = conditions(tabular.table_of([Subscription("q", query, "xquery")])).to_pylist()
    assert row["query"].startswith("/a") or row["query"].startswith("(/a")
    assert "without" not in f"{row['query']} {row['sharper']}"
