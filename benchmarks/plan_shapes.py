"""What a document costs with many transformations or joins of one shape, which differ in their thresholds.

The conditions of the transformations lie behind `let`, `order by`, grouping, `subsequence` or `if`. Few subscriptions
match or none, so the figures show what finding them costs. The method and the bars are those of `shapes.py`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from benchmarks.everyday_shapes import EverydayShape, amount, order
from benchmarks.measure import Figure
from benchmarks.shapes import drawn_figures

__all__ = ["PLAN_SHAPES", "run"]


def _order_or_shipment(random: Random) -> str:
    """An order, or the shipment to a customer who has ordered nothing."""
    text = order(random)
    return text if random.random() < 0.5 else text.replace("order", "ship").replace("<customer>k", "<customer>other")


def _of_one_customer(random: Random) -> str:
    return re.sub("<customer>[^<]*", "<customer>k", _order_or_shipment(random))


def _category(random: Random) -> str:
    return f"@cat = 'c{random.randrange(40)}'"


def _large(random: Random) -> int:
    """More than any line costs."""
    return random.randint(20_000, 900_000)


def _transformation(name: str, query: Callable[[Random], str], *, is_range: bool = True) -> EverydayShape:
    return EverydayShape(name, "xquery", is_range, order, query)


def _join(name: str, block: Callable[[Random], str]) -> EverydayShape:
    def query(random: Random) -> str:
        return f"{block(random)} FOLLOWED BY{{a = b, {random.randint(1, 10_000)} s}} /ship->s[customer->b]"

    return EverydayShape(name, "xscl", True, _order_or_shipment, query)


def _much_smaller_shipment(random: Random) -> str:
    limit = random.randint(1, 300_000)
    return (
        f"/order->o[total > {limit}][customer->a] FOLLOWED BY{{a = b, {random.randint(1, 5)} d}}"
        f" /ship->s[total < {limit - 100_000}][customer->b]"
    )


PLAN_SHAPES = [
    _transformation(
        "let and order by",
        lambda r: (
            f"for $l in /order/line let $v := $l/price * $l/qty where $v > {_large(r)} order by $v descending"
            " return <big>{$l/sku, $v}</big>"
        ),
    ),
    _transformation(
        "subsequence around a condition",
        lambda r: (
            f"subsequence(for $l in /order/line where $l/price > {_large(r)}"
            f" order by xs:decimal($l/price) descending return $l, 1, {r.randint(1, 9)})"
        ),
    ),
    _transformation(
        "condition on a subsequence",
        lambda r: (
            "let $sorted := for $l in /order/line order by number($l/price) return $l"
            f" for $l in subsequence($sorted, 1, 3) where $l/price < {r.uniform(0, 4):.5f} return $l/sku"
        ),
    ),
    _transformation(
        "large groups",
        lambda r: (
            "for $c in distinct-values(/order/line/@cat) let $g := /order/line[@cat = $c]"
            f" where sum($g/price) > {_large(r)} order by $c return <group>{{$c}}</group>"
        ),
    ),
    _transformation(
        "groups of chosen lines",
        lambda r: (
            f"for $c in distinct-values(/order/line/@cat) let $g := /order/line[@cat = $c][qty > {amount(r, 1, 20)}]"
            f" where sum($g/price) > {_large(r)} return <group>{{$c}}</group>"
        ),
        is_range=False,
    ),
    _transformation(
        "share of a category",
        lambda r: (
            f"let $own := /order/line[{_category(r)}]"
            f" where sum($own/price) div sum(/order/line/price) > {r.uniform(0.4, 0.9):.5f}"
            " return <share>{$own/sku}</share>"
        ),
        is_range=False,
    ),
    _transformation(
        "total of chosen lines",
        lambda r: (
            f"let $total := sum(for $l in /order/line where $l/qty > {amount(r, 1, 20)} return $l/price * $l/qty)"
            f" where $total > {100_000 + _large(r)} return <total>{{$total}}</total>"
        ),
        is_range=False,
    ),
    _transformation(
        "decimal price in a currency",
        lambda r: f"for $l in /order/line where xs:decimal($l/price) * {amount(r, 0.5, 2)} > {_large(r)} return $l",
        is_range=False,
    ),
    _transformation(
        "if and else if",
        lambda r: (
            f"for $l in /order/line return if ($l/price > {_large(r)}) then <dear/>"
            f" else if ($l/qty > {_large(r)}) then <many/> else ()"
        ),
    ),
    _join("threshold in a block", lambda r: f"/order->o[total > {r.randint(1, 100_000)}][customer->a]"),
    _join("threshold in a condition", lambda r: f"/order->o[line[price > {amount(r, 1, 600)}]][customer->a]"),
    _join("threshold on a bound node", lambda r: f"/order->o[line[price > {amount(r, 1, 600)}]/sku->a]"),
    EverydayShape("thresholds of two partners", "xscl", True, _of_one_customer, _much_smaller_shipment),
]


def run(full: bool) -> Iterator[Figure]:
    """Each shape with 10,000 subscriptions, and if `full` with ten times as many."""
    for shape in PLAN_SHAPES:
        yield from (replace(figure, benchmark="plan_shapes") for figure in drawn_figures(shape, full))
