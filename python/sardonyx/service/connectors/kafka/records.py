"""Kafka records as messages."""

from __future__ import annotations

import json
from collections.abc import Collection

from sardonyx.kafka.records import UNREADABLE, UNREADABLE_REASON, Received
from sardonyx.model import DeadLetter
from sardonyx.routing.records import arrivals
from sardonyx.service.contracts.messages import Message

__all__ = ["message_of"]


def message_of(record: Received, topic: str, stream: str | None, dated_streams: Collection[str]) -> Message:
    """`stream` is for a record without that header. The documents of `dated_streams` state their own time."""
    name = f"{topic}-{record.partition}-{record.offset}"
    place = f"{topic}, partition {record.partition}, offset {record.offset}"
    if record.headers is UNREADABLE:
        return Message(record.value, name, fault=DeadLetter("invalid_field", UNREADABLE_REASON), place=place)
    # As from a neighbour, since only a site knows the sources that the header `source` may name.
    (arrival,), bad_times = arrivals([record._replace(neighbour=topic)], topic, {})
    given, fault = arrival.document, None
    moment, headers = given.timestamp, dict(record.headers or ())
    # Sites and the prefilter repeat a time of the transport in `arrival-time`.
    is_stated = bool(headers.get("timestamp")) and not headers.get("arrival-time")
    if moment == given.arrival and not is_stated and (given.stream or stream) in dated_streams:
        moment = None  # the record's own time yields to the one in the document
    if not given.payload:
        fault = DeadLetter("missing_payload", "the record has no value")
    elif bad_times:
        fault = DeadLetter("timestamp", json.loads(bad_times[0].value)["error"]["message"])
    own_id = None if given.document_id == name else given.document_id
    key = (headers.get("idempotency-key") or b"").decode("utf-8", "backslashreplace") or None
    return Message(given.payload, name, own_id, moment, given.stream, fault=fault, place=place, idempotency_key=key)
