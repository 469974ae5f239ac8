"""`MqttLink`: MQTT 5 and 3.1.1, with Eclipse Paho. It needs the extra `mqtt`."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from paho.mqtt.client import Client, ConnectFlags, DisconnectFlags, MQTTMessage, topic_matches_sub
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
    HEARTBEAT_SECONDS,
    Delivery,
    Link,
    LinkError,
    Record,
    Reply,
    TooLargeError,
)
from sardonyx.service.connectors.messaging.redeliveries import RECENT
from sardonyx.service.publishing.identity import content_id

__all__ = ["MqttLink"]

_SESSION_SECONDS = 7 * 24 * 3600
"""So long the broker is asked to keep a source's messages while the service is away."""
_WINDOW = RECENT
"""The most unacknowledged messages: as many as can be recognised if they come again. A broker drops the part of a burst
that fits neither this window nor its queue. The inbox still bounds the bytes that are read."""
_VERSION_TOPIC = "$SYS/broker/version"
_UNANSWERED_TICKS = 20
"""After a backlog, so long a silent broker may owe the answer to a ping. Mosquitto drops answers with the messages."""
_NO_SUBSCRIBERS, _PACKET_TOO_LARGE = 0x10, 0x95
_HEADER_BYTES = 10
"""The most that a packet adds to its topic, properties and payload."""


class _Socket:
    """What Paho takes for a non-blocking socket."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        self.unread = bytearray()
        self._write = write

    def recv(self, buffer_size: int) -> bytes:
        if not self.unread:
            raise BlockingIOError
        data = bytes(self.unread[:buffer_size])
        del self.unread[:buffer_size]
        return data

    def send(self, buffer: bytes | bytearray) -> int:
        self._write(bytes(buffer))
        return len(buffer)

    def close(self) -> None:
        self.unread.clear()

    def fileno(self) -> int:
        return -1

    def setblocking(self, flag: bool) -> None:
        pass


class _Client(Client):
    """Paho's client on a given socket, with pings whose answers can be awaited."""

    stream: _Socket
    pings: deque[Callable[[], None] | None]
    """What to call for each unanswered ping."""

    def ping(self, on_answer: Callable[[], None] | None) -> MQTTErrorCode:
        self.pings.append(on_answer)
        return super()._send_pingreq()

    def excuse_silence(self) -> None:
        """Count the broker as heard, and its pings as answered. Paho goes on sending pings."""
        self._ping_t, self._last_bytes_received = 0, time.monotonic()

    def _create_socket(self) -> _Socket:
        self.pings = deque()
        return self.stream

    def _send_pingreq(self) -> MQTTErrorCode:
        return self.ping(None)

    def _handle_pingresp(self) -> MQTTErrorCode:
        if self.pings and (on_answer := self.pings.popleft()):
            on_answer()
        return super()._handle_pingresp()


