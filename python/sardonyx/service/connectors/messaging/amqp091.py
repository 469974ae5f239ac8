"""`Amqp091Link`: AMQP 0-9-1, with Pika. It needs the extra `amqp091`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any, cast

from pika.channel import Channel
from pika.connection import Connection, ConnectionParameters
from pika.credentials import ExternalCredentials, PlainCredentials
from pika.exceptions import ChannelClosedByBroker
from pika.frame import Method
from pika.spec import Basic, BasicProperties
from pika.spec import Connection as ConnectionMethods

from sardonyx.service.connectors.bodies import Record
from sardonyx.service.connectors.messaging import rabbitmq
from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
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

__all__ = ["Amqp091Link"]

_PERSISTENT = 2


class _Connection(Connection):
    """Pika's adapter for a socket that is already open."""

    def __init__(
        self,
        parameters: ConnectionParameters,
        write: Callable[[bytes], None],
        on_open: Callable[[Connection], None],
        on_end: Callable[[Connection, Exception], None],
    ) -> None:
        self._write, self._loop = write, asyncio.get_running_loop()
        super().__init__(parameters, on_open, on_end, on_end)

    def feed(self, data: bytes) -> None:
        self._on_data_available(data)

    def stop(self, error: Exception | None) -> None:
        """End the heartbeats and the channels."""
        if not self.is_closed:
            self._on_stream_terminated(error)

    def _adapter_connect_stream(self) -> None:
        self._on_stream_connected()

    def _adapter_disconnect_stream(self) -> None:
        self.stop(None)

    def _adapter_emit_data(self, data: bytes) -> None:
        self._write(data)

    def _adapter_call_later(self, delay: float, callback: Callable[[], Any]) -> object:
        return self._loop.call_later(delay, callback)

    def _adapter_remove_timeout(self, timeout_id: object) -> None:
        cast("asyncio.TimerHandle", timeout_id).cancel()

    def _adapter_add_callback_threadsafe(self, callback: Callable[..., Any]) -> None:
        self._loop.call_soon_threadsafe(callback)


def _is_foreign(record: logging.LogRecord) -> bool:
    """Pika logs each refusal. A link expects some, and reports the others itself."""
    return not any(isinstance(getattr(each, "connection", None), _Connection) for each in record.args or ())


logging.getLogger("pika.channel").addFilter(_is_foreign)


