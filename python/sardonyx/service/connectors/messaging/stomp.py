"""`StompLink`: a client of STOMP 1.2."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from itertools import count
from typing import Any, Literal

from sardonyx.inputs.encoding import declared_encoding
from sardonyx.service.connectors.bodies import Record
from sardonyx.service.connectors.messaging import rabbitmq
from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
    ARTEMIS_REMEDY,
    HEARTBEAT_SECONDS,
    PREFETCH,
    Delivery,
    Link,
    LinkError,
    Reply,
    SeemsTooLargeError,
    TooLargeError,
    as_seconds,
)
from sardonyx.service.connectors.messaging.stomp_frames import FrameReader, encode_frame

__all__ = ["StompLink"]

_WINDOWS = {"prefetch-count": PREFETCH, "activemq.prefetchSize": PREFETCH, "consumer-window-size": 8 * 2**20}
"""For RabbitMQ, ActiveMQ Classic and Artemis; the last is in bytes."""
_OWN_HEADERS = frozenset({"ack", "content-length", "destination", "message-id", "subscription"})
"""The broker's headers, which do not mean what a publisher's headers of these names would."""
_BROKERS = ("RabbitMQ", "Artemis", "ActiveMQ")
"""What the header `server` may have. That of Artemis has `ActiveMQ` too."""
_SUBSCRIPTION_NAMES = {
    "Artemis": ("durable-subscription-name", "durable-subscriber-name", "activemq.subscriptionName"),
    "ActiveMQ": ("activemq.subscriptionName",),
}
_LARGE_BYTES = 4_000_000
"""By default, RabbitMQ disconnects at a frame of 4 MiB, without saying why."""


class StompLink(Link):
    """Acknowledges each message by itself, and asks for a receipt for each message that it sends."""

    def __init__(self, address: Address, client_id: str, settings: Any) -> None:
        super().__init__(address, client_id, settings)
        self._reader = FrameReader()
        self._receipts = map(str, count())
        self._large_reply: Reply | None = None
        self._broker = ""
        self._destination: str = settings.destination
        self._attempt: Literal["stream", "declared", "existing"] = "stream"
        """As what to ask for a queue of RabbitMQ."""
        self._silence_seconds = float("inf")
        self._heard_at = self._beat_at = time.monotonic()

    async def open(self) -> None:
        """RabbitMQ tells what a queue is only by refusals, each of which ends the connection."""
        while True:
            try:
                return await super().open()
            except LinkError as error:
                if error is not self.error or not self._learn_from(str(error)):
                    raise
            await self._disconnected.wait()
            self._disconnected.clear()
            self.error, self._reader = None, FrameReader()

    def _learn_from(self, refusal: str) -> bool:
        """Returns whether there is another way to ask for the queue."""
        if self._broker != "RabbitMQ" or rabbitmq.queue_in(self._destination) is None:
            return False
        if self._attempt == "stream":
            self.is_new_session, self._attempt = rabbitmq.NO_QUEUE in refusal, "declared"
            may_create = self.is_new_session and not self._destination.startswith("/amq/queue/")
            return may_create or rabbitmq.NO_STREAM in refusal
        if self._attempt == "existing" or self.is_new_session:
            return False
        self._attempt = "existing"
        self.is_durable, self.lifetime = True, rabbitmq.lifetime_in(refusal)
        self.warnings.clear()
        if weakness := rabbitmq.weakness_in(refusal):
            self._not_durable(weakness)
        elif "ACCESS_REFUSED" in refusal:
            self._doubt_durability()
        return "inequivalent arg" in refusal or "ACCESS_REFUSED" in refusal

    def _send_frame(self, command: str, headers: Mapping[str, object], body: bytes = b"") -> None:
        self._write(encode_frame(command, headers, body))

    async def _log_in(self) -> None:
        headers = {
            "accept-version": "1.2",
            "client-id": None if self._settings.client_id is None else self._client_id,
            "heart-beat": f"{HEARTBEAT_SECONDS * 1000},{HEARTBEAT_SECONDS * 1000}",
            "host": self.address.virtual_host or "/",
            "login": self.address.username,
            "passcode": self.address.password,
        }
        self._send_frame("CONNECT", headers)
        await self._wait_for("login")

    async def _subscribe(self) -> None:
        destination, headers = self._destination, {**_WINDOWS, **self._settings.headers, "receipt": "subscription"}
        if self._broker == "RabbitMQ" and rabbitmq.queue_in(destination) is not None:
            destination = self._rabbitmq_queue(headers)
        else:
            if self._broker == "Artemis" and destination.startswith("/queue/"):
                headers.setdefault("subscription-type", "ANYCAST")  # or it takes a new destination for a topic
            self._check_destination(headers)
        headers |= {"destination": destination, "id": self._client_id, "ack": "client-individual"}
        self._send_frame("SUBSCRIBE", headers)
        await self._wait_for_subscription()

    def _rabbitmq_queue(self, headers: dict[str, Any]) -> str:
        """Complete the headers of this attempt; returns its destination."""
        self.is_stream = self._attempt == "stream" or (self.is_new_session and headers.get("x-queue-type") == "stream")
        if self.is_stream and isinstance(self.start, datetime):
            headers[rabbitmq.STREAM_OFFSET] = f"timestamp={int(self.start.timestamp())}"
        elif self.is_stream and self.start is not None:
            headers[rabbitmq.STREAM_OFFSET] = f"offset={self.start}"
        elif self.is_stream:
            start = headers.setdefault(rabbitmq.STREAM_OFFSET, "next")
            self.has_fixed_start = start.startswith(("first", "offset=", "timestamp="))
        elif self._attempt == "declared" and "true" in (headers.get("auto-delete"), headers.get("exclusive")):
            self._not_durable(rabbitmq.AUTO_DELETE)
        elif self._attempt == "declared" and headers.get("durable") == "false":
            self._not_durable(rabbitmq.TRANSIENT)
        return ("/queue/" if self._attempt == "declared" else "/amq/queue/") + self._destination.rpartition("/")[2]

    def _check_destination(self, headers: dict[str, Any]) -> None:
        """Each broker has its own headers for a durable subscription."""
        destination, kind = self._destination, headers.get("subscription-type") if self._broker == "Artemis" else None
        is_topic = destination.startswith(("/topic/", "topic://")) or kind == "MULTICAST"
        names = _SUBSCRIPTION_NAMES.get(self._broker, ())
        name = next(filter(None, map(headers.get, names)), None)
        if self._broker == "Artemis" and "::" in destination:
            self._doubt_durability("read a fully qualified queue over AMQP 1.0")
        elif kind == "ANYCAST":
            self._doubt_durability(ARTEMIS_REMEDY)
        elif destination.startswith(("/exchange/", "/temp-", "/remote-temp-", "/reply-queue/")):
            self._not_durable("the broker keeps nothing for an exchange or a temporary destination; read a queue")
        elif self._broker == "RabbitMQ":
            is_kept = headers.get("auto-delete") == "false" and headers.get("exclusive") != "true"
            if is_kept and "true" in (headers.get("durable"), headers.get("persistent")):
                self._check_name(headers.get("x-queue-name") or headers.get("id") or self._client_id)
            else:
                self._not_durable("a topic needs the headers durable: 'true' and auto-delete: 'false'")
        elif name and self._settings.client_id:
            self._check_name(f"{self._client_id}.{name}")
        elif is_topic and (names or not self._settings.headers):
            needed = f"a client_id and the header {names[0]}" if names else "the headers of a durable subscription"
            self._not_durable(f"a topic needs {needed}")
        elif self._broker == "Artemis":
            self._doubt_durability("if it is a queue, set the header subscription-type: ANYCAST")
        elif not self._broker:
            self._doubt_durability()

    def _check_name(self, name: str) -> None:
        if (earlier := self.notes.get("subscription", name)) != name:
            text = f"what the broker has kept for the subscription {earlier} is not read; for that, undo the edit"
            self.on_loss("renamed", text)
        self.notes["subscription"] = name

    async def _prepare_sending(self) -> None:
        if "inequivalent arg" in str(self.earlier_error):  # RabbitMQ has the queue, with arguments of its own
            self._destination = f"/amq/queue/{self._destination.rpartition('/')[2]}"

    def _feed(self, data: bytes) -> None:
        self._heard_at = time.monotonic()
        for frame in self._reader.frames(data):
            headers = frame.headers
            if frame.cmd == "MESSAGE":
                self._on_message(frame.body, headers)
            elif frame.cmd == "RECEIPT":
                self._answer(headers["receipt-id"])
            elif frame.cmd == "CONNECTED":
                self._on_connected(headers)
            else:
                reason = f"{headers.get('message', frame.cmd)}: {frame.body[:300].decode(errors='replace')}"
                self.fail(reason.rstrip(": "), TooLargeError if "message size" in reason else LinkError)

    def _on_message(self, body: bytes, headers: dict[str, str]) -> None:
        is_redelivered = headers.get("redelivered") == "true" or (False if self._broker == "RabbitMQ" else None)
        given = {name: value for name, value in headers.items() if name not in _OWN_HEADERS}
        content = headers.get("JMS_AMQP_ContentType"), headers.get("JMS_AMQP_ContentEncoding")  # of an AMQP publisher
        # ActiveMQ Classic gives a text message no length. Artemis does not say which messages are text.
        is_text = self._broker == "ActiveMQ" and "content-length" not in headers
        given = headers_of(given, *content, is_utf8=is_text or (self._broker == "Artemis" and _was_recoded(body)))
        delivery = Delivery(body, headers["ack"], is_redelivered, _lasting_id(headers), headers=given)
        delivery = delivery._replace(lifetime=self._lifetime_in(headers))
        offset = headers.get(rabbitmq.STREAM_OFFSET, "") if self.is_stream else ""
        self._deliver(delivery._replace(offset=int(offset)) if offset.isdecimal() else delivery)

    def _lifetime_in(self, headers: dict[str, str]) -> float | None:
        """RabbitMQ gives a duration. Other brokers give the time of expiry, or 0 for none."""
        if self._broker == "RabbitMQ":
            return as_seconds(headers.get("expiration"))
        expires = as_seconds(headers.get("expires"))
        return max(round(expires - time.time()), 0) if expires else None

    def _on_connected(self, headers: dict[str, str]) -> None:
        self._broker = next((name for name in _BROKERS if name in headers.get("server", "")), "")
        if milliseconds := int(headers.get("heart-beat", "0,0").partition(",")[0]):
            self._silence_seconds = 2 * max(milliseconds / 1000, HEARTBEAT_SECONDS)
        self._answer("login")

    def _tick(self) -> None:
        now = time.monotonic()
        if self._is_paused:
            self._heard_at = now
        if now - self._heard_at > self._silence_seconds:
            self.fail(f"the broker has sent no heartbeat for {self._silence_seconds:g} s")
        elif now - self._beat_at > HEARTBEAT_SECONDS / 2:
            self._beat_at = now
            self._write(b"\n")

    def _log_out(self) -> None:
        self._send_frame("DISCONNECT", {})

    def acknowledge(self, tags: Sequence[Any]) -> None:
        """Send an `ACK` for each message."""
        for tag in tags:
            self._send_frame("ACK", {"id": tag})

    def round_trip(self) -> Reply:
        """An empty transaction, with a receipt."""
        receipt = next(self._receipts)
        self._send_frame("BEGIN", {"transaction": receipt})
        self._send_frame("ABORT", {"transaction": receipt, "receipt": receipt})
        return self._expect(receipt)

    def send(self, record: Record) -> Reply:
        """Send to the channel's queue."""
        headers = {
            "destination-type": "ANYCAST",  # or Artemis may take a new destination for a topic
            **self._settings.headers,
            "persistent": "true",
            # STOMP brokers take the header `timestamp` for their own, which is a number.
            **{name: value for name, value in record.headers.items() if name != "timestamp"},
            "amqp-message-id": record.message_id,
            "receipt": (receipt := next(self._receipts)),
            "destination": self._destination,
        }
        if record.content_type:
            headers["content-type"] = record.content_type
        self._send_frame("SEND", headers, record.body)
        reply = self._expect(receipt)
        self._large_reply = reply if len(record.body) > _LARGE_BYTES else None
        return reply

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop."""
        if self._large_reply is not None and not self._large_reply.done():
            self.fail("the broker disconnects at this message, which seems to be too large", SeemsTooLargeError)
        super().connection_lost(exc)


def _was_recoded(body: bytes) -> bool:
    """Whether a document is evidently in UTF-8, whatever it declares."""
    if (declared := declared_encoding(body)) is None:
        return False
    try:
        return not body.decode().isascii() or declared.label.lower().startswith("utf-16")
    except UnicodeDecodeError:
        return False


def _lasting_id(headers: dict[str, str]) -> str | None:
    """The publisher's id as RabbitMQ or Artemis pass it on, or an id of JMS. Other `message-id`s name one delivery."""
    own = headers.get("message-id", "")
    return headers.get("amqp-message-id") or headers.get("NATIVE_MESSAGE_ID") or (own if own[:3] == "ID:" else None)
