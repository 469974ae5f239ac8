"""Queries that no single look-up answers: distances, aggregates, rounding, negated ranges, lists, string ranges."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from benchmarks.everyday_shapes import RECORDS, EverydayShape, amount, city, order, order_or_payment, sku, word

__all__ = ["COSTLY_SHAPES"]


def earthquakes(random: Random) -> str:
    """Events anywhere on earth, most of them above magnitude 3."""
    events = "".join(
        f"<event><id>e{random.randrange(10**9)}</id><time>2026-05-04T10:{minute:02}:00Z</time>"
        f"<lat>{amount(random, -80, 80)}</lat><lon>{amount(random, -180, 180)}</lon><mag>{amount(random, 2, 7)}</mag>"
        f"<depth>{random.randint(1, 300)}</depth><place>{city(random)} {word(random)}</place></event>"
        for minute in range(RECORDS)
    )
    return f"<events>{events}</events>"


def _distance(random: Random) -> str:
    lat, lon = amount(random, -80, 80), amount(random, -180, 180)
    squares = f"(lat - {lat}) * (lat - {lat}) + (lon - {lon}) * (lon - {lon})"
    return f"//event[mag > 3 and {squares} < {amount(random, 0.1, 0.5)}]"


def _customers(random: Random) -> str:
    first = random.randrange(99_000)
    return f"/order[customer >= 'k{first:05}' and customer <= 'k{first + random.randrange(20):05}']"


def _filter(
    name: str, query: Callable[[Random], str], *, language: str = "xpath", is_range: bool = False
) -> EverydayShape:
    return EverydayShape(name, language, is_range, order, query)


COSTLY_SHAPES = [
    EverydayShape("within a distance", "xpath", False, earthquakes, _distance),
    _filter(
        "many lines above a price",
        lambda r: f"/order[count(line[price > {amount(r, 300, 500)}]) >= {r.randint(15, 20)}]",
    ),
    _filter(
        "price outside a band",
        lambda r: f"/order/line[not(price >= {amount(r, 0, 5)} and price <= {r.randint(500, 5000)})]",
        is_range=True,
    ),
    _filter(
        "article in a list",
        lambda r: f"/order/line[contains(' {' '.join(sku(r) for _ in range(5))} ', concat(' ', sku, ' '))]",
    ),
    _filter(
        "total of a category",
        lambda r: f"/order[sum(line[@cat = 'c{r.randrange(40)}']/price) > {r.randint(1500, 9000)}]",
    ),
    _filter("range of strings", _customers, language="xpath3", is_range=True),
    _filter(
        "every price in a band",
        lambda r: f"/order[every $l in line satisfies $l/price > {amount(r, 50, 200)} and $l/qty < {r.randint(5, 99)}]",
        language="xpath3",
        is_range=True,
    ),
    _filter(
        "fee with a cap",
        lambda r: f"/order/line[min((price * {r.uniform(0.01, 0.1):.3f}, {r.randint(10, 90)})) > {r.randint(45, 90)}]",
        language="xpath3",
    ),
    _filter(
        "converted price in cents",
        lambda r: f"/order/line[round(price * {r.uniform(0.5, 2):.3f}, 2) > {r.randint(950, 9000)}]",
        language="xpath3",
    ),
    _filter(
        "ratio of two counts",
        lambda r: (
            f"/order[count(line[price > {amount(r, 490, 900)}]) * {r.randint(2, 5)}"
            f" > count(line[qty > {r.randint(1, 9)}])]"
        ),
        language="xpath3",
    ),
    EverydayShape(
        "large lines, sorted",
        "xquery",
        True,
        order,
        lambda r: (
            f"for $l in /order/line let $v := $l/price * $l/qty where $v > {r.randint(10_000, 90_000)}"
            " order by $v descending return <big>{$l/sku, $v}</big>"
        ),
    ),
    EverydayShape(
        "large order, then a payment",
        "xscl",
        True,
        order_or_payment,
        lambda r: (
            f"/order->o[total > {r.randint(1000, 9000)}][customer->a] FOLLOWED BY{{a = b, {r.randint(60, 9999)} s}}"
            " /statement/payment->p[payer->b]"
        ),
    ),
]
