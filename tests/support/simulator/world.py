"""Writes what happened, from a seed."""

from random import Random

from tests.support.simulator import queries, workloads
from tests.support.simulator.model import CLOCK_SKEW, Event, Input, World

FEATURES = {
    "ties": "several events in one second",
    "equal_events": "events that differ only in their ids",
    "busy_key": "most events have one key",
    "disorder": "events are written up to `lateness` after they happened",
    "partitions": "a stream has several inputs, and an input several streams",
    "tenants": "joins belong to several owners",
    "unnamed_streams": "blocks that name no stream",
    "derived_streams": "joins of what other joins publish",
    "slow_clock": "a stream, with joins of its own, whose clock is days behind",
    "fast_clock": "a stream that no join reads, whose clock is ahead",
    "tied_pauses": "a pause may begin with several heartbeats in one second",
    "lower_bounds": "windows such as `0 s TO 8 s`",
    "rules": "any condition in HAVING, operators without a key, and quiet periods",
    "marked_ties": "an absence that a tie has decided must be marked as uncertain",
    "look_backs": "windows that end at zero, also between documents of one kind",
    "preceded_by": "the same windows, spelled `[NOT] PRECEDED BY`",
    "tight_state": "large documents, and a `state_bytes` that holds their window but not their backlog",
    "unequal_density": "one input has many messages that no subscription wants",
    "business_dates": "invoices with shuffled issue dates, in a stream whose clock is arrival",
}

_ELEMENTS = {"shop": ("order", "order", "payment"), "depot": ("ship",), "hosts": ("beat",)}
_LOOKALIKES = ("order", "ship", "payment")
"""The other streams carry these, so that a join which reads a wrong stream gives wrong answers."""
_WEIGHTS = {"shop": 5, "depot": 3, "hosts": 2, "audit": 1, "archive": 3, "forecasts": 1}


def generate(seed, features, size):
    """A world of about `size` events."""
    random = Random(f"world {seed}")
    lateness = random.choice((1, 2, 5)) if "disorder" in features else 0
    inputs = _inputs(random, features)
    events = _events(random, features, inputs, lateness, size)
    return workloads.extended(World(lateness, inputs, events, queries.choose(random, features)), seed, features)


def _inputs(random, features):
    inputs = [Input(stream, (stream,)) for stream in ("shop", "depot", "hosts", "audit")]
    if "partitions" in features:
        inputs.append(Input("second", (random.choice(("shop", "depot")),)))
        inputs.append(Input("mixed", tuple(random.sample(("shop", "depot", "hosts", "audit"), 3))))
    for feature, stream in (("slow_clock", "archive"), ("fast_clock", "forecasts")):
        if feature in features:
            inputs.append(Input(stream, (stream,)))
    return tuple(inputs)


def _events(random, features, inputs, lateness, size):
    streams = sorted({stream for each in inputs for stream in each.streams})
    keys = "aaaaaaaabc" if "busy_key" in features else "abc"
    gaps = (0, 0, 0, 1, 1, 2, 5) if "ties" in features else (1, 1, 1, 2, 3)
    events, beats, now = [], set(), 0
    while len(events) < size:
        now += random.choice(gaps)
        (stream,) = random.choices(streams, [_WEIGHTS[name] for name in streams])
        element, key = random.choice(_ELEMENTS.get(stream, _LOOKALIKES)), random.choice(keys)
        xml = f"<{element}><id>{key}</id><sum>{random.randint(1, 6)}</sum></{element}>"
        if element == "beat" and "tied_pauses" in features:
            copies = random.randint(1, 3)
        elif element == "beat":
            copies = int((key, now) not in beats)
            beats.add((key, now))
        else:
            copies = random.choice((1, 1, 1, 2, 3)) if "equal_events" in features else 1
        for _ in range(copies):
            name = random.choice([each.name for each in inputs if stream in each.streams])
            written = now + random.randint(0, lateness)
            events.append(Event(f"e{len(events)}", name, stream, now + CLOCK_SKEW[stream], written, xml))
    return tuple(sorted(events, key=lambda event: event.written))
