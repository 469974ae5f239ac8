"""The memory of compiled joins follows the joins that exist."""

from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
ABSENCE = "[id->a] NOT FOLLOWED BY{a = b, 1 h} /shipment[order->b]"
FORMS = {
    "equality": "/order[customer = 'c#']" + ABSENCE,
    "alternatives": "/order[customer = 'c#' or customer = 'all'][total > #]" + ABSENCE,
    "thresholds": "/order[total > #][total < #.9]" + ABSENCE,
    "position": "/order[customer = 'c#'][1]" + ABSENCE,
    "total": "/order[customer = 'c#'][id->a][total->t] GROUP{a, 1 h} HAVING count() >= 1 or sum(t) < 0",
}


def register(broker, form, numbers):
    joins = [(f"s{number}", FORMS[form].replace("#", str(number)), "xscl") for number in numbers]
    assert not broker.register_many(joins).refused


def order(number):
    return f"<order><id>{number}</id><customer>c{number}</customer><total>{number}.5</total></order>"


@pytest.mark.parametrize("form", FORMS)
def test_removed_joins_give_their_memory_back(form):
    broker = Broker()
    register(broker, form, [0, 1])
    broker.unregister(["s0"])  # it has made the parts that the other one shares
    notified = list(broker.publish(order(1), timestamp=NOON))
    sizes = []
    for first in range(10, 810, 20):
        register(broker, form, range(first, first + 20))
        broker.unregister([f"s{number}" for number in range(first, first + 20)])
        sizes.append(broker.stats()["compiled_join_bytes"])
    assert max(sizes[30:]) < 1.1 * max(sizes[:20])

    register(broker, form, [2])
    for number in (2, 10, 800):
        notified += broker.publish(order(number), timestamp=NOON)
    notified += broker.advance(NOON + timedelta(days=1))
    assert sorted(each.subscription_id for each in notified) == ["s1", "s2"]
