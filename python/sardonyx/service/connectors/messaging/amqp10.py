"""`Amqp10Link`: AMQP 1.0, with the protocol engine of Apache Qpid Proton. It needs the extra `amqp10`."""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import datetime
from itertools import count
from typing import Any

import proton

from sardonyx.service.connectors.bodies import Record
from sardonyx.service.connectors.messaging import rabbitmq
from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.amqp10_management import QueueQuery
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
    ARTEMIS_REMEDY,
    HEARTBEAT_SECONDS,
    PREFETCH,
    Delivery,
    Link,
    LinkError,
    Reply,
    TooLargeError,
    as_seconds,
    as_text,
)

__all__ = ["Amqp10Link", "read_message"]

_HEADER, _ANNOTATIONS, _PROPERTIES, _APPLICATION_PROPERTIES, _DATA, _VALUE = 0x70, 0x72, 0x73, 0x74, 0x75, 0x77
_TTL, _FIRST_ACQUIRER, _DELIVERY_COUNT = 2, 3, 4
"""Positions in the header."""
_CONTENT_TYPE_AND_ENCODING = slice(6, 8)
"""Positions in the properties."""
_SYMBOLIC_DESCRIPTORS = {
    "amqp:header:list": _HEADER,
    "amqp:properties:list": _PROPERTIES,
    "amqp:application-properties:map": _APPLICATION_PROPERTIES,
    "amqp:data:binary": _DATA,
    "amqp:amqp-value:*": _VALUE,
}
_STREAM_FILTER = proton.symbol("rabbitmq:stream-offset-spec")
_TOO_LARGE = "amqp:link:message-size-exceeded"
_MOST_TRIP_TICKS = 600
"""A link ticks every second. An answer may stand behind a whole window of large messages on a slow network."""


def read_message(encoded: bytes, tag: int | None, *, states_first_acquirer: bool) -> Delivery:
    """A message from its sections. `proton.Message` would keep only one of several sections of a body.

    `states_first_acquirer` says that the broker sets that flag in every first delivery.
    """
    sections: dict[int, Any] = {}
    chunks, content, given, rest = [], [], {}, encoded
    try:
        while rest:
            data = proton.Data()
            rest = rest[data.decode(rest) :]
            data.rewind()
            data.next()
            section: Any = data.get_object()
            code: Any = _SYMBOLIC_DESCRIPTORS.get(section.descriptor, section.descriptor)
            # Binary values are views of memory that `data` owns.
            if code == _DATA or (code == _VALUE and isinstance(section.value, bytes | memoryview)):
                chunks.append(bytes(section.value))
            elif code == _PROPERTIES:
                sections[code] = as_text(section.value[0]) if section.value else None
                content = [as_text(each) for each in (section.value or [])[_CONTENT_TYPE_AND_ENCODING]]
            elif code == _APPLICATION_PROPERTIES:
                given = headers_of(section.value or {})
            else:
                sections[code] = section.value
        header = dict(enumerate(sections.get(_HEADER, ())))
        offset = (sections.get(_ANNOTATIONS) or {}).get(rabbitmq.STREAM_OFFSET)
    except Exception as error:  # noqa: BLE001  a publisher's bytes must not end the connection
        return Delivery(encoded, tag, fault=f"the message cannot be decoded as AMQP 1.0: {error!r:.200}")
    is_redelivered = not header.get(_FIRST_ACQUIRER) if states_first_acquirer else None
    if header.get(_DELIVERY_COUNT):
        is_redelivered = True
    is_text = not chunks and isinstance(sections.get(_VALUE), str)
    headers = headers_of(given, *content, is_utf8=is_text)
    delivery = Delivery(encoded, tag, is_redelivered, sections.get(_PROPERTIES), headers=headers, offset=offset)
    delivery = delivery._replace(lifetime=as_seconds(header.get(_TTL)))
    if chunks or is_text:
        return delivery._replace(payload=b"".join(chunks) if chunks else str(sections[_VALUE]))
    return delivery._replace(fault="the message has no body of text or bytes; this is the whole message")


