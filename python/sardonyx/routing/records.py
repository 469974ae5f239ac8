"""Records of Kafka: as the documents that arrive at a site, and as what comes of them."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from json.encoder import encode_basestring_ascii as _quoted
from typing import Any, NamedTuple

from sardonyx.inputs.bodies import content_runs, is_plain
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.items import each_item
from sardonyx.inputs.messages import SERVICE, Message, MessageReader, header_texts
from sardonyx.inputs.repair import Repairer
from sardonyx.joins.extraction import stated_times
from sardonyx.kafka.records import Received, Record, read_record
from sardonyx.model import DeadLetter, Document, Notification, join_fields_as_text, to_microseconds
from sardonyx.settings import BrokerSettings, Limits

__all__ = ["SERVICE", "Arrival", "arrivals", "dead_letter", "earliest_times", "notification", "portions", "refusal"]

_PACKED_AT_ONCE = 16


class Arrival(NamedTuple):
    """A document that a site has to route."""

    document: Document
    """The document; its payload is bytes."""
    root: str | None = None
    """The root of its dissemination tree; None if it was published here."""
    source: str | None = None
    """Who published it."""
    parts: str | None = None
    """The header of a projected document, see `sardonyx.routing.parts`; None for a whole one."""


class RerootedArrival(Arrival):
    """One that travels on another site's tree. Programs unpack the four fields of an `Arrival`, so it gets no fifth."""

    origin: str | None = None
    """The site where it was published."""


def arrivals(
    records: Iterable[Received],
    site: str,
    sources: Mapping[str, Mapping[str, Any]],
    limits: Limits | None = None,
    key_is_id: bool = True,
    dated_streams: Collection[str] = (),
    repairer: Repairer | None = None,
) -> tuple[list[Arrival], list[Record]]:
    """The documents that records hold, and dead letters for what is wrong with some.

    Besides the headers of `MessageReader`, a site reads `source`, which must be among its `sources`, and on links
    `root-site`, `origin-site` and `parts`. The header `SERVICE` travels on as the source `sardonyx-service:MARK`.
    Only the site where a record is published decodes and repairs its value. `limits` and `key_is_id` are that site's
    settings, and a `repairer` with these limits counts the repairs.

    A document of the `dated_streams` has no timestamp unless its publisher gave one, so that joins read it from the
    document. Routing names no such streams: the record's time travels on, for the sites that declare no timestamp.

    >>> (one, other), refused = arrivals(
    ...     [Received(b"m1", b"<a/>", [("stream", b"alerts")], 0, 6), Received(None, b"<a/>", None, 0, 7)], "london", {}
    ... )
    >>> one.document.document_id, one.document.stream, other.document.document_id, refused
    ('m1', 'alerts', 'london-0-7', [])
    >>> arrivals([Received(b"m1", b"<a/>", [("source", b"newsroom")], 0, 6)], "london", {})[1][0].key
    b'm1'
    """
    accepted, refused, dated = [], [], frozenset(dated_streams)
    if repairer is None and limits is not None:
        repairer = Repairer(limits)
    for record in records:
        said, neighbour = header_texts(record.headers), record.neighbour
        of_source = sources.get(said["source"], {}).get("stream") if "source" in said and neighbour is None else None
        reader = _reader(key_is_id or neighbour is not None, dated, of_source)
        message, arrived_at, ignored = read_record(reader, record, site, said)
        name = message.document_id or message.name
        if message.fault is not None:
            refused.append(refusal(replace(message.fault, document_id=name)))
            continue
        stream, source, root, parts, origin = message.stream, said.get("source"), None, None, None
        if neighbour is not None:
            root, parts, origin = said.get("root-site", neighbour), said.get("parts"), said.get("origin-site")
        elif source is not None:
            reason = _refusal(source, stream, sources)
            if reason is not None:
                refused.append(dead_letter(name, "source", reason))
                continue
            stream = stream or sources[source].get("stream")
        elif SERVICE in said:
            source = f"{SERVICE}:{said[SERVICE]}"
        if ignored:
            refused += (refusal(replace(letter, document_id=name)) for letter in ignored)
        is_decoded = neighbour is not None or is_plain(message)
        for suffix, payload in [("", record.value)] if is_decoded else _unpacked(message, limits or Limits()):
            if isinstance(payload, DeadLetter):
                refused.append(refusal(replace(payload, document_id=name + suffix)))
                continue
            document = Document(name + suffix, payload, stream, message.timestamp, arrival=arrived_at)
            if repairer is not None and neighbour is None:
                document = repairer.document(document)
            arrival = Arrival(document, root, source, parts)
            if origin is not None:
                arrival = RerootedArrival(*arrival)
                arrival.origin = origin
            accepted.append(arrival)
    return accepted, refused


