"""Matching in a second stage: the records between the stages, whatever transports them.

1. The routing stage forwards a document, and hands it to the *shards* that may have a subscription for it (`Handover`).
   A site that is not partitioned is one shard.
2. Each shard writes the notifications of its subscriptions (`match_handed`).
3. What concerns the document as a whole, such as its record in `matched`, must be written once. So a document for
   several shards gets a *ticket*, each shard writes a *verdict* on it, and `Tickets` drops the duplicates.
   Passing a document from shard to shard instead would reorder documents.

The topic of such a record ends in `LANE` and the number of the input partition, within which the order is kept.
"""

from __future__ import annotations

import copy
import json
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from sardonyx.broker import QuietBroker
from sardonyx.inputs.given_times import as_text
from sardonyx.kafka.records import Headers, Received, Record
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.records import Arrival, arrivals, ordering_headers
from sardonyx.routing.router import Router
from sardonyx.routing.versions import Versions
from sardonyx.settings import Limits

__all__ = [
    "LANE",
    "PLAN",
    "POSSIBLE_VISITS",
    "TICKET",
    "VERSION",
    "VISITS",
    "Handover",
    "Match",
    "Tickets",
    "forwarder",
    "header",
    "match_handed",
    "with_letter",
]

LANE = ":"

PLAN, VERSION, TICKET = "partitioning", "registrations", "ticket"
"""The headers for `Handover.plan`, `Handover.version` and the ticket."""
_TOLD = "told"
"""The kinds of the dead letters that the routing stage wrote for the document."""
_SHARDS, _TOPIC, _LAST = "ticket-shards", "ticket-topic", "ticket-last"
"""In `verdicts`: a ticket opens for so many shards; the record is meant for this topic; it ends a shard's verdict."""

VISITS, POSSIBLE_VISITS = "visits", "possible-visits"
"""Names in `Progress.counts`."""

Route = Callable[[Sequence[Arrival]], list[Record]]
Match = Callable[[list[Received]], list[Record]]
"""`match_handed` with the router of a shard."""


@dataclass(frozen=True)
class Handover:
    """How the routing stage hands over the documents of one batch."""

    site: str
    version: int = 0
    """Which subscriptions count: the offset in `registrations` up to which the routing stage has read."""
    plan: str = ""
    """The id of `partitions`; empty if shard 0 has all subscriptions."""
    partitions: Partitions | None = None
    has_rest: bool = True
    """Whether a subscription may be in the `rest` of `partitions`."""
    limits: Limits | None = None

    def records(self, arrived: Sequence[Arrival], lanes: Sequence[int], routed: Iterable[Record]) -> list[Record]:
        """The records for shards and tickets. `routed` is what a `forwarder` made of `arrived`."""
        told: defaultdict[bytes, set[str]] = defaultdict(set)
        for record in routed:
            if record.topic == "dead-letters":
                told[record.key].add(json.loads(record.value)["error"]["kind"])
        batch = uuid.uuid4().hex[:16]
        common = [(PLAN, self.plan.encode()), (VERSION, b"%d" % self.version)]
        records: list[Record] = []
        for number, (arrival, lane, shards) in enumerate(zip(arrived, lanes, self._visited(arrived), strict=True)):
            key, payload = arrival.document.document_id.encode(), arrival.document.payload
            if not shards or not isinstance(payload, bytes):  # the router refuses a record without a value
                continue
            headers = [*self._headers(arrival), *common]
            if key in told:
                headers.append((_TOLD, " ".join(sorted(told[key])).encode()))
            ticket = [(TICKET, f"{batch}-{number}{LANE}{lane}".encode())] if len(shards) > 1 else []
            records += (Record(f"shard.{shard}{LANE}{lane}", key, payload, headers + ticket) for shard in shards)
            if ticket:
                records.append(Record(f"verdicts{LANE}{lane}", key, b"", [*ticket, (_SHARDS, b"%d" % len(shards))]))
        return records

    def counts(self, documents: int, written: Mapping[str, int]) -> Counter[str]:
        """The `VISITS` of so many documents, and the `POSSIBLE_VISITS`; `written` counts records `to shard.N`."""
        if self.partitions is None:
            return Counter()
        visits = sum(count for name, count in written.items() if name.startswith("to shard."))
        return Counter({VISITS: visits, POSSIBLE_VISITS: documents * self.partitions.count})

    def _visited(self, arrived: Sequence[Arrival]) -> list[Sequence[int]]:
        partitions = self.partitions
        if partitions is None:
            return [(0,)] * len(arrived)
        # Nothing is known of the values of a document that came in part or cannot be read.
        visited: list[Sequence[int]] = [range(partitions.count)] * len(arrived)
        whole = [at for at, one in enumerate(arrived) if not one.parts and one.document.payload is not None]
        rest = range(partitions.rest if self.has_rest else 0)
        found = partitions.by_values([arrived[at].document.payload for at in whole], self.limits)
        for at, shards in zip(whole, found, strict=True):
            if shards is not None:
                visited[at] = sorted(shards.union(rest))
        return visited

    def _headers(self, arrival: Arrival) -> Headers:
        """From which `arrivals` restores it, as on a link."""
        document = arrival.document
        headers = {
            "document-id": document.document_id,
            "stream": document.stream,
            "timestamp": document.timestamp and as_text(document.timestamp),
            "arrival-time": document.arrival and document.arrival.isoformat(),
            "root-site": arrival.root or self.site,
            "source": arrival.source,
            "parts": arrival.parts,
            "origin-site": arrival.origin,
        }
        texts = ((name, text.encode()) for name, text in headers.items() if text)
        return [*ordering_headers(arrival.ordering_key), *texts]


