"""What a channel writes to a queue or topic: notifications as JSON, or the documents themselves."""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from itertools import takewhile
from typing import Annotated, Literal, NamedTuple
from urllib.parse import quote

from pydantic import Field

from sardonyx._core import is_json
from sardonyx.model import join_fields_as_text
from sardonyx.service.contracts.transports import LogEntry, Outcome, OutgoingMessage

__all__ = ["DELETED", "Body", "Record", "records_of"]

Body = Annotated[
    Literal["notification", "document"],
    Field(
        description="The body of each message: the `notification` as JSON, or the `document` itself, whatever its "
        "size, with the ids in headers. For a transformation or join, `document` sends the result."
    ),
]
DELETED = Outcome("refused", "its document is no longer stored", status=410, count=1, is_final=True)
"""For a message of which `records_of` makes no record."""
_JSON, _XML = "application/json", "application/xml"


class Record(NamedTuple):
    """A message to a broker."""

    body: bytes
    message_id: str
    content_type: str
    headers: Mapping[str, str]


def records_of(message: OutgoingMessage, *, sends_documents: bool) -> list[Record]:
    """A record for each notification, or a single one for a test or a gap.

    With `sends_documents`, the records end before the first notification that has neither a document nor a result.
    """
    shown = [each.shown for each in message.notifications]
    if not sends_documents:
        ids = [each.notification_id for each in shown] or [uuid.uuid4().hex]
        headers = {"type": "notification" if shown else message.kind}
        return [Record(json, name, _JSON, headers) for json, name in zip(message.records, ids, strict=True)]
    if shown:
        whole = takewhile(lambda each: each.shown.result is not None or each.shown.payload, message.notifications)
        return list(map(_document, whole))
    gap = f' up-to="{message.up_to}"' if message.kind == "gap" else ""
    notice = f'<notice kind="{message.kind}" at="{message.created_at.isoformat()}"{gap}/>'
    return [Record(notice.encode(), uuid.uuid4().hex, _XML, {"type": message.kind})]


def _document(entry: LogEntry) -> Record:
    """A source obeys the headers `document-id` and `stream`, and is to choose its own stream.

    A result is a document of its own: under a shared id, two equal results would be taken for a repeat.
    """
    notification = entry.shown
    headers = {
        "notification-id": notification.notification_id,
        "notification-number": str(notification.number),
        "subscription-id": notification.subscription_id,
        "source-stream": notification.stream,
    }
    if notification.result is None:
        body = bytes(notification.payload or b"")
        content_type = _JSON if is_json(body) else _XML
        headers |= {"type": "document", "document-id": notification.document_id}
        headers["timestamp"] = entry.timestamp.isoformat() if entry.timestamp else None
    else:
        body, content_type = notification.result.encode(), _XML
        headers |= {"type": "result", "document-id": notification.notification_id}
        headers["source-document-id"] = notification.document_id
    if (details := notification.details) is not None:
        headers |= {"kind": details.kind, **join_fields_as_text(details)}
        headers["uncertain"] = "true" if details.is_uncertain else None
    printable = {name: _printable(value) for name, value in headers.items() if value}
    return Record(body, notification.notification_id, content_type, printable)


def _printable(value: str) -> str:
    """Mosquitto disconnects at a control character in a header, each time that the message is sent."""
    return value if value.isprintable() else "".join(each if each.isprintable() else quote(each) for each in value)