class MqttLink(Link):
    """Receives in a persistent session, and sends. Both use QoS 1: Paho would acknowledge QoS 2 before the commit."""

    backlog_messages = 10  # brokers have windows of their own, such as 10 or 20

    def __init__(self, address: Address, client_id: str, settings: Any) -> None:
        super().__init__(address, client_id, settings)
        self._is_version_5 = settings.version != "3.1.1"
        self._packet_bytes = 2**28
        self._may_ask_version = not settings.topic.startswith("$SYS/")
        self._version_request: int | None = None
        self._version_reply: Reply | None = None
        self._silent_ticks = 0
        self._skipped: deque[list[int]] = deque()
        """For each unacknowledged delivery, the skipped packets after it: acknowledgements must keep their order."""
        self._client = client = _Client(
            CallbackAPIVersion.VERSION2,
            client_id,
            clean_session=None if self._is_version_5 else False,
            protocol=MQTTProtocolVersion.MQTTv5 if self._is_version_5 else MQTTProtocolVersion.MQTTv311,
            reconnect_on_failure=False,
            manual_ack=True,
        )
        client.stream = _Socket(self._write)
        client.max_inflight_messages = 0  # `send_window` limits them
        client.username_pw_set(address.username, address.password)
        client.on_connect, client.on_disconnect = self._on_connect, self._on_disconnect
        client.on_subscribe, client.on_message = self._on_subscribe, self._on_message
        client.on_publish = self._on_publish

    async def _log_in(self) -> None:
        options: dict[str, Any] = {}
        if self._is_version_5:
            asked = {"SessionExpiryInterval": _SESSION_SECONDS, "ReceiveMaximum": _WINDOW} if self._is_source else {}
            options = {"clean_start": not self._is_source, "properties": _properties(PacketTypes.CONNECT, **asked)}
        self._client.connect(self.address.host, self.address.port, HEARTBEAT_SECONDS, **options)
        await self._wait_for("login")

    async def _subscribe(self) -> None:
        if self._is_version_5:
            options = SubscribeOptions(qos=1, retainHandling=SubscribeOptions.RETAIN_SEND_IF_NEW_SUB)
            self._client.subscribe(self._settings.topic, options=options)
        else:
            self._client.subscribe(self._settings.topic, qos=1)
        await self._wait_for_subscription()

    def _feed(self, data: bytes) -> None:
        unread = self._client.stream.unread
        unread += data
        self._silent_ticks = 0
        while unread and self.error is None:
            self._client.loop_read()

    def _tick(self) -> None:
        if self._is_paused:
            self._client.excuse_silence()
        elif self._client.pings and self.gaps.is_counting:
            self._silent_ticks += 1
            if self._silent_ticks > _UNANSWERED_TICKS:
                self.fail("the broker has not answered a ping")
                return
        self._client.loop_misc()

    def _log_out(self) -> None:
        self._client.on_disconnect = None
        self._client.disconnect()

    def acknowledge(self, tags: Sequence[Any]) -> None:
        """Send a `PUBACK` for each message."""
        for packet_id in tags:
            for each in (packet_id, *self._skipped.popleft()):
                self._client.ack(each, 1)

    def round_trip(self) -> Reply:
        """A ping."""
        key = object()
        self._client.ping(lambda: self._answer(key))
        return self._expect(key)

    def check_for_drops(self) -> bool:
        """After a backlog, fetch one more message for the sake of its packet id."""
        if self._version_reply is not None and not self._version_reply.done():
            return False
        if not (self._may_ask_version and self.gaps.end_backlog()):
            return True
        _, self._version_request = self._client.subscribe(_VERSION_TOPIC, qos=1)
        self._client.unsubscribe(_VERSION_TOPIC)
        self._version_reply = self.round_trip()
        return False

    def send(self, record: Record) -> Reply:
        """Publish to the channel's topic."""
        headers = [("type", record.kind), ("message-id", record.message_id)]
        properties = _properties(PacketTypes.PUBLISH, ContentType="application/json", UserProperty=headers)
        topic = self._settings.topic
        if len(record.json) + len(topic.encode()) + len(properties.pack()) + _HEADER_BYTES > self._packet_bytes:
            return self._refuse(TooLargeError(f"the broker takes packets of at most {self._packet_bytes} bytes"))
        return self._expect(self._client.publish(topic, record.json, qos=1, properties=properties).mid)

    def _on_connect(self, _client: Client, _data: Any, flags: ConnectFlags, reason: ReasonCode, told: Any) -> None:
        if reason.is_failure:
            self.fail(f"the broker refuses the login: {reason}")
            return
        self.is_new_session = not flags.session_present
        self.send_window = min(self.send_window, getattr(told, "ReceiveMaximum", self.send_window))
        self._packet_bytes = getattr(told, "MaximumPacketSize", self._packet_bytes)
        self._answer("login")

    def _on_disconnect(self, _client: Client, _data: Any, flags: DisconnectFlags, reason: ReasonCode, _: Any) -> None:
        what = "the broker closed the connection" if flags.is_disconnect_packet_from_server else "MQTT failed"
        self.fail(f"{what}: {reason}", TooLargeError if reason.value == _PACKET_TOO_LARGE else LinkError)

    def _on_subscribe(self, _client: Client, _data: Any, packet_id: int, reasons: list[ReasonCode], _: Any) -> None:
        if packet_id == self._version_request:
            return
        if reasons[0].is_failure:
            self.fail(f"the broker refuses the subscription: {reasons[0]}")
        elif reasons[0].value == 0:
            self.is_durable = False
            self.warning = "the broker grants only QoS 0, so messages are lost while the service is away or crashes"
        self._answer("subscription")

    def _on_message(self, _client: Client, _data: Any, message: MQTTMessage) -> None:
        if is_version := self._may_ask_version and message.topic == _VERSION_TOPIC:
            self.gaps.is_mosquitto = message.payload.startswith(b"mosquitto")
        if message.qos:
            self.gaps.note(message.mid)
        # Version 3.1.1 sends retained messages at every connection, although the session has had them.
        if is_version or (message.retain and not (self._is_version_5 or self.is_new_session or message.dup)):
            if message.qos and self._skipped:
                self._skipped[-1].append(message.mid)
            else:
                self._client.ack(message.mid, message.qos)
            return
        if message.qos:
            self._skipped.append([])
        if self._settings.client_id is not None and self.warning is None:
            self._check_topic(message.topic)
        headers = headers_of(
            dict(getattr(message.properties, "UserProperty", ())),
            getattr(message.properties, "ContentType", None),
            is_utf8=bool(getattr(message.properties, "PayloadFormatIndicator", 0)),
        )
        message_id = headers.get("message-id")
        if message.retain and not message_id:
            # A retained message is a copy, which every new session gets.
            message_id = f"retained-{content_id(message.topic.encode() + bytes(1) + message.payload)}"
        tag, is_redelivered = message.mid if message.qos else None, True if message.dup else None  # Artemis omits DUP
        ids = message_id, headers.get("document-id")
        self._deliver(Delivery(bytes(message.payload), tag, is_redelivered, *ids, headers=headers))

    def _check_topic(self, topic: str) -> None:
        """A session keeps its earlier subscriptions. Their messages are not dropped: brokers may rename topics."""
        own = self._settings.topic.replace(".", "/")  # as RabbitMQ does
        if not own.startswith("$") and not topic_matches_sub(own, topic.replace(".", "/")):
            self.warning = (
                f"messages of the topic {topic!r:.200} are published too, although the filter does not match it. "
                "If the session has kept an earlier subscription, choose another client_id"
            )

    def _on_publish(self, _client: Client, _data: Any, packet_id: int, reason: ReasonCode, _: Any) -> None:
        error = None
        if reason.value == _NO_SUBSCRIBERS:
            error = LinkError(f"nobody subscribes to the topic {self._settings.topic}")
        elif reason.is_failure:
            error = LinkError(f"the broker refuses the message: {reason}")
        self._answer(packet_id, error)


def _properties(packet_type: int, **values: Any) -> Any:
    properties = Properties(packet_type)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(properties, name, value)
    return properties
