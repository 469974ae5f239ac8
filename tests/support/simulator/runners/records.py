"""A scenario as records of Kafka, for runners that choose their own batches."""

from dataclasses import replace

from confluent_kafka import Producer

from tests.support.kafka_transactions import Transactions
from tests.support.simulator import delivery
from tests.support.simulator.disturbances import Backlog, Batching, Edit, OpenTransaction, Restart
from tests.support.simulator.model import CLOCK_SKEW, HORIZON, Event, Query, moment

_BURST = 60
_BATCHES = 4

SENTINELS = (
    Query("sentinel-read", "<read>{/end}</read>", "xquery"),
    Query("sentinel-fired", "shop/last[id->a] NOT FOLLOWED BY{a = b, 1 s} depot/never[id->b]"),
)
"""Their notifications show that a runner which never ends has got past the last event and the last deadline."""


def appended(scenario):
    """All events in the order in which they are appended, up to the closing events.

    A retry is a producer's, which appends a record again.
    """
    world = scenario.world
    events, end = list(world.events), world.end + HORIZON
    retried = delivery.retried(scenario)
    events += [event for event in world.events if event.id in retried]
    events += bursts(scenario)
    events.append(Event("last", "shop", "shop", end - 10, end - 10, "<last><id/></last>"))
    return [*sorted(events, key=lambda event: event.written), *world.closing_events(end)]


def bursts(scenario):
    """A burst of records that match nothing for each backlog.

    A batch takes the same share of each partition's offsets, so that partition falls behind in event time.
    """
    for backlog in scenario.all(Backlog):
        stream = next(each.streams[0] for each in scenario.world.inputs if each.name == backlog.input)
        second, name = backlog.start + CLOCK_SKEW[stream], f"{backlog.input}-{backlog.start}-{backlog.end}"
        yield from (Event(f"{name}-{n}", backlog.input, stream, second, backlog.start, "<a/>") for n in range(_BURST))


def phases(scenario):
    """The events that are appended before each run of a job, and the restart that ends the run, if any.

    A job takes up edits when it starts, so these cause one restart too.
    """
    restarts = scenario.all(Restart) or [Restart(each.second, False) for each in scenario.all(Edit)[:1]]
    rest = appended(scenario)
    for restart in sorted(restarts, key=lambda each: each.second):
        if before := [event for event in rest if event.written < restart.second]:
            rest = rest[len(before) :]
            yield before, restart
    yield rest, None


def queries_at(scenario, second):
    """The world's subscriptions, and the others after the edits up to a time."""
    queries = {query.id: query for query in scenario.world.queries}
    for edit in sorted(scenario.all(Edit), key=lambda each: each.second):
        if edit.second <= second:
            queries[edit.query.id] = None if edit.is_removal else edit.query
    return [query for query in queries.values() if query is not None]


def batch_size(scenario, events):
    """The most offsets of a micro-batch; None if it takes all that is there."""
    return len(events) // _BATCHES + 1 if scenario.all(Batching | Backlog) else None


class Log:
    """Appends the events of a scenario to Kafka, between the records of its open transactions."""

    def __init__(self, admin, scenario, place, dates_records=True):
        """`place` gives the topic and the partition of an input. `dates_records` makes event times Kafka's times."""
        self._admin, self._place, self._dates_records = admin, place, dates_records
        self._planned = {transaction.input: transaction for transaction in scenario.all(OpenTransaction)}
        self._open = []

    @property
    def has_open_transaction(self):
        return bool(self._open)

    def append(self, events):
        producer = Producer(self._admin.cluster | {"linger.ms": 50})
        for event in events:
            if event.input in self._planned and event.written >= self._planned[event.input].second:
                assert producer.flush(60) == 0
                self._begin(self._planned.pop(event.input), event)
            topic, partition = self._place(event.input)
            producer.produce(topic, event.xml, partition=partition, **self._record_fields(event))
        assert producer.flush(60) == 0

    def end_transactions(self):
        """Commit or abort, and wait until the hidden records can be read."""
        while self._open:
            transaction, producer = self._open.pop()
            producer.end(commits=not transaction.is_aborted)

    def _begin(self, transaction, next_event):
        """A record that will be aborted copies an event, so that reading it changes the answers."""
        producer = Transactions(self._admin, *self._place(transaction.input))
        xml = next_event.xml if transaction.is_aborted else "<audit/>"
        producer.begin(xml, **self._record_fields(replace(next_event, id=f"transaction-{transaction.input}")))
        self._open.append((transaction, producer))

    def _record_fields(self, event):
        time = moment(event.second)
        headers = {"stream": event.stream, "document-id": event.id, "timestamp": time.isoformat()}
        dated = {"timestamp": int(time.timestamp() * 1000)} if self._dates_records else {}
        return {"key": event.id, "headers": headers} | dated


def is_complete(scenario, notified, dead_letters):
    """Whether the sentinels are among some pairs of a subscription and a document. A refused one opens no deadline."""
    read, fired = SENTINELS
    closing = scenario.world.closing_events(scenario.world.end + HORIZON)
    has_fired = (fired.id, "last") in notified or any(document == "last" for _, document in dead_letters)
    return has_fired and all((read.id, each.id) in notified for each in closing)
