"""Records of Kafka: as the documents that arrive at a site, and as what comes of them."""

from __future__ import annotations

import hashlib
import json
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from json.encoder import encode_basestring_ascii as _quoted
from typing import Any, NamedTuple, Self

from sardonyx.inputs.bodies import content_runs, is_plain
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.items import each_item
from sardonyx.inputs.messages import SERVICE, Message, MessageReader, header_texts
from sardonyx.inputs.repair import Repairer
from sardonyx.joins.extraction import stated_times
from sardonyx.kafka.records import Headers, Received, Record, read_record
from sardonyx.model import DeadLetter, Document, Notification, join_fields_as_text, to_microseconds
from sardonyx.settings import BrokerSettings, Limits

__all__ = [
    "ORDERING_KEY",
    "SERVICE",
    "Arrival",
    "arrivals",
    "dead_letter",
    "earliest_times",
    "notification",
    "ordered_by",
    "ordering_headers",
    "portions",
    "read_ordering_key",
    "refusal",
]

ORDERING_KEY = "ordering-key"
"""The header with `Arrival.ordering_key`. A record that has it is written to the partition that it selects."""

_PACKED_AT_ONCE = 16


class _Fields(NamedTuple):
    """Programs unpack these four fields of an `Arrival`, so its further attributes are outside the tuple."""

    document: Document
    """The document; its payload is bytes."""
    root: str | None = None
    """The root of its dissemination tree; None if it was published here."""
    source: str | None = None
    """Who published it."""
    parts: str | None = None
    """The header of a projected document, see `sardonyx.routing.parts`; None for a whole one."""


class Arrival(_Fields):
    """A document that a site has to route."""

    origin: str | None = None
    """The site where it was published, if it travels on another site's tree."""
    ordering_key: int | None = None
    """Documents with the same number stay in order: a hash of the published record's key, or else its partition."""

    def _replace(self, /, **changes: Any) -> Self:
        changed = super()._replace(**changes)
        vars(changed).update(vars(self))
        return changed


def arrivals(
    records: Iterable[Received],
    site: str,
    sources: Mapping[str, Mapping[str, Any]],
    limits: Limits | None = None,
    key_is_id: bool = False,
    dated_streams: Collection[str] = (),
    repairer: Repairer | None = None,
    topic_id: str = "",
) -> tuple[list[Arrival], list[Record]]:
    """The documents that records hold, and dead letters for what is wrong with some.

    Besides the headers of `MessageReader`, a site reads `source`, which must be among its `sources`, and on links
    `root-site`, `origin-site`, `parts` and `ORDERING_KEY`. The header `SERVICE` travels on as the source
    `sardonyx-service:MARK`. Only the site where a record is published decodes and repairs its value. `limits` and
    `key_is_id` are that site's settings, and a `repairer` with these limits counts the repairs.

    A record without an id is named by its header `idempotency-key` and its content, or else by its position. The
    position includes `topic_id`, Kafka's id of the topic `documents`, since a re-created topic repeats the offsets.

    A document of the `dated_streams` has no timestamp unless its publisher gave one, so that joins read it from the
    document. Routing names no such streams: the record's time travels on, for the sites that declare no timestamp.

    >>> (one, other), refused = arrivals(
    ...     [Received(None, b"<a/>", [("document-id", b"m1")], 0, 6), Received(b"door", b"<a/>", None, 0, 7)],
    ...     "london", {}, topic_id="5Fq0ZgkJQ9uYl8sN2xVb1w",
    ... )
    >>> one.document.document_id, other.document.document_id, refused
    ('m1', 'london-84f7fea9-0-7', [])
    >>> arrivals([Received(None, b"<a/>", [("source", b"newsroom")], 0, 6)], "london", {})[1][0].key
    b'london-0-6'
    """
    accepted, refused, dated = [], [], frozenset(dated_streams)
    if repairer is None and limits is not None:
        repairer = Repairer(limits)
    prefix = f"{site}-{zlib.crc32(topic_id.encode()):08x}" if topic_id else site
    for record in records:
        said, neighbour = header_texts(record.headers), record.neighbour
        of_source = sources.get(said["source"], {}).get("stream") if "source" in said and neighbour is None else None
        reader = _reader(key_is_id or neighbour is not None, dated, of_source)
        message, arrived_at, ignored = read_record(reader, record, prefix, said)
        name = message.document_id or message.name
        if not message.document_id and message.idempotency_key is not None:
            name = _name_of_retries(site, message.idempotency_key, said.get("source", ""), record)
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
        ordering_key = _ordering_key(record, said, site)
        is_decoded = neighbour is not None or is_plain(message)
        for suffix, payload in [("", record.value)] if is_decoded else _unpacked(message, limits or Limits()):
            if isinstance(payload, DeadLetter):
                refused.append(refusal(replace(payload, document_id=name + suffix)))
                continue
            document = Document(name + suffix, payload, stream, message.timestamp, arrival=arrived_at)
            if repairer is not None and neighbour is None:
                document = repairer.document(document)
            arrival = Arrival(document, root, source, parts)
            arrival.origin = origin
            arrival.ordering_key = ordering_key
            accepted.append(arrival)
    return accepted, refused