def forwarder(router: Router) -> Router:
    """A router that shares the routing table of another, and has no subscriptions."""
    made = copy.copy(router)
    made.broker, made.versions = QuietBroker(router.broker.settings), Versions()
    return made


def header(record: Received, name: str) -> bytes:
    """The value of a header; empty if there is none."""
    return next((value or b"" for known, value in record.headers or () if known == name), b"")


def match_handed(route: Route, site: str, handed: Iterable[Received]) -> list[Record]:
    """What a shard writes for documents that were handed to it; `route` is that of a router with its subscriptions."""
    records: list[Record] = []
    for run in _with_distinct_keys(handed):
        arrived, _ = arrivals((one._replace(neighbour=site, sent_us=None) for one in run.values()), site, {})
        whole: defaultdict[bytes, list[Record]] = defaultdict(list)
        for record in route(arrived):
            letter = json.loads(record.value) if record.topic == "dead-letters" else None
            if record.topic == "matched":
                whole[record.key].append(record)
            elif letter is not None and letter["subscription_id"] is None and record.key in run:
                if letter["error"]["kind"].encode() not in header(run[record.key], _TOLD).split():
                    whole[record.key].append(record)
            elif not record.topic.startswith("link."):
                records.append(record)
        for key, one in run.items():
            ticket = header(one, TICKET)
            records += _verdict(ticket, key, whole[key]) if ticket else whole[key]
    return records


def _with_distinct_keys(handed: Iterable[Received]) -> Iterator[dict[bytes, Received]]:
    """A router's records name a document by its id only, and publishers may repeat an id."""
    run: dict[bytes, Received] = {}
    for one in handed:
        if (key := one.key or b"") in run:
            yield run
            run = {}
        run[key] = one
    if run:
        yield run


def _verdict(ticket: bytes, key: bytes, records: list[Record]) -> Iterator[Record]:
    """In the lane that the ticket names: the topic of a shard may have fewer partitions than `verdicts`."""
    lane = ticket.decode().rpartition(LANE)[2]
    for number, record in enumerate(records or [Record("", key, b"")], 1):
        headers = [*record.headers, (TICKET, ticket), (_TOPIC, record.topic.encode())]
        if number >= len(records):
            headers.append((_LAST, b"1"))
        yield Record(f"verdicts{LANE}{lane}", key, record.value, headers)


def with_letter(verdict: Record, letter: Record) -> Record | None:
    """A verdict with a dead letter in the place of its record; None if it is no verdict, or has one already."""
    said = dict(verdict.headers)
    if said.get(_TOPIC) in (None, letter.topic.encode()):
        return None
    headers = [(name, said[name]) for name in (TICKET, _LAST) if name in said]
    return Record(verdict.topic, letter.key, letter.value, [*headers, (_TOPIC, letter.topic.encode())])


@dataclass(slots=True)
class _Ticket:
    offset: int
    missing: int
    written: tuple[bytes, ...] = ()


@dataclass(slots=True)
class Tickets:
    """The open tickets of one lane of `verdicts`. Replaying the lane from `oldest` restores them."""

    _open: dict[bytes, _Ticket] = field(default_factory=dict)

    @property
    def oldest(self) -> int | None:
        """The offset at which the oldest one was opened."""
        return next((ticket.offset for ticket in self._open.values()), None)

    def take(self, verdict: Received) -> Record | None:
        """The record that a verdict leads to, unless another shard has said the same."""
        name, topic = header(verdict, TICKET), header(verdict, _TOPIC).decode(errors="replace")
        if (shards := header(verdict, _SHARDS)).isdigit():
            self._open[name] = _Ticket(verdict.offset, int(shards))
            return None
        # If retention has deleted a ticket, a duplicate is better than a loss.
        ticket = self._open.get(name) or _Ticket(verdict.offset, 0)
        if header(verdict, _LAST):
            ticket.missing -= 1
            if not ticket.missing:
                del self._open[name]
        said = b"" if topic == "matched" else verdict.value or b""
        if topic not in ("matched", "dead-letters") or said in ticket.written:
            return None
        ticket.written += (said,)
        headers = [(known, value or b"") for known, value in verdict.headers or () if not known.startswith(TICKET)]
        return Record(topic, verdict.key or b"", verdict.value or b"", headers)
