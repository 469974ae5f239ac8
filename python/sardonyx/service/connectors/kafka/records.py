"""Kafka records as the documents of streams."""

from __future__ import annotations

import json
from collections.abc import Iterable

from sardonyx.errors import InvalidFieldError
from sardonyx.kafka.records import UNREADABLE, UNREADABLE_REASON, Received
from sardonyx.model import DeadLetter, Document
from sardonyx.routing.records import arrivals
from sardonyx.service.contracts.messages import MESSAGES, Message
from sardonyx.service.service import Service
from sardonyx.store.documents import refusal

__all__ = ["read_records"]


def read_records(
    service: Service, records: Iterable[Received], topic: str, stream: str | None
) -> tuple[list[Document], list[tuple[Document, DeadLetter]]]:
    """The documents to publish, and those to quarantine. `stream` is for records without that header."""
    documents: list[Document] = []
    refused: list[tuple[Document, DeadLetter]] = []
    for record in records:
        place = f"{topic}-{record.partition}-{record.offset}"
        where = f"{topic}, partition {record.partition}, offset {record.offset}"
        if record.headers is UNREADABLE:
            unread = DeadLetter("invalid_field", f"{where}: {UNREADABLE_REASON}", place)
            refused.append((Document(place, record.value, stream), unread))
            continue
        # As from a neighbour, since only a site knows the sources that the header `source` may name.
        (arrival,), faults = arrivals([record._replace(neighbour=topic)], topic, {})
        given = arrival.document
        name, moment = given.stream or stream, given.timestamp
        if moment == given.arrival and name in (service.settings.broker.joins.timestamps or {}):
            moment = None  # the record's own time yields to the one in the document
        document = Document(given.document_id, given.payload, name, moment)
        if letter := _refusal(service, document, [json.loads(each.value)["error"]["message"] for each in faults]):
            own = Document(place, document.payload, stream) if letter.kind == "invalid_field" else document
            refused.append((own, DeadLetter(letter.kind, f"{where}: {letter.message}", own.document_id)))
        else:
            documents += service.intake.documents(
                Message(document.payload, place, None if given.document_id == place else given.document_id, moment),
                name,
                MESSAGES,
            )
    return documents, refused


def _refusal(service: Service, document: Document, bad_times: list[str]) -> DeadLetter | None:
    try:
        service.require_publishing(document.stream)
    except InvalidFieldError as error:
        return DeadLetter("invalid_field", error.message)
    if letter := refusal(document):
        return letter
    if not document.payload:
        return DeadLetter("missing_payload", "the record has no value")
    return DeadLetter("timestamp", bad_times[0]) if bad_times else None