def _name_of_retries(site: str, idempotency_key: str, source: str, record: Received) -> str:
    """The id of all retries of a record. A site keeps no documents, so it can only name them alike.

    Publishers may choose the same idempotency keys, so the source, the key and the value count too.
    """
    digest = hashlib.blake2b(digest_size=16)
    for part in (idempotency_key.encode(), source.encode(), record.key or b"", record.value or b""):
        digest.update(b"%d " % len(part))
        digest.update(part)
    return f"{site}-{digest.hexdigest()}"


def _ordering_key(record: Received, headers: Mapping[str, str], site: str) -> int | None:
    """The key of a record on a link is a document id. If the neighbour gives no ordering key, its partition counts."""
    if record.neighbour is None:
        return ordered_by(record.key) if record.key else record.partition
    given = read_ordering_key(headers.get(ORDERING_KEY, "").encode())
    is_handed_over = record.neighbour == site  # the first stage has decided
    return given if given is not None or is_handed_over else record.partition


def ordered_by(key: bytes) -> int:
    """The ordering key that selects the partition which librdkafka's default partitioner gives to a key."""
    return zlib.crc32(key)


def ordering_headers(ordering_key: int | None) -> Headers:
    """The header `ORDERING_KEY`, if there is an ordering key."""
    return () if ordering_key is None else ((ORDERING_KEY, b"%d" % ordering_key),)


def read_ordering_key(header: bytes) -> int | None:
    """The number in a header `ORDERING_KEY`; None for any other text."""
    return int(header) if header.isdigit() and len(header) <= 10 else None


@lru_cache(maxsize=256)
def _reader(key_is_id: bool, dated_streams: frozenset[str], stream: str | None) -> MessageReader:
    return MessageReader(stream, dated_streams, key_is_id=key_is_id, escapes_ids=False, empty_fault=None)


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


def notification(news: Notification, headers: Headers = ()) -> Record:
    """A notification as JSON; there may be many, and most differ in their ids only."""
    documents = ", ".join(map(_quoted, news.documents))
    result = "null" if news.result is None else _quoted(news.result)
    fields = join_fields_as_text(news)
    timed = f", {json.dumps(fields)[1:-1]}" if fields else ""
    value = (
        f'{{"notification_id": "{news.notification_id}", "document_id": {_quoted(news.document_id)}, '
        f'"subscription_id": {_quoted(news.subscription_id)}, "result": {result}, "documents": [{documents}]{timed}}}'
    )
    return Record("notifications", news.notification_id.encode(), value.encode(), headers)


def refusal(letter: DeadLetter) -> Record:
    """The record of a dead letter."""
    refused = {"document_id": letter.document_id, "subscription_id": letter.subscription_id}
    value = json.dumps({**refused, "error": letter.error()}).encode()
    return Record("dead-letters", (letter.document_id or "").encode(), value)


def dead_letter(document_id: str, kind: str, reason: str, subscription_id: str | None = None) -> Record:
    """The record of a document that cannot be processed, or of a subscription that cannot be evaluated on it."""
    return refusal(DeadLetter(kind, reason, document_id, subscription_id))
