"""`StompLink`: STOMP 1.2, with stomp.py. It needs the extra `stomp`."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from typing import Any

from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
    HEARTBEAT_SECONDS,
    PREFETCH,
    Delivery,
    Link,
    LinkError,
    Record,
    Reply,
    TooLargeError,
)

# Otherwise importing the library blocks on DNS, to look up the names of this machine.
os.environ.setdefault("STOMP_SKIP_HOSTNAME_SCAN", "1")

from stomp.protocol import Protocol12
from stomp.transport import BaseTransport
from stomp.utils import parse_frame

__all__ = ["FrameReader", "StompLink"]

_LINE_ENDS = re.compile(rb"[\r\n]*")
_END_OF_HEADERS = re.compile(rb"\r?\n\r?\n")
_HEADER_BYTES = 16 * 2**20
_WINDOWS = {"prefetch-count": PREFETCH, "activemq.prefetchSize": PREFETCH, "consumer-window-size": 8 * 2**20}
"""For RabbitMQ, ActiveMQ Classic and Artemis; the last is in bytes."""
_OWN_HEADERS = frozenset({"ack", "content-length", "destination", "message-id", "subscription", "timestamp"})
"""The broker's headers, which do not mean what a publisher's headers of these names would."""
_LARGE_BYTES = 4_000_000
"""By default, RabbitMQ disconnects at a frame of 4 MiB, without saying why."""


class FrameReader:
    """Finds the frames in a stream of bytes. The library does so only in a thread that reads from its own socket."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._frame: Any = None
        """The frame whose body is still arriving."""
        self._searched = 0

    def frames(self, data: bytes) -> Iterator[Any]:
        """The frames that some more bytes complete. Raises `ValueError` for what is not STOMP."""
        self._unread += data
        while self._frame is not None or self._read_headers():
            if (length := self._frame.headers.get("content-length", "").strip()).isdecimal():
                end = int(length) if len(self._unread) > int(length) else -1
            else:
                end, self._searched = self._unread.find(0, self._searched), len(self._unread)
            if end < 0:
                return
            if self._unread[end] != 0:
                raise ValueError("a frame is longer than its content-length")
            frame, self._frame, self._searched = self._frame, None, 0
            frame.body = bytes(self._unread[:end])
            del self._unread[: end + 1]
            yield frame

    def _read_headers(self) -> bool:
        if heartbeats := _LINE_ENDS.match(self._unread):
            del self._unread[: heartbeats.end()]
        if (found := _END_OF_HEADERS.search(self._unread)) is None:
            if len(self._unread) > _HEADER_BYTES:
                raise ValueError("the headers of a frame do not end")
            return False
        self._frame = parse_frame(bytes(self._unread[: found.end()]))
        del self._unread[: found.end()]
        return True


class _Transport(BaseTransport):  # type: ignore[misc]
    """The library's transport for a socket that is already open."""

    def __init__(self, address: Address, write: Callable[[bytes], None]) -> None:
        super().__init__()
        self.current_host_and_port = (address.host, address.port)
        self.vhost = address.virtual_host or "/"
        self.send = write


class StompLink(Link):
    """Acknowledges each message by itself, and asks for a receipt for each message that it sends."""

    def __init__(self, address: Address, client_id: str, settings: Any) -> None:
        super().__init__(address, client_id, settings)
        self._client = Protocol12(_Transport(address, self._write))
        self._reader = FrameReader()
        self._receipts = map(str, count())
        self._large_reply: Reply | None = None
        self._is_rabbitmq = self._is_activemq = False
        self._silence_seconds = float("inf")
        self._heard_at = self._beat_at = time.monotonic()

    async def _log_in(self) -> None:
        headers = {"heart-beat": f"{HEARTBEAT_SECONDS * 1000},{HEARTBEAT_SECONDS * 1000}"}
        if self._settings.client_id is not None:
            headers["client-id"] = self._client_id
        self._client.connect(self.address.username, self.address.password, headers=headers, with_connect_command=True)
        await self._wait_for("login")

    async def _subscribe(self) -> None:
        # Each broker has its own headers for a durable subscription.
        self.is_durable = bool(self._settings.headers) or not self._settings.destination.startswith("/topic/")
        headers = {**_WINDOWS, **self._settings.headers, "receipt": "subscription"}
        self._client.subscribe(self._settings.destination, self._client_id, "client-individual", headers)
        await self._wait_for_subscription()

    def _feed(self, data: bytes) -> None:
        self._heard_at = time.monotonic()
        for frame in self._reader.frames(data):
            headers = frame.headers
            if frame.cmd == "MESSAGE":
                is_redelivered = headers.get("redelivered") == "true" or (False if self._is_rabbitmq else None)
                ids = _lasting_id(headers), headers.get("document-id")
                given = {name: value for name, value in headers.items() if name not in _OWN_HEADERS}
                # ActiveMQ gives a text message no length.
                given = headers_of(given, is_utf8=self._is_activemq and "content-length" not in headers)
                self._deliver(Delivery(frame.body, headers["ack"], is_redelivered, *ids, headers=given))
            elif frame.cmd == "RECEIPT":
                self._answer(headers["receipt-id"])
            elif frame.cmd == "CONNECTED":
                self._on_connected(headers)
            else:
                reason = f"{headers.get('message', frame.cmd)}: {frame.body[:300].decode(errors='replace')}"
                self.fail(reason.rstrip(": "), TooLargeError if "message size" in reason else LinkError)

    def _on_connected(self, headers: dict[str, str]) -> None:
        self._is_rabbitmq = headers.get("server", "").startswith("RabbitMQ")
        self._is_activemq = any(name in headers.get("server", "") for name in ("ActiveMQ", "Artemis"))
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
        self._client.send_frame("DISCONNECT")

    def acknowledge(self, tags: Sequence[Any]) -> None:
        """Send an `ACK` for each message."""
        for tag in tags:
            self._client.ack(tag)

    def round_trip(self) -> Reply:
        """An empty transaction, with a receipt."""
        receipt = next(self._receipts)
        self._client.abort(self._client.begin(receipt), receipt=receipt)
        return self._expect(receipt)

    def send(self, record: Record) -> Reply:
        """Send to the channel's queue."""
        headers = {
            "destination-type": "ANYCAST",  # or Artemis may take a new destination for a topic
            **self._settings.headers,
            "persistent": "true",
            "type": record.kind,
            "amqp-message-id": record.message_id,
            "receipt": (receipt := next(self._receipts)),
        }
        self._client.send(self._settings.destination, record.json, "application/json", headers)
        reply = self._expect(receipt)
        self._large_reply = reply if len(record.json) > _LARGE_BYTES else None
        return reply

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop."""
        if self._large_reply is not None and not self._large_reply.done():
            self.fail("the broker disconnects at this message, which seems to be too large", TooLargeError)
        super().connection_lost(exc)


def _lasting_id(headers: dict[str, str]) -> str | None:
    """The publisher's id as RabbitMQ or Artemis pass it on, or an id of JMS. Other `message-id`s name one delivery."""
    own = headers.get("message-id", "")
    return headers.get("amqp-message-id") or headers.get("NATIVE_MESSAGE_ID") or (own if own[:3] == "ID:" else None)
