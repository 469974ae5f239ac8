"""`MessageReader`: what the key, headers and time of a message say about its document, for every way in.

`sardonyx.inputs.bodies` decodes the body.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache
from typing import Any, NamedTuple, Self

from sardonyx.inputs.given_times import localized, parse_given_time
from sardonyx.model import DeadLetter

__all__ = [
    "CONTENT_HEADERS",
    "FAULT",
    "HEADERS",
    "LONGEST_NAME",
    "NAME",
    "PART",
    "QUEUES",
    "SENT",
    "SERVICE",
    "KafkaKey",
    "Message",
    "MessageReader",
    "Reading",
    "header_texts",
    "with_suffix",
]

LONGEST_NAME = 1000
"""Bytes of ids and streams: what an index entry of PostgreSQL has room for."""

SERVICE = "sardonyx-service"
"""The header by which a service marks what it publishes at a site. The key of such a record is a document id."""
NAME, PART, FAULT = "sardonyx-name", "sardonyx-part", "sardonyx-fault"
"""The headers of a forwarded message: its `Message.name` at its first source, the suffix of a member or record that was
taken out of it, and `KIND: TEXT` if its body could not be forwarded."""
SENT = "sardonyx-sent"
"""The time of a forwarded record at its first source, for the case that its header `timestamp` is unreadable."""

CONTENT_HEADERS = ("content-type", "content-encoding")
HEADERS = (
    *("document-id", "stream", "timestamp", "arrival-time", "idempotency-key"),
    *(*CONTENT_HEADERS, SERVICE, NAME, PART, FAULT, SENT),
)
"""All headers that `MessageReader` reads."""
_OF_HTTP = frozenset((*CONTENT_HEADERS, "idempotency-key"))
"""Their names are case-insensitive."""
_cached_time = lru_cache(maxsize=16)(parse_given_time)  # under load, many messages share a time


class _Fields(NamedTuple):
    """Programs unpack these nine fields of a `Message`, so its further attributes are outside the tuple."""

    payload: bytes | str | None
    """The XML, which may be compressed, an archive, a dump of records, or an envelope of the stream's profile."""
    name: str = ""
    """Its place in the source, which is the same if it is delivered again. By default a new name."""
    document_id: str | None = None
    """The id that the publisher gave it."""
    timestamp: datetime | None = None
    """The event time, for joins."""
    stream: str | None = None
    """Its stream, if that is not the stream of the source."""
    since: int = 0
    """For a file or URL whose content has changed: the number of the newest document when it last had other content.
    If it returns to content that was stored up to that number, it is published again."""
    fault: DeadLetter | None = None
    """Why the source could not read it. The message then becomes this dead letter."""
    place: str = ""
    """Where an operator finds it, such as a partition and offset. The text of a dead letter begins with this."""
    idempotency_key: str | None = None
    """For a sender that may repeat a message under another `name`: what the repeats have in common. It is no id."""


class KafkaKey(NamedTuple):
    """The key of a record, as the id under which a store may hold it, and the time of that record."""

    text: str
    sent: datetime


class Message(_Fields):
    """A payload, and what its source knows about it. A named tuple, which must not be changed.

    The document gets the publisher's id, or else the id that the stream's profile finds in it, or else `name`.

    >>> message = Message(b"<a/>", content_type="text/xml")._replace(name="1")
    >>> message.name, message.content_type, len(message)
    ('1', 'text/xml', 9)
    """

    content_type: str | None = None
    """The media type that the sender gave. Its `charset` is applied as it is over HTTP."""
    content_encoding: str | None = None
    """Such as `deflate`. gzip, bzip2, xz and zstd are recognised without it."""
    former_key: KafkaKey | None = None
    """The id under which an earlier release may have stored it."""
    partition: int | None = None
    """Which of its source's `partitions` it comes from."""
    listed_as: str | None = None
    """The key of the message in a polled list whose link has led to it."""

    def __new__(
        cls, payload: bytes | str | None, name: str = "", document_id: str | None = None,
        timestamp: datetime | None = None, stream: str | None = None, since: int = 0, fault: DeadLetter | None = None,
        place: str = "", idempotency_key: str | None = None, *, content_type: str | None = None,
        content_encoding: str | None = None, former_key: KafkaKey | None = None, partition: int | None = None,
        listed_as: str | None = None,
    ) -> Self:  # fmt: skip
        """Raises nothing: a `MessageBatch` checks the types."""
        fields = (payload, name, document_id, timestamp, stream, since, fault, place, idempotency_key)
        message = tuple.__new__(cls, fields)
        if content_type or content_encoding or former_key:
            message.content_type, message.content_encoding = content_type, content_encoding
            message.former_key = former_key
        if partition is not None:
            message.partition = partition
        if listed_as is not None:
            message.listed_as = listed_as
        return message

    def _replace(self, /, **changes: Any) -> Self:
        return type(self)(**{**self._asdict(), **vars(self), **changes})


