"""Runs joins with deadlines in buckets and in a broker, and compares their rows."""

from datetime import timedelta

from sardonyx import Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from sardonyx.spark.joins.timing import Advance
from tests.support.drivers.join_buckets import Cluster, Oracle
from tests.support.generators.mixed_joins import START

IN_ORDER = JoinSettings(lateness=timedelta(0))
LATE = JoinSettings(lateness=timedelta(seconds=3))


def at(second):
    return to_microseconds(START + timedelta(seconds=second))


def documents(name, ids, second, more="", stream="S"):
    time = START + timedelta(seconds=second)
    return [
        Document(f"{name}{second}-{n}", f"<{name}><id>{id_}</id>{more}</{name}>", stream, time)
        for n, id_ in enumerate(ids)
    ]


class Both:
    """A cluster that is compared with a broker after each batch."""

    def __init__(self, folder, *queries, settings=LATE, buckets=5, limits=None):
        self.oracle, self.cluster = Oracle(settings, limits), Cluster(folder, settings, buckets, limits)
        self.put_off = 0
        self.change([Subscription(query, query, "xscl") for query in queries])

    def change(self, subscriptions):
        self.oracle.change(subscriptions)
        self.cluster.change(subscriptions)

    def report(self, *inputs):
        self.oracle.broker.joins.report_progress(inputs)
        self.cluster.progress = inputs

    def publish(self, batch):
        found, batch = self.cluster.publish_accepted(batch)
        while self.cluster.fires_again:
            self.put_off += 1
            found += self.cluster.advance(None)
        return self._compared(found, self.oracle.publish(batch))

    def advance(self, time_us):
        alarm_us = self.cluster.next_deadline_us
        found = self._compared(self.cluster.advance(time_us), self.oracle.advance(time_us))
        assert not found or alarm_us < time_us, "a stream would not have ticked"
        assert self.cluster.next_deadline_us is None or self.cluster.next_deadline_us >= time_us
        return found

    def advance_one(self, set_id, time_us):
        clock_us, alarm_us, _ = self.cluster.times[set_id]
        found = self.cluster.publish([], advances=[Advance(set_id, clock_us, time_us)])
        assert not found or alarm_us < time_us, "a stream would not have ticked"
        alarm_us = self.cluster.times[set_id].due_us
        assert alarm_us is None or alarm_us >= time_us
        return self._compared(found, self.oracle.advance(time_us, [set_id]))

    def _compared(self, found, wanted):
        assert found == wanted, f"extra: {found - wanted}, missing: {wanted - found}"
        return found