class Amqp091Link(Link):
    """Consumes with manual acknowledgements; publishes mandatory messages with publisher confirms."""

    _channel: Channel

    def __init__(self, address: Address, client_id: str, settings: Any) -> None:
        super().__init__(address, client_id, settings)
        self._connection: _Connection | None = None
        self._is_trying = False
        self._sent = 0
        self._unconfirmed: dict[int, str] = {}
        """Message ids by delivery tag."""
        self._returned: dict[str, LinkError] = {}
        """By message id. The broker confirms an unroutable message too, after it has returned it."""

    async def _log_in(self) -> None:
        username, password = self.address.username, self.address.password or ""
        parameters = ConnectionParameters(
            host=self.address.host,
            port=self.address.port,
            virtual_host=self.address.virtual_host or "/",
            credentials=ExternalCredentials() if username is None else PlainCredentials(username, password),
            heartbeat=HEARTBEAT_SECONDS,
            client_properties={"connection_name": self._client_id},
            # Pika would disconnect at a larger message each time, so that the message would block its queue.
            max_inbound_message_body_size=ConnectionParameters.MAX_INBOUND_MESSAGE_BODY_SIZE_LIMIT,
        )
        self._connection = _Connection(parameters, self._write, self._callback("login"), self._on_closed)
        await self._wait_for("login")
        await self._open_channel()

    async def _open_channel(self) -> None:
        assert self._connection is not None
        self._channel = self._connection.channel(on_open_callback=self._callback("channel"))
        self._channel.add_on_close_callback(self._on_closed)
        await self._wait_for("channel")

    async def _try(self, request: Callable[..., Any], *arguments: Any, **options: Any) -> str:
        """Call a method of `Channel`; returns the broker's refusal, or "". A refusal ends only the channel."""
        self._is_trying = True
        request(self._channel, *arguments, callback=self._callback("request"), **options)
        refusal = await self._expect("request")
        self._is_trying = False
        if self.error is not None:
            raise self.error
        if refusal is not None:
            await self._open_channel()
        return str(refusal or "")

    async def _require(self, request: Callable[..., Any], *arguments: Any, **options: Any) -> None:
        request(self._channel, *arguments, callback=self._callback("request"), **options)
        await self._wait_for("request")

    async def _subscribe(self) -> None:
        assert self._connection is not None
        queue, product = self._settings.queue, (self._connection.server_properties or {}).get("product")
        await self._check_queue(queue)
        await self._bind(queue)
        # Only a refusal tells another queue from a stream.
        self.is_stream = product == "RabbitMQ"
        start = {rabbitmq.STREAM_OFFSET: "next" if self.start is None else self.start}
        refusal = await self._try(self._consume, start) if self.is_stream else rabbitmq.NO_STREAM
        if rabbitmq.NO_STREAM in refusal:
            self.is_stream = False
            await self._require(self._consume, None)
        elif refusal:
            raise LinkError(f"{self.address}: {refusal}")

    async def _check_queue(self, queue: str) -> None:
        refusal = await self._try(Channel.queue_declare, queue, passive=True)
        if refusal and "ACCESS_REFUSED" not in refusal:
            self.is_new_session = rabbitmq.NO_QUEUE in refusal
            if self._settings.exchange is not None:
                await self._require(Channel.queue_declare, queue, durable=True)
                self.is_new_session = self.notes["created"] = True
            return
        # This changes no existing queue, and a refusal names the first property that differs.
        refusal = await self._try(Channel.queue_declare, queue, durable=True)
        if "inequivalent arg 'x-queue-type'" in refusal and "quorum" in refusal.partition("current is")[2]:
            refusal = await self._try(Channel.queue_declare, queue, durable=True, arguments={"x-queue-type": "quorum"})
        self.lifetime = rabbitmq.lifetime_in(refusal)
        if weakness := rabbitmq.weakness_in(refusal):
            self._not_durable(weakness)
        elif refusal and "inequivalent arg" not in refusal:
            self._doubt_durability()

    async def _bind(self, queue: str) -> None:
        exchange, key = self._settings.exchange, self._settings.routing_key or "#"
        if exchange is None:  # an earlier binding stays: it may be the queue's only one
            return
        await self._require(Channel.queue_bind, queue, exchange, key)
        if (earlier := self.notes.get("binding", [exchange, key])) != [exchange, key]:
            await self._unbind(queue, *earlier)
        self.notes["binding"] = [exchange, key]
        if {"#", "*"}.intersection(key.split(".")) and (
            exchange == "amq.direct"
            or "current is 'direct'" in await self._try(Channel.exchange_declare, exchange, "topic", durable=True)
        ):
            self.warnings["key"] = f"the key {key} has no wildcards on the direct exchange {exchange}; set routing_key"

    async def _unbind(self, queue: str, exchange: str, key: str) -> None:
        """The broker does not say whether a binding is new, so on an operator's queue it may be the operator's."""
        reason = "the service may not have created it"
        if self.notes.get("created"):
            reason = await self._try(Channel.queue_unbind, queue, exchange, key)
        if reason:
            binding = f"the earlier binding {key} to the exchange {exchange}"
            self.on_notice(binding, f"{binding} stays ({reason}); to stop its messages, remove it on the broker")

    def _consume(self, channel: Channel, arguments: Any, callback: Callable[[Any], None]) -> None:
        queue = self._settings.queue
        channel.basic_qos(prefetch_count=PREFETCH)
        channel.add_on_cancel_callback(lambda _: self.fail(f"the queue {queue} was deleted, or its node is down"))
        channel.basic_consume(queue, self._on_message, arguments=arguments, callback=callback)

    async def _prepare_sending(self) -> None:
        self._channel.add_on_return_callback(self._on_return)
        self._channel.confirm_delivery(self._on_confirm, callback=self._callback("confirms"))
        await self._wait_for("confirms")

    def _feed(self, data: bytes) -> None:
        if self._connection is not None:
            self._connection.feed(data)

    def _tick(self) -> None:
        if self._is_paused and self._connection is not None:
            self._connection.bytes_received += 1  # Pika disconnects if this count stands still

    def _log_out(self) -> None:
        # Pika's own `close` would wait for answers.
        self._write(Method(0, ConnectionMethods.Close(200, "Normal shutdown", 0, 0)).marshal())

    def _end(self, error: LinkError) -> None:
        super()._end(error)
        if self._connection is not None:
            self._loop.call_soon(self._connection.stop, error)  # not from within one of Pika's callbacks

    def acknowledge(self, tags: Sequence[Any]) -> None:
        """Acknowledge all messages up to the last tag."""
        self._channel.basic_ack(tags[-1], multiple=True)

    def round_trip(self) -> Reply:
        """Set the prefetch count again."""
        key = object()
        self._channel.basic_qos(prefetch_count=PREFETCH, callback=self._callback(key))
        return self._expect(key)

    def send(self, record: Record) -> Reply:
        """Publish to the channel's exchange."""
        properties = BasicProperties(
            content_type=record.content_type,
            delivery_mode=_PERSISTENT,
            message_id=record.message_id,
            headers=dict(record.headers),
        )
        exchange, key = self._settings.exchange or "", self._settings.routing_key
        self._channel.basic_publish(exchange, key, record.body, properties, mandatory=True)
        self._sent += 1
        self._unconfirmed[self._sent] = record.message_id
        return self._expect(self._sent)

    def _callback(self, key: object) -> Callable[[Any], None]:
        return lambda _: self._answer(key)

    def _on_closed(self, _closed: object, error: Exception) -> None:
        reason = getattr(error, "reply_text", None) or f"{type(error).__name__}: {error}"
        if self._is_trying and isinstance(error, ChannelClosedByBroker):
            self._answer("request", LinkError(reason))
        else:
            self.fail(reason, TooLargeError if "message size" in reason else LinkError)

    def _on_message(self, _channel: Channel, method: Any, properties: Any, body: bytes) -> None:
        given, message_id = properties.headers or {}, as_text(properties.message_id)
        headers = headers_of(given, properties.content_type, properties.content_encoding)
        offset = given.get(rabbitmq.STREAM_OFFSET) if self.is_stream else None
        lifetime = as_seconds(properties.expiration)
        delivery = Delivery(
            body, method.delivery_tag, method.redelivered, message_id, headers=headers, lifetime=lifetime
        )
        self._deliver(delivery._replace(offset=int(offset)) if isinstance(offset, int) else delivery)

    def _on_return(self, _channel: Channel, method: Any, properties: Any, _body: bytes) -> None:
        reason = f"no queue is bound to the routing key {method.routing_key} ({method.reply_text})"
        self._returned[properties.message_id] = LinkError(reason)

    def _on_confirm(self, frame: Any) -> None:
        method, last = frame.method, frame.method.delivery_tag
        refusal = None if isinstance(method, Basic.Ack) else LinkError("the queue refuses the message; it may be full")
        for tag in [tag for tag in self._unconfirmed if tag <= last] if method.multiple else [last]:
            self._answer(tag, self._returned.pop(self._unconfirmed.pop(tag), refusal))
