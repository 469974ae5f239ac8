"""A scenario as records of Kafka, for runners that choose their own batches."""

from confluent_kafka import Producer

from tests.support.simulator import delivery
from tests.support.simulator.disturbances import Backlog, Batching, Edit, Restart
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

    A retry is a producer's, which appends a record again. A backlog is a burst of records that match nothing: a batch
    takes the same share of each partition's offsets, so that partition falls behind in event time.
    """
    world = scenario.world
    events, end = list(world.events), world.end + HORIZON
    retried = delivery.retried(scenario)
    events += [event for event in world.events if event.id in retried]
    for backlog in scenario.all(Backlog):
        stream = next(each.streams[0] for each in world.inputs if each.name == backlog.input)
        second, name = backlog.start + CLOCK_SKEW[stream], f"{backlog.input}-{backlog.start}-{backlog.end}"
        events += [Event(f"{name}-{n}", backlog.input, stream, second, backlog.start, "<a/>") for n in range(_BURST)]
    events.append(Event("last", "shop", "shop", end - 10, end - 10, "<last><id/></last>"))
    return [*sorted(events, key=lambda event: event.written), *world.closing_events(end)]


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


def produce(servers, events, place):
    """Append events. `place` gives the topic and the partition of an input."""
    producer = Producer({"bootstrap.servers": servers, "linger.ms": 50})
    for event in events:
        topic, partition = place(event.input)
        headers = {"stream": event.stream, "document-id": event.id, "timestamp": moment(event.second).isoformat()}
        producer.produce(topic, event.xml, event.id, partition, headers=headers)
    assert producer.flush(60) == 0


def is_complete(scenario, notified, dead_letters):
    """Whether the sentinels are among some pairs of a subscription and a document. A late one opens no deadline."""
    read, fired = SENTINELS
    closing = scenario.world.closing_events(scenario.world.end + HORIZON)
    has_fired = (fired.id, "last") in notified or ("late_document", "last") in dead_letters
    return has_fired and all((read.id, each.id) in notified for each in closing)