class Amqp10Link(Link):
    """One session with one receiver or sender. Proton is not thread-safe, so its objects never leave this class."""

    _link: Any

    def __init__(self, address: Address, client_id: str, settings: Any) -> None:
        super().__init__(address, client_id, settings)
        self._connection: Any = proton.Connection()
        self._engine: Any = proton.Transport()
        self._events: Any = proton.Collector()
        self._unsettled: dict[int, Any] = {}
        self._numbers = count()
        self._is_rabbitmq = False
        self._query: QueueQuery | None = None
        self._waiting_trips: list[object] = []
        """The reply keys of the round trips that the next session will answer."""
        self._trip_ticks: int | None = None
        """The ticks of reading since the session of a round trip began; None if there is no such session."""

    async def _log_in(self) -> None:
        address, connection, sasl = self.address, self._connection, self._engine.sasl()
        connection.container, connection.hostname = self._client_id, address.virtual_host or address.host
        if address.username is not None:
            connection.user, connection.password = address.username, address.password or ""
            sasl.allowed_mechs("PLAIN")
        else:
            sasl.allowed_mechs("EXTERNAL ANONYMOUS" if address.certificate else "ANONYMOUS")
        sasl.allow_insecure_mechs = True  # Proton cannot see the TLS below it
        self._engine.idle_timeout = 2 * HEARTBEAT_SECONDS
        connection.collect(self._events)
        self._engine.bind(connection)
        connection.open()
        self._run()
        await self._wait_for("login")
        self._is_rabbitmq = (connection.remote_properties or {}).get("product") == "RabbitMQ"

    async def _subscribe(self) -> None:
        await self._check_address()
        self._link = self._new_session().receiver(self._client_id)
        if self.is_stream and (start := self.start) is not None:
            spec = (
                proton.timestamp(int(start.timestamp() * 1000)) if isinstance(start, datetime) else proton.ulong(start)
            )
            self._link.source.filter.put_dict({_STREAM_FILTER: proton.Described(_STREAM_FILTER, spec)})
        await self._attach(self._link.source)
        self._link.flow(PREFETCH)
        self._run()

    async def _check_address(self) -> None:
        """Brokers only echo the terminus that they are asked for, so it says nothing of the address."""
        address, told = self._settings.address, self._connection.remote_properties or {}
        product, queue = str(told.get("product", "")).lower(), rabbitmq.queue_in(address)
        if "artemis" in product:
            self._doubt_durability(ARTEMIS_REMEDY)
        elif address.startswith(("topic://", "temp-topic://", "temp-queue://")) or (
            self._is_rabbitmq and queue is None
        ):
            self._not_durable("the broker keeps nothing for a topic or exchange; read a queue that gets its messages")
        elif self._is_rabbitmq and queue and not str(told.get("version")).startswith("3."):
            await self._check_queue(queue)
        elif product != "activemq":
            self._doubt_durability()

    async def _check_queue(self, queue: str) -> None:
        self._query = query = QueueQuery(self._new_session(), queue, lambda: self._answer("query"))
        self._run()
        await self._wait_for("query")
        self._query = None
        self.is_stream = query.properties.get("type") == "stream"
        self.is_new_session = query.is_missing
        self.lifetime = as_seconds((query.properties.get("arguments") or {}).get(rabbitmq.MESSAGE_TTL))
        if query.is_missing:
            # With other addresses, the broker creates the queue.
            if not self._settings.address.startswith(("/queues/", "/amq/queue/")):
                self._not_durable(rabbitmq.TRANSIENT)
        elif not query.properties:
            self._doubt_durability()
        elif query.properties["auto_delete"] or not query.properties["durable"]:
            self._not_durable(rabbitmq.AUTO_DELETE if query.properties["auto_delete"] else rabbitmq.TRANSIENT)

    async def _prepare_sending(self) -> None:
        self._link = self._new_session().sender(self._client_id)
        await self._attach(self._link.target)

    async def _attach(self, terminus: Any) -> None:
        terminus.address = self._settings.address
        if "::" not in self._settings.address:
            # Otherwise Artemis may take a new address for a topic, which drops what nobody is waiting for.
            terminus.capabilities.put_object(proton.symbol("queue"))
        self._link.snd_settle_mode = proton.Link.SND_UNSETTLED
        self._link.open()
        self._run()
        await self._wait_for("link")

    def _new_session(self) -> Any:
        session = self._connection.session()
        session.open()
        return session

    def _feed(self, data: bytes) -> None:
        while data and self.error is None and (room := self._engine.capacity()) > 0:
            self._engine.push(data[:room])
            data = data[room:]
            self._run()

    def _tick(self) -> None:
        self._engine.idle_timeout = 0 if self._is_paused else 2 * HEARTBEAT_SECONDS
        self._engine.tick(time.monotonic())
        self._run()
        if self._trip_ticks is not None and not self._is_paused:
            self._trip_ticks += 1
            if self._trip_ticks > _MOST_TRIP_TICKS:
                self.fail("the broker keeps the connection open, but does not answer a request")

    def _log_out(self) -> None:
        self._connection.close()
        self._run()

    def acknowledge(self, tags: Sequence[Any]) -> None:
        """Accept the messages, and give credit for as many new ones."""
        for tag in tags:
            delivery = self._unsettled.pop(tag)
            delivery.update(proton.Delivery.ACCEPTED)
            delivery.settle()
        self._link.flow(len(tags))
        self._run()

    def round_trip(self) -> Reply:
        """Begin a session, which ends once the broker has answered. Proton has no lighter request."""
        self._waiting_trips.append(key := object())
        self._begin_trip()
        self._run()
        return self._expect(key)

    def _begin_trip(self) -> None:
        """Begin one session for all waiting round trips, unless the broker has yet to end the previous one.

        Proton reuses a channel as soon as it has sent the end of its session. RabbitMQ never answers a new session on a
        channel whose earlier session is still ending.
        """
        if self._waiting_trips and self._trip_ticks is None:
            self._new_session().reply_keys = self._waiting_trips
            self._waiting_trips, self._trip_ticks = [], 0

    def send(self, record: Record) -> Reply:
        """Send to the channel's address."""
        message = proton.Message(
            record.body,
            id=record.message_id,
            durable=True,
            inferred=True,
            content_type=record.content_type,
            properties=dict(record.headers),
        )
        encoded, most = message.encode(), self._link.remote_max_message_size
        if most and len(encoded) > most:
            return self._refuse(TooLargeError(f"the broker takes messages of at most {most} bytes"))
        delivery = self._link.delivery(str(next(self._numbers)))
        delivery.reply_key = key = object()
        self._link.stream(encoded)
        self._link.advance()
        self._run()
        return self._expect(key)

    def _run(self) -> None:
        """Handle the engine's events, and write its output."""
        while True:
            while (event := self._events.peek()) is not None:
                self._handle(event)
                self._events.pop()
            if (size := self._engine.pending()) > 0:
                self._write(bytes(self._engine.peek(size)))
                self._engine.pop(size)
            elif self._events.peek() is None:
                return

    def _handle(self, event: Any) -> None:
        match event.type:
            case _ if self._query is not None and event.session == self._query.session:
                self._query.handle(event)
            case proton.Event.DELIVERY if self._link.is_receiver:
                self._receive()
            case proton.Event.DELIVERY:
                self._on_outcome(event.delivery)
            case proton.Event.CONNECTION_REMOTE_OPEN:
                self._answer("login")
            case proton.Event.SESSION_REMOTE_OPEN if hasattr(event.session, "reply_keys"):
                for key in event.session.reply_keys:
                    self._answer(key)
                event.session.close()
            case proton.Event.SESSION_REMOTE_CLOSE if hasattr(event.session, "reply_keys"):
                event.session.free()
                self._trip_ticks = None
                self._begin_trip()
            case proton.Event.LINK_REMOTE_OPEN:
                # A broker that refuses a link attaches it without a terminus, and then detaches it with the reason.
                terminus = self._link.remote_source if self._link.is_receiver else self._link.remote_target
                if terminus.type != proton.Terminus.UNSPECIFIED:
                    self._answer("link")
            case proton.Event.LINK_REMOTE_CLOSE | proton.Event.LINK_REMOTE_DETACH:
                self._on_closed(event.link.remote_condition)
            case proton.Event.SESSION_REMOTE_CLOSE:
                self._on_closed(event.session.remote_condition)
            case proton.Event.CONNECTION_REMOTE_CLOSE:
                self._on_closed(self._connection.remote_condition)
            case proton.Event.TRANSPORT_ERROR:
                self._on_closed(self._engine.condition)

    def _receive(self) -> None:
        while (delivery := self._link.current) is not None and (delivery.aborted or not delivery.partial):
            encoded = None if delivery.aborted else bytes(self._link.recv(delivery.pending) or b"")
            self._link.advance()
            tag = None
            if encoded is None or delivery.settled:
                delivery.settle()
                self._link.flow(1)
            else:
                self._unsettled[tag := next(self._numbers)] = delivery
            if encoded is not None:
                message = read_message(encoded, tag, states_first_acquirer=self._is_rabbitmq)
                self._deliver(message if self.is_stream else message._replace(offset=None))

    def _on_outcome(self, delivery: Any) -> None:
        state, error = delivery.remote_state, None
        if state == proton.Delivery.RELEASED:
            error = LinkError(f"no queue has taken the message for {self._settings.address}")
        elif state != proton.Delivery.ACCEPTED:
            if not delivery.settled and state not in (proton.Delivery.REJECTED, proton.Delivery.MODIFIED):
                return
            condition = delivery.remote.condition
            reason = "it may be full" if condition is None else condition.description or condition.name
            error = _kind(condition)(f"the queue refuses the message: {reason}")
        self._answer(delivery.reply_key, error)
        delivery.settle()

    def _on_closed(self, condition: Any) -> None:
        reason = "the broker closed the link" if condition is None else f"{condition.description} ({condition.name})"
        self.fail(reason, _kind(condition))


def _kind(condition: Any) -> type[LinkError]:
    return TooLargeError if condition is not None and condition.name == _TOO_LARGE else LinkError
