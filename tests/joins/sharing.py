"""Compares a broker that has split blocks and step groups with a broker that has neither."""

from dataclasses import astuple
from datetime import timedelta
from random import Random

from sardonyx import Broker, BrokerSettings, JoinSettings, _core
from sardonyx.joins.engine import core_state
from tests.support.generators.composed.documents import NOW, events
from tests.support.generators.composed.slots import Shape, Slot

SETTINGS = BrokerSettings(threads=1, joins=JoinSettings(lateness=timedelta(minutes=1)))
SLOTS = (
    Slot(lambda random: random.randint(100, 220), None),
    Slot(lambda random: random.randint(2, 9), None),
    Slot(lambda random: f"'q{random.getrandbits(30):x}'", None),
)


def rows_of(shape: Shape, count: int) -> list[tuple[str, str, str]]:
    return [(str(number), query, "xscl") for number, query in enumerate(shape.queries(count))]


def broker_without_sharing(settings: BrokerSettings = SETTINGS) -> Broker:
    """An empty broker whose joins share only their thresholds."""
    broker = Broker(settings)
    broker._adopt(broker.index.without_sharing(), settings, None)
    return broker


class BrokerWithFixedConditions(Broker):
    """Each join that `register` adds gets the layout of release 0.6.0."""

    def register(self, subscription_id, *arguments, **keywords):
        if subscription_id in self:  # the state below would continue an equal query, unlike a registration
            self.unregister(subscription_id)
        before = self.joins.save()
        super().register(subscription_id, *arguments, **keywords)
        self.index.place_joins(_core.upgrade_placements(self.index, 4, core_state(before)))
        self.joins.restore(before)


def answers(shape: Shape, first: Broker, second: Broker) -> list[str]:
    """Subscriptions come and go, and `second` takes over the state after registering them in another order."""
    random, rows = Random(shape.seed), rows_of(shape, 72)
    stream = events(24, lines=2, keys=2, gap=timedelta(seconds=30))
    stream.sort(key=lambda document: int(document.document_id[1:]) + random.uniform(0, 2))
    assert not first.register_many(rows[:48]).refused
    reports = [first.publish_many([document]) for document in stream[:8]]
    for name, *_ in rows[12:24]:
        first.unregister(name)
    first.register_many(rows[48:60] + rows[20:24])
    reports.append(first.publish_many(stream[8:14]))
    second.register_many(random.sample(rows, 66))
    second.joins.restore(first.joins.save())
    reports += [second.publish_many(stream[14:]), second.advance(NOW + timedelta(hours=1))]
    assert not any(report.dead_letters for report in reports)
    return sorted(repr((step, astuple(item))) for step, report in enumerate(reports) for item in report)


def assert_sharing_changes_no_answer(shape: Shape) -> list[str]:
    expected = answers(shape, broker_without_sharing(), broker_without_sharing())
    assert answers(shape, Broker(SETTINGS), Broker(SETTINGS)) == expected, shape
    # Earlier releases have saved their states without tables.
    assert answers(shape, broker_without_sharing(), Broker(SETTINGS)) == expected, shape
    return expected
