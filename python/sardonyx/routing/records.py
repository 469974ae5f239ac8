"""Records of Kafka: as the documents that arrive at a site, and as what comes of them."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from json.encoder import encode_basestring_ascii as _quoted
from typing import Any, NamedTuple

from sardonyx.kafka.records import UNREADABLE, UNREADABLE_REASON, Received, Record
from sardonyx.model import DeadLetter, Document, Notification, parse_time

__all__ = ["SERVICE", "Arrival", "arrivals", "dead_letter", "notification", "refusal"]

SERVICE = "sardonyx-service"
"""The header by which a service marks what it publishes; it travels on as the source `sardonyx-service:MARK`."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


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
    records: Iterable[Received], site: str, sources: Mapping[str, Mapping[str, Any]]
) -> tuple[list[Arrival], list[Record]]:
    """The documents that records hold, and dead letters for what is wrong with some.

    The headers `document-id`, `stream`, `timestamp` (ISO 8601) and `source` say what they are called; `root-site`,
    `origin-site` and `parts` count on links only. Without headers the key is the id; without a key it is `site`,
    partition and offset. What was published here by nobody who is among the `sources` of this site, although it names
    one, is refused. A timestamp that cannot be read is told of, and the record's own time counts. That time
    is also a document's arrival, unless the header `arrival-time` gives one, as sites do on links.

    >>> (one, other), refused = arrivals(
    ...     [Received(b"m1", b"<a/>", [("stream", b"alerts")], 0, 6), Received(None, b"<a/>", None, 0, 7)], "london", {}
    ... )
    >>> one.document.document_id, one.document.stream, other.document.document_id, refused
    ('m1', 'alerts', 'london-0-7', [])
    >>> arrivals([Received(b"m1", b"<a/>", [("source", b"newsroom")], 0, 6)], "london", {})[1][0].key
    b'm1'
    """
    accepted, refused = [], []
    for key, value, headers, partition, offset, sent_us, neighbour in records:
        said = {name: text.decode("utf-8", "backslashreplace") for name, text in headers or () if text}
        name = said.get("document-id")
        if name is None:
            name = key.decode("utf-8", "backslashreplace") if key else f"{site}-{partition}-{offset}"
        if headers is UNREADABLE:
            refused.append(dead_letter(name, "invalid_field", UNREADABLE_REASON))
            continue
        stream, source, root, parts, origin = said.get("stream"), said.get("source"), None, None, None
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
        if sent_us is not None and sent_us < 0:
            sent_us = time.time_ns() // 1000
        times = []
        for header in ("timestamp", "arrival-time"):
            text = said.get(header)
            try:
                moment = None if text is None else _moment(text)
            except ValueError as error:
                moment = None
                refused.append(
                    dead_letter(name, "timestamp", f"its header {header} is {text!r}, which {error.__cause__}")
                )
            times.append(moment or _since_1970(sent_us))
        arrival = Arrival(Document(name, value, stream, times[0], arrival=times[1]), root, source, parts)
        if origin is not None:
            arrival = RerootedArrival(*arrival)
            arrival.origin = origin
        accepted.append(arrival)
    return accepted, refused


def _refusal(source: str, stream: str | None, sources: Mapping[str, Mapping[str, Any]]) -> str | None:
    """Why a document of a source is refused, if it is."""
    if source not in sources:
        return f"no source {source!r} is registered at this site"
    its_own = sources[source].get("stream")
    if its_own is not None and stream not in (None, its_own):
        return f"source {source!r} publishes on the stream {its_own!r}, not on {stream!r}"
    return None


@lru_cache(maxsize=16)
def _moment(text: str) -> datetime:
    return parse_time(text, small_numbers=False)


@lru_cache(maxsize=16)  # under load, many records share a millisecond
def _since_1970(microseconds: int | None) -> datetime | None:
    """None also for a time of no year, which producers can give to records."""
    try:
        return None if microseconds is None else _EPOCH + timedelta(microseconds=microseconds)
    except OverflowError:
        return None


def notification(news: Notification) -> Record:
    """A notification as JSON; there may be many, and most differ in their ids only."""
    documents = ", ".join(map(_quoted, news.documents))
    result = "null" if news.result is None else _quoted(news.result)
    timed = "" if news.due is None else f', "kind": "{news.kind}", "due": "{news.due.isoformat()}"'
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
