"""Kafka records as the documents of streams."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import replace

from sardonyx.errors import DocumentError, InvalidFieldError
from sardonyx.kafka.records import UNREADABLE, UNREADABLE_REASON, Received
from sardonyx.model import DeadLetter, Document
from sardonyx.routing.records import arrivals
from sardonyx.service.intake.deduplication import documents_of
from sardonyx.service.publishing.identity import Incoming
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
            documents += _contents(service, document, has_id=document.document_id != place)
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


def _contents(service: Service, document: Document, has_id: bool) -> list[Document]:
    """As over HTTP: the profile names a document without an id, and decides whether an envelope stays whole."""
    name, payload, stream = document.document_id, document.payload or b"", document.stream
    if stream is None or len(payload) > service.settings.broker.limits.document_bytes:
        return [document]
    if service.intake.may_be_envelope(stream, payload) and service.intake.keeps_upload(stream, payload, has_id):
        return [document]
    try:
        found = [replace(each, timestamp=document.timestamp) for each in documents_of(service, stream, payload, name)]
    except DocumentError:  # publishing makes the dead letter
        return [document]
    for position, each in enumerate(found):
        own = f"{name}#{position}" if position else name
        if has_id and each.document_id != own:
            named = replace(each, document_id=own)
            found[position] = replace(named, has_stated_id=False) if isinstance(named, Incoming) else named
    return found