_OTHER_STREAM = (
    "its header names the stream {!r}, but its source belongs to {!r}; set the source's obey_stream_header to true "
    "to follow such headers, or to false to ignore them"
)


class Reading(NamedTuple):
    """The result of `MessageReader.read`."""

    message: Message
    arrival: datetime | None
    """The header `arrival-time`, or else the time of the transport. At sites it is `current-dateTime()`."""
    ignored: tuple[DeadLetter, ...]
    """The headers that were not obeyed, which the caller must report. The message is still to be published."""


@dataclass(frozen=True, slots=True)
class MessageReader:
    """The options are the differences between the ways in. Thread-safe.

    >>> message = MessageReader().read(b"<a/>", {"stream": "alerts"}, "all-0-7", key=b"m1").message
    >>> message.name, message.document_id, message.stream
    ('all-0-7', None, 'alerts')
    """

    stream: str | None = None
    """The stream of a message that names none."""
    dated_streams: Collection[str] = ()
    """The streams whose documents state their own time, to which the time of the transport yields."""
    keyed_streams: Collection[str] = ()
    """The streams in which the key is an id, even without `key_is_id`."""
    key_is_id: bool = False
    """Whether the key is the id of a message without the header `document-id`. A key may also name a sensor."""
    escapes_ids: bool = True
    """Whether an id that the store cannot hold is rewritten. Sites store nothing, and have issued such ids."""
    obeys_stream: bool | None = True
    """Whether the header `stream` counts. It lets whoever writes to the source publish to any stream.

    With None, a message that names another stream is a fault."""
    empty_fault: str | None = "the record has no value"
    """The text of the fault of a message without a body. None leaves that message to the parser."""
    arrival_streams: Collection[str] = ()
    """The streams that store no time of a message. Their messages get none, so that a source knows that it cannot rely
    on the time to recognise a redelivery."""
    time_zone: str | Mapping[str, str] | None = None
    """`JoinSettings.time_zone`, for a header `timestamp` without a zone."""
    former_keys_until: datetime | None = None
    """The messages that were sent before this time get their `former_key`."""

    def read(
        self, body: bytes | str | None, headers: Mapping[str, str], name: str, *, key: bytes | None = None,
        sent: datetime | None = None, place: str = "",
    ) -> Reading:  # fmt: skip
        """Read a message that the transport dates `sent`. `headers` are from `header_texts`. Raises nothing.

        `name` and `place` are those of `Message`.
        """
        name, stream, ignored = headers.get(NAME, name), headers.get("stream"), list[DeadLetter]()
        stated, arrival = _time(headers, "timestamp", ignored), _time(headers, "arrival-time", ignored)
        is_by_arrival = ((stream if self.obeys_stream else None) or self.stream) in self.arrival_streams
        if is_by_arrival:  # the stream uses neither time, so an unreadable one does no harm
            ignored.clear()
        fault = None
        if FAULT in headers:
            kind, _, text = headers[FAULT].partition(": ")
            fault = DeadLetter(kind if kind.isidentifier() and len(kind) < 50 else "source", text or kind)
        elif not body and self.empty_fault is not None:
            fault = DeadLetter("missing_payload", self.empty_fault)
        if not self.obeys_stream and stream not in (None, self.stream):
            text = f"the header stream is ignored, so the messages go to {self.stream!r}; set obey_stream_header"
            ignored.append(DeadLetter("invalid_field", text))
            if self.obeys_stream is None:
                fault = fault or DeadLetter("invalid_field", _OTHER_STREAM.format(str(stream)[:200], self.stream))
            stream = None

        timestamp = localized(stated, self.time_zone, stream or self.stream) or _time(headers, SENT, []) or sent
        # Sites and the prefilter repeat a time of the transport in `arrival-time`.
        is_of_transport = stated is None if arrival is None else timestamp == arrival
        if is_by_arrival or (is_of_transport and (stream or self.stream) in self.dated_streams):
            timestamp = None

        document_id = headers.get("document-id")
        former_key = None
        if document_id is None and key:
            # The prefilter forwards a key only if that is an id.
            if self.key_is_id or SERVICE in headers or NAME in headers or (stream or self.stream) in self.keyed_streams:
                document_id = key.decode("utf-8", "backslashreplace")
            elif self.former_keys_until is not None and sent is not None and sent < self.former_keys_until:
                former_key = KafkaKey(_storable(key.decode("utf-8", "backslashreplace")), sent)
        if self.escapes_ids:
            name, document_id = _escaped(name), document_id and _storable(document_id)

        # A forwarded message has its name as its idempotency key, for services that do not know `NAME`.
        retry_key = None if headers.get("idempotency-key") == headers.get(NAME) else headers.get("idempotency-key")
        message = Message(
            body, name, document_id, timestamp, stream, 0, fault, place, retry_key,
            content_type=headers.get("content-type"), content_encoding=headers.get("content-encoding"),
            former_key=former_key,
        )  # fmt: skip
        return Reading(with_suffix(message, _escaped(headers.get(PART, ""))), arrival or sent, tuple(ignored))


