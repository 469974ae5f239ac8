"""What happened, independent of how it is delivered. Times are whole seconds since `START`."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from sardonyx import Document, Subscription

START = datetime(2025, 5, 1, tzinfo=UTC)
GRACE = 10
HORIZON = 70
"""So long after the last event, every window of every chain has ended."""

ARRIVAL_STREAMS = ("invoices", "bank")
"""The streams whose clock is arrival. Each has one input of its name, which is always read at once."""
CLOCK_SKEW = {
    **dict.fromkeys(("shop", "depot", "hosts", "audit", *ARRIVAL_STREAMS), 0),
    "archive": -2 * 86_400,
    "forecasts": 1800,
}
"""The streams, and how far the clock of each is ahead of the true time."""
TENANTS = {
    "acme": ("shop", "depot", "hosts", *ARRIVAL_STREAMS),
    "globex": ("shop", "depot", "hosts", "audit", "archive"),
}


def moment(second):
    return START + timedelta(seconds=second)


@dataclass(frozen=True)
class Input:
    """A partition: an ordered log of the events of some streams."""

    name: str
    streams: tuple[str, ...]


@dataclass(frozen=True)
class Event:
    """A document with the event time `second`, which was appended to its input at the true time `written`."""

    id: str
    input: str
    stream: str
    second: int
    written: int
    xml: str

    @property
    def document(self):
        return Document(self.id, self.xml, self.stream, moment(self.second))


@dataclass(frozen=True)
class Query:
    """A subscription. A runner without tenants registers those of all tenants side by side."""

    id: str
    text: str
    language: str = "xscl"
    stream: str | None = None
    tenant: str | None = None
    producer: str | None = None
    """The subscription whose derived stream it reads."""

    @property
    def subscription(self):
        return Subscription(self.id, self.text, self.language, stream=self.stream)

    @property
    def waits(self):
        """Whether its notifications depend on deadlines."""
        return self.producer is not None or any(
            word in self.text for word in ("NEXT", "NOT FOLLOWED", "NOT PRECEDED", "GROUP", "QUIET")
        )


@dataclass(frozen=True)
class World:
    """Events in the order in which they were written; none is written more than `lateness` after it happened."""

    lateness: int
    inputs: tuple[Input, ...]
    events: tuple[Event, ...]
    queries: tuple[Query, ...]
    state_bytes: int | None = None
    """A limit that is enough for the windows, but not for all events."""

    @property
    def join_settings(self):
        """The fields of `JoinSettings` that every runner gets."""
        return {"lateness": f"{self.lateness} s"} | ({"state_bytes": self.state_bytes} if self.state_bytes else {})

    @property
    def end(self):
        return max((event.written for event in self.events), default=0)

    def closing_events(self, second):
        """An event that matches nothing for each stream of each input, to move all watermarks to a true time."""
        return tuple(
            Event(
                f"end-{each.name}-{stream}-{second}", each.name, stream, second + CLOCK_SKEW[stream], second, "<end/>"
            )
            for each in self.inputs
            for stream in each.streams
        )
