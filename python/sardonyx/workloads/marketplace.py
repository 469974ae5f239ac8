"""The generated marketplace of `sardonyx demo`: orders, their shipments, and the subscriptions to them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import product
from typing import NamedTuple

from sardonyx.model import Document, Language, Subscription

DAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday")
STREAM = "market"

_MONDAY = datetime(2026, 5, 4, tzinfo=UTC)
_SELLERS = [f"shop-{number}" for number in range(1, 201)]
_CITIES = ("Accra", "Berlin", "Cairo", "Delhi", "Dublin", "Lima", "Lisbon", "Osaka", "Oslo", "Perth", "Quito", "Rome")
_SIZES = ("small", "large", "tall", "low", "wide", "narrow", "round", "square")
_COLOURS = ("black", "blue", "brown", "green", "grey", "pink", "purple", "red", "white", "yellow")
_MATERIALS = ("bamboo", "brass", "cork", "glass", "oak", "pine", "steel", "stone")
_THINGS = ("bench", "bowl", "box", "chair", "clock", "desk", "frame", "lamp", "shelf", "stool", "table", "vase")
_PRODUCTS = [" ".join(words) for words in product(_SIZES, _COLOURS, _MATERIALS, _THINGS)]
_UNSHIPPED_SHARE = 0.01

# Each pair is a query and its meaning in plain words.
_FILTERS = (
    ("/order/item[@name = '{name}' and @price < {price}]", "Tell me when a {name} sells for less than {price}."),
    ("/order/item[@name = '{name}' and @count >= {count}]", "Tell me when someone buys {count} or more: {name}."),
    ("/order[@city = '{city}']/item[@name = '{name}']", "Tell me when someone in {city} orders a {name}."),
    (
        "/order[@seller = '{seller}' and @city = '{city}' and @total > {total}]",
        "Tell me when {seller} gets an order from {city} for more than {total}.",
    ),
)
_LABEL = (
    "for $o in /order[@seller = '{seller}']\nreturn <label to='{{$o/@city}}' pieces='{{sum($o/item/@count)}}'/>",
    "Make a parcel label for each order of {seller}.",
)
_UNSHIPPED = (
    "/order[@seller = '{seller}'][@id->a]\nNOT FOLLOWED BY{{a = b, 8 h}} /shipment[@order->b]",
    "Tell me when an order of {seller} is not shipped within 8 hours.",
)


class DescribedSubscription(NamedTuple):
    """A subscription with the sentence in which its subscriber would ask for it."""

    subscription: Subscription
    sentence: str


def subscriptions(count: int) -> Iterator[DescribedSubscription]:
    """Generate a transformation and a join for each seller, and then filters until there are `count` in all."""
    for seller in _SELLERS:
        yield _described(f"label-{seller}", "xquery", _LABEL, seller=seller)
        yield _described(f"unshipped-{seller}", "xscl", _UNSHIPPED, seller=seller)
    draw = random.Random(1)  # noqa: S311  the data must be the same in each run
    for number in range(count - 2 * len(_SELLERS)):
        yield _described(
            f"filter-{number}",
            "xpath",
            _FILTERS[number % len(_FILTERS)],
            name=draw.choice(_PRODUCTS),
            seller=draw.choice(_SELLERS),
            city=draw.choice(_CITIES),
            price=draw.randrange(20, 200),
            count=draw.randrange(2, 10),
            total=draw.randrange(500, 5000),
        )


def _described(
    subscription_id: str, language: Language, templates: tuple[str, str], **values: object
) -> DescribedSubscription:
    query, sentence = (template.format_map(values) for template in templates)
    return DescribedSubscription(Subscription(subscription_id, query, language), sentence)


def documents(day: int, orders: int) -> Iterator[Document]:
    """Generate the orders of one of the `DAYS`, and the shipments of nearly all of them."""
    draw = random.Random(day)  # noqa: S311  the data must be the same in each run
    for number in range(day * orders + 1, (day + 1) * orders + 1):
        items = [
            (name, draw.randint(1, 5), draw.randint(10, 300)) for name in draw.sample(_PRODUCTS, draw.randint(2, 8))
        ]
        total = sum(count * price for _, count, price in items)
        lines = [
            f'<order id="{number}" seller="{draw.choice(_SELLERS)}" city="{draw.choice(_CITIES)}" total="{total}">',
            *(f'  <item name="{name}" count="{count}" price="{price}"/>' for name, count, price in items),
            "</order>",
        ]
        ordered_at = _MONDAY + timedelta(days=day, minutes=draw.randrange(7 * 60, 15 * 60))
        yield Document(f"order-{number}", "\n".join(lines).encode(), STREAM, ordered_at)
        if draw.random() >= _UNSHIPPED_SHARE:
            shipped_at = ordered_at + timedelta(minutes=draw.randrange(30, 7 * 60))
            yield Document(f"shipment-{number}", f'<shipment order="{number}"/>'.encode(), STREAM, shipped_at)


def end_of_week() -> datetime:
    """A time at which all documents have come and all deadlines have passed."""
    return _MONDAY + timedelta(days=len(DAYS))