QUEUES = MessageReader(obeys_stream=False, empty_fault="the message has no body")
"""For MQTT, AMQP and STOMP, whose publishers may use the header `stream` for other purposes."""


def header_texts(headers: Iterable[tuple[str, bytes | str | None]] | None) -> dict[str, str]:
    """Headers by name. An empty header counts as absent, and of several with one name the last counts.

    >>> header_texts([("stream", b"a"), ("stream", b"b"), ("stream", None), ("Content-Type", "text/xml")])
    {'stream': 'b', 'content-type': 'text/xml'}
    """
    texts = {}
    for name, value in headers or ():
        if value:
            text = value if isinstance(value, str) else value.decode("utf-8", "backslashreplace")
            texts[lower if (lower := name.lower()) in _OF_HTTP else name] = text
    return texts


def with_suffix(whole: Message, suffix: str) -> Message:
    """A message that is named as the member or record with an `Item.suffix`; its payload stays."""
    if not suffix:
        return whole
    # With `since` 0, the unchanged members and records of a changed file are duplicates.
    name = (whole.document_id or whole.name) + suffix
    retry_key = whole.idempotency_key and whole.idempotency_key + suffix
    former_key = whole.former_key and whole.former_key._replace(text=whole.former_key.text + suffix)
    return whole._replace(name=name, document_id=None, since=0, idempotency_key=retry_key, former_key=former_key)


def _time(headers: Mapping[str, str], name: str, unreadable: list[DeadLetter]) -> datetime | None:
    if (text := headers.get(name)) is None:
        return None
    try:
        return _cached_time(text, small_numbers=False)
    except ValueError as error:
        unreadable.append(DeadLetter("timestamp", f"its header {name} is {text[:100]!r}, which {error.__cause__}"))
        return None


def _escaped(name: str) -> str:
    return name.replace("\0", "\\x00")


def _storable(document_id: str) -> str:
    """An id without NUL, which binary keys have, and of a length that the store can hold."""
    escaped = _escaped(document_id)
    if len(encoded := escaped.encode("utf-8", "surrogatepass")) <= LONGEST_NAME:
        return escaped
    return f"{escaped[:100]}~{hashlib.blake2b(encoded, digest_size=16).hexdigest()}"