@lru_cache(maxsize=256)
def _reader(key_is_id: bool, dated_streams: frozenset[str], stream: str | None) -> MessageReader:
    return MessageReader(
        stream, dated_streams, key_is_id=key_is_id, escapes_ids=False, refuses_unreadable_time=False, empty_fault=None
    )


def earliest_times(
    records: Iterable[Received], sources: Mapping[str, Mapping[str, Any]], settings: BrokerSettings
) -> dict[str | None, int]:
    """By stream, the smallest timestamp in microseconds that joins find for the documents of some records.

    A document about the future counts with its arrival, since it says nothing about the documents behind it.

    >>> record = Received(None, b"<a/>", [("timestamp", b"1970-01-01T00:00:02Z")], 0, 6, 9_000_000)
    >>> earliest_times([record], {}, BrokerSettings())
    {None: 2000000}
    """
    earliest: dict[str | None, int] = {}
    for portion in portions(records):
        arrived, _ = arrivals(portion, "", sources, settings.limits, dated_streams=settings.joins.timestamps or ())
        documents = [each.document for each in arrived]
        for at, stated_us in stated_times(settings, documents).items():
            stream, arrival = documents[at].stream, documents[at].arrival
            time_us = stated_us if arrival is None else min(stated_us, to_microseconds(arrival))
            earliest[stream] = min(time_us, earliest.get(stream, time_us))
    return earliest


def portions(records: Iterable[Received]) -> Iterator[list[Received]]:
    """Records in their order, with only a few in each list that `arrivals` may unpack to many times their size."""
    portion, packed = [], 0
    for record in records:
        portion.append(record)
        packed += record.neighbour is None and not (record.value or b"<").startswith((b"<", b"{", b"\xef"))
        if packed == _PACKED_AT_ONCE:
            yield portion
            portion, packed = [], 0
    if portion:
        yield portion


def _unpacked(message: Message, limits: Limits) -> list[tuple[str, bytes | DeadLetter | None]]:
    """The suffix and the payload of each document. One transaction holds them all, so their sum has a limit."""
    found: list[tuple[str, bytes | DeadLetter | None]] = []
    room = limits.document_bytes
    for item in each_item(content_runs(message, FileReader(limits=limits))):
        payload = item.payload if isinstance(item.payload, bytes) else DeadLetter.of(item.payload)
        if isinstance(payload, bytes) and (room := room - len(payload)) < 0:
            reason = f"the record unpacks to more than {limits.document_bytes} bytes: raise limits.document_bytes"
            return [("", DeadLetter("limit", reason))]
        found.append((item.suffix, payload))
    return found


def _refusal(source: str, stream: str | None, sources: Mapping[str, Mapping[str, Any]]) -> str | None:
    """Why a document of a source is refused, if it is."""
    if source not in sources:
        return f"no source {source!r} is registered at this site"
    its_own = sources[source].get("stream")
    if its_own is not None and stream not in (None, its_own):
        return f"source {source!r} publishes on the stream {its_own!r}, not on {stream!r}"
    return None


def notification(news: Notification) -> Record:
    """A notification as JSON; there may be many, and most differ in their ids only."""
    documents = ", ".join(map(_quoted, news.documents))
    result = "null" if news.result is None else _quoted(news.result)
    fields = join_fields_as_text(news)
    timed = f", {json.dumps(fields)[1:-1]}" if fields else ""
    value = (
        f'{{"notification_id": "{news.notification_id}", "document_id": {_quoted(news.document_id)}, '
        f'"subscription_id": {_quoted(news.subscription_id)}, "result": {result}, "documents": [{documents}]{timed}}}'
    )
    return Record("notifications", news.notification_id.encode(), value.encode())


def refusal(letter: DeadLetter) -> Record:
    """The record of a dead letter."""
    refused = {"document_id": letter.document_id, "subscription_id": letter.subscription_id}
    value = json.dumps({**refused, "error": letter.error()}).encode()
    return Record("dead-letters", (letter.document_id or "").encode(), value)


def dead_letter(document_id: str, kind: str, reason: str, subscription_id: str | None = None) -> Record:
    """The record of a document that cannot be processed, or of a subscription that cannot be evaluated on it."""
    return refusal(DeadLetter(kind, reason, document_id, subscription_id))
