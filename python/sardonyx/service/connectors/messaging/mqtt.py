"""`MqttLink`: MQTT 5 and 3.1.1, with Eclipse Paho. It needs the extra `mqtt`."""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from paho.mqtt.client import Client, ConnectFlags, DisconnectFlags, MQTTMessage, topic_matches_sub
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from sardonyx.publishing.identity import content_id
from sardonyx.service.connectors.bodies import Record
from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.headers import headers_of
from sardonyx.service.connectors.messaging.link import (
    HEARTBEAT_SECONDS,
    Delivery,
    Link,
    LinkError,
    ReconnectError,
    Reply,
    TooLargeError,
)
from sardonyx.service.connectors.messaging.redeliveries import RECENT
from sardonyx.service.connectors.messaging.resequencer import Resequencer

__all__ = ["MqttLink"]

_SESSION_SECONDS = 7 * 24 * 3600
"""So long the broker is asked to keep a source's messages while the service is away."""
_WINDOW = RECENT
"""The most unacknowledged messages: as many as can be recognised if they come again. A broker drops the part of a burst
that fits neither this window nor its queue. The inbox still bounds the bytes that are read."""
_SHORT_SESSION_SECONDS = 3600
_VERSION_TOPIC, _UPTIME_TOPIC = "$SYS/broker/version", "$SYS/broker/uptime"
_UPTIME_SECONDS = 30
"""So stale the uptime may be. Mosquitto updates it every 10 seconds by default."""
_MOSQUITTO_ALIASES = 10
"""Mosquitto's default limit on topic aliases. Other brokers are not asked for their uptime: some would disconnect."""
_ARTEMIS_ALIASES = 65_535
"""The default of Artemis, which may store and send the messages that are in flight together in another order. EMQX has
the same limit, but unlike Artemis says whether it retains messages."""
_RABBITMQ_ALIASES = 16
"""The default of RabbitMQ, which also limits the QoS to 1. It has one queue for all subscriptions of a session."""
_UNANSWERED_TICKS, _MOSQUITTO_TICKS = 20, 5
"""After a backlog, so long a silent broker may owe the answer to a ping. Mosquitto drops answers with the messages."""
_NO_SUBSCRIBERS, _UNSPECIFIED, _PACKET_TOO_LARGE = 0x10, 0x80, 0x95
_HEADER_BYTES = 10
"""The most that a packet adds to its topic, properties and payload."""
_QOS_0 = (
    "the broker sends messages with QoS 0, and so does not wait until they are stored; publish with QoS 1. ActiveMQ "
    "Classic does that with the persistent messages of other protocols: read those over AMQP or STOMP"
)
_SENT_TWICE = (
    "the broker may have sent messages for both the earlier topic and the new one while the subscription was replaced. "
    "Those without an id are published twice; give messages ids, or pause the publishers for an edit of the topic"
)
_LEFT_EARLY = (
    "messages of the earlier topic were still arriving when its subscription ended. If they were a backlog, the broker "
    "may have deleted the rest, as Artemis does; let the source catch up, and pause the publishers, before an edit"
)
_OUT_OF_ORDER = (
    "the broker has sent messages out of order, so joins may have missed pairs; give messages timestamps. "
    "Read Artemis over AMQP or STOMP, or at least with MQTT 5"
)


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
    on_too_large: Callable[[int], None]
    """Gets the packet id of a message that the broker refuses for its size."""

    def ping(self, on_answer: Callable[[], None] | None) -> MQTTErrorCode:
        self.pings.append(on_answer)
        return super()._send_pingreq()

    @property
    def packet_bytes(self) -> int:
        """The size of the packet that is being handled, with its topic and properties."""
        return self._in_packet["remaining_length"]

    def excuse_silence(self) -> None:
        """Count the broker as heard, and its pings as answered. Paho goes on sending pings."""
        self._ping_t, self._last_bytes_received = 0, time.monotonic()

    def _create_socket(self) -> _Socket:
        self.pings = deque()
        return self.stream

    def _send_pingreq(self) -> MQTTErrorCode:
        return self.ping(None)

    def _handle_pubackcomp(self, cmd: Any) -> MQTTErrorCode:
        # Mosquitto gives this reason, which MQTT does not allow in a PUBACK, and at which Paho would disconnect.
        packet = self._in_packet["packet"]
        if len(packet) > 2 and packet[2] == _PACKET_TOO_LARGE:
            self.on_too_large(int.from_bytes(packet[:2]))
            packet[2] = _UNSPECIFIED
        return super()._handle_pubackcomp(cmd)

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
        self._seems_mosquitto = self._seems_artemis = self._may_ask_uptime = self._renews_later = False
        self._own_requests: set[int | None] = set()
        """The packet ids of subscriptions to the broker's own topics."""
        self._left_topics: Sequence[str] = ()
        self._leaving_id: int | None = None
        self._overlap: set[int] | None = set()
        """Hashes of the messages that both the earlier topics and the new one match; None once a repeat is reported."""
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
        self._order = Resequencer(self._report_disorder)
        client.stream = _Socket(self._write)
        client.max_inflight_messages = 0  # `send_window` limits them
        client.username_pw_set(address.username, address.password)
        client.on_connect, client.on_disconnect = self._on_connect, self._on_disconnect
        client.on_subscribe, client.on_message = self._on_subscribe, self._on_packet
        client.on_unsubscribe = self._on_unsubscribe
        client.on_publish, client.on_too_large = self._on_publish, self._on_too_large

    async def _log_in(self) -> None:
        options: dict[str, Any] = {}
        if self._is_version_5:
            asked = {"SessionExpiryInterval": _SESSION_SECONDS, "ReceiveMaximum": _WINDOW} if self._is_source else {}
            options = {"clean_start": not self._is_source, "properties": _properties(PacketTypes.CONNECT, **asked)}
        self._client.connect(self.address.host, self.address.port, HEARTBEAT_SECONDS, **options)
        await self._wait_for("login")

    async def _subscribe(self) -> None:
        if self.is_new_session and self._is_version_5:  # ActiveMQ Classic calls every session new
            self.earlier_topics = ()
        if self.earlier_topics:
            self.warnings["edit"] = (
                f"it first reads what the broker has kept for {', '.join(self.earlier_topics)}. If that does not end, "
                "pause the publishers until the source has caught up"
            )
        elif self._settings.topic.startswith("$share/") and not self.is_new_session:
            self._renews_later = True  # Artemis repeats all unacknowledged messages at a renewal
        elif not self.is_retiring:
            self._ask_for_topic()
            await self._wait_for_subscription()

    def add_topic(self) -> Reply:
        """Subscribe."""
        self._left_topics = self.earlier_topics
        return self._expect(self._ask_for_topic())

    def leave_topics(self) -> Reply:
        """Unsubscribe."""
        self._left_topics = self.earlier_topics
        self.warnings.pop("edit", None)
        self._leaving_id = self._client.unsubscribe(list(self.earlier_topics))[1]
        return self._expect(self._leaving_id)

    def _ask_for_topic(self) -> int | None:
        if self._is_version_5:
            options = SubscribeOptions(qos=1, retainHandling=SubscribeOptions.RETAIN_SEND_IF_NEW_SUB)
            return self._client.subscribe(self._settings.topic, options=options)[1]
        return self._client.subscribe(self._settings.topic, qos=1)[1]

    def _feed(self, data: bytes) -> None:
        unread = self._client.stream.unread
        unread += data
        self._silent_ticks = 0
        while unread and self.error is None:
            self._client.loop_read()
        if self.error is None and self._client.want_write():  # Paho only queues what its callbacks send
            self._client.loop_write()

    def _tick(self) -> None:
        if not self._is_paused:
            self._order.tick()
        if self._is_paused:
            self._client.excuse_silence()
        elif self._client.pings and self.gaps.is_counting and not self._skipped:
            # Only once all is acknowledged: a slow store would get the same messages on each connection.
            self._silent_ticks += 1
            if self._silent_ticks > (_MOSQUITTO_TICKS if self._seems_mosquitto else _UNANSWERED_TICKS):
                self.fail("the broker has not answered a ping", ReconnectError)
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
        self._client.ping(lambda: self._order.after_held(partial(self._answer, key)))
        return self._expect(key)

    def least_backlog(self, in_flight: int) -> int:
        """Mosquitto refills its whole window before it answers a ping. Skipped messages may take a little of it."""
        return in_flight * 9 // 10 if self._seems_mosquitto else super().least_backlog(in_flight)

    def may_fill_bytes(self, count: int, size: int, window_bytes: int) -> bool:
        """With Mosquitto's `max_inflight_bytes`, a backlog of larger messages comes in smaller batches."""
        return self._seems_mosquitto and count >= self.backlog_messages and size >= window_bytes * 9 // 10

    def check_for_drops(self) -> bool:
        """After a backlog, fetch one more message for the sake of its packet id; and once, the uptime."""
        if self._renews_later:
            self._renews_later = False
            self._ask_for_topic()
        if self._version_reply is not None and not self._version_reply.done():
            return False
        topics = [(_VERSION_TOPIC, 1)] if self._may_ask_version and self.gaps.end_backlog() else []
        if self._may_ask_uptime:
            topics.append((_UPTIME_TOPIC, 0))
            # A broker that has never answered is not asked again.
            self._may_ask_uptime, self.notes["uptime"] = False, self.notes.get("uptime")
        if not topics:
            return True
        self._own_requests.add(self._client.subscribe(topics)[1])
        self._client.unsubscribe([topic for topic, _ in topics])
        self._version_reply = self.round_trip()
        return False

    def send(self, record: Record) -> Reply:
        """Publish to the channel's topic."""
        headers = [*record.headers.items(), ("message-id", record.message_id)]
        properties = _properties(PacketTypes.PUBLISH, ContentType=record.content_type, UserProperty=headers)
        topic = self._settings.topic
        if len(record.body) + len(topic.encode()) + len(properties.pack()) + _HEADER_BYTES > self._packet_bytes:
            return self._refuse(TooLargeError(f"the broker takes packets of at most {self._packet_bytes} bytes"))
        return self._expect(self._client.publish(topic, record.body, qos=1, properties=properties).mid)

    def _on_connect(self, _client: Client, _data: Any, flags: ConnectFlags, reason: ReasonCode, told: Any) -> None:
        if reason.is_failure:
            self.fail(f"the broker refuses the login: {reason}")
            return
        self.is_new_session = not flags.session_present
        if self._is_source:
            self._check_session(told)
        self.send_window = min(self.send_window, getattr(told, "ReceiveMaximum", self.send_window))
        if getattr(told, "TopicAliasMaximum", 0) == _ARTEMIS_ALIASES and not hasattr(told, "RetainAvailable"):
            self._seems_artemis, self.send_window = True, 1
        self._packet_bytes = getattr(told, "MaximumPacketSize", self._packet_bytes)
        self._answer("login")

    def _check_session(self, told: Any) -> None:
        if self.is_new_session:
            self.gaps.restart()
        else:
            self.notes["resumed"] = True
        self.reports_sessions = self._is_version_5 or "resumed" in self.notes
        if self.notes.pop("had_qos_0", False):
            self.on_loss("qos", f"messages since the last connection may be lost, because {_QOS_0}")
        if (seconds := getattr(told, "SessionExpiryInterval", _SESSION_SECONDS)) < _SHORT_SESSION_SECONDS:
            reason = f"the broker keeps a session for only {seconds} s; raise its limit on session expiry"
            self._not_durable(reason)
            self.is_durable = seconds > 0  # the next connection tells whether the session has expired
        elif seconds < _SESSION_SECONDS and not self._settings.assume_durable:
            self.warnings["expiry"] = (
                f"the broker keeps a session for only {seconds / 3600:.3g} h, so a longer stop of the service loses "
                "messages; raise its limit on session expiry to 7 days, or set assume_durable to accept that"
            )
        aliases = getattr(told, "TopicAliasMaximum", 0)
        self._seems_mosquitto = aliases == _MOSQUITTO_ALIASES
        seems_rabbitmq = aliases == _RABBITMQ_ALIASES and getattr(told, "MaximumQoS", None) == 1
        self.keeps_left_messages = self._seems_mosquitto or seems_rabbitmq
        will_answer = self._seems_mosquitto and self.notes.get("uptime", True)
        self._may_ask_uptime = bool(self._may_ask_version and will_answer and not self._settings.assume_durable)

    def _check_uptime(self, payload: bytes) -> None:
        """Mosquitto confirms messages before it saves them, and after a crash presents the session that it saved."""
        if not (digits := payload.removesuffix(b" seconds")).isdigit():
            return
        now, uptime = int(time.time()), int(digits)
        then, earlier = self.notes.get("uptime") or (now, uptime)
        self.notes["uptime"] = [now, uptime]
        if not self.is_new_session and uptime < earlier + max(now - then - _UPTIME_SECONDS, 0):
            self.on_loss(
                "restart",
                "Mosquitto has restarted. If it crashed, the messages since it last saved are lost; set its "
                "autosave_interval 1 and autosave_on_changes true, and then the source's assume_durable",
            )

    def _on_disconnect(self, _client: Client, _data: Any, flags: DisconnectFlags, reason: ReasonCode, _: Any) -> None:
        what = "the broker closed the connection" if flags.is_disconnect_packet_from_server else "MQTT failed"
        self.fail(f"{what}: {reason}", TooLargeError if reason.value == _PACKET_TOO_LARGE else LinkError)

    def _on_subscribe(self, _client: Client, _data: Any, packet_id: int, reasons: list[ReasonCode], _: Any) -> None:
        if packet_id in self._own_requests:
            self._own_requests.remove(packet_id)
            return
        if reasons[0].is_failure:
            self.fail(f"the broker refuses the subscription: {reasons[0]}")
        elif reasons[0].value == 0:
            self._not_durable("the broker grants only QoS 0; allow QoS 1 there")
        self._answer("subscription")
        self._answer(packet_id)

    def _on_unsubscribe(self, _client: Client, _data: Any, packet_id: int, reasons: list[ReasonCode], _: Any) -> None:
        if packet_id == self._leaving_id:
            self._leaving_id = None
            for topic, reason in zip(self._left_topics, reasons, strict=False):  # version 3.1.1 gives no reasons
                if reason.is_failure:
                    text = f"the broker refuses to end the subscription to {topic}"
                    self.on_notice(text, f"{text} ({reason}); to stop its messages, remove it on the broker")
        self._order.after_held(partial(self._answer, packet_id))

    def _on_packet(self, _client: Client, _data: Any, message: MQTTMessage) -> None:
        is_leaving = self._leaving_id is not None and not (self.keeps_left_messages or message.retain)
        if is_leaving and any(_matches(each, message.topic) for each in self._left_topics):
            self.on_loss("left", _LEFT_EARLY)
        if self._seems_artemis and message.qos:
            deliver = partial(self._on_message, message)
            self._order.put(message.mid, self._client.packet_bytes, deliver, is_repeat=bool(message.dup))
        else:
            self._order.flush()  # a message with QoS 0 cannot wait: it would be lost with the connection
            self._on_message(message)

    def _report_disorder(self) -> None:
        self.on_notice("order", _OUT_OF_ORDER)

    def _on_message(self, message: MQTTMessage) -> None:
        if self._may_ask_version and message.topic == _UPTIME_TOPIC:
            self._check_uptime(bytes(message.payload))
            return
        if is_version := self._may_ask_version and message.topic == _VERSION_TOPIC:
            self.gaps.is_mosquitto = message.payload.startswith(b"mosquitto")
        if message.qos:
            if self.gaps.note(message.mid, is_repeat=bool(message.dup)):
                self._report_disorder()
        elif not (is_version or message.retain):
            self.notes["had_qos_0"] = True
            if "durability" not in self.warnings:
                self.warnings["qos"] = f"the destination is not durable, so messages can be lost: {_QOS_0}"
        if is_version or (message.retain and self._has_had(message)):
            if message.qos and self._skipped:
                self._skipped[-1].append(message.mid)
            else:
                self._client.ack(message.mid, message.qos)
            return
        if message.qos:
            self._skipped.append([])
        if self.earlier_topics and self.has_topic and not message.retain:
            self._check_overlap(message)
        if self._settings.client_id is not None and "topic" not in self.warnings and not self.earlier_topics:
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
        is_kept = message.qos and not message.retain
        lifetime = getattr(message.properties, "MessageExpiryInterval", None) if is_kept else None
        payload = bytes(message.payload)
        self._deliver(Delivery(payload, tag, is_redelivered, message_id, headers=headers, lifetime=lifetime))

    def _has_had(self, retained: MQTTMessage) -> bool:
        """Retained messages come with each new subscription, and in version 3.1.1 at every connection."""
        if self._left_topics:
            return any(topic_matches_sub(each, retained.topic) for each in self._left_topics)
        return not (self._is_version_5 or self.is_new_session or retained.dup)

    def _check_overlap(self, message: MQTTMessage) -> None:
        """A broker may send a copy for each subscription, which nothing tells from an equal message."""
        filters = (self._settings.topic, *self.earlier_topics)
        if self._overlap is None or sum(_matches(each, message.topic) for each in filters) < 2:
            return
        content = hash((message.topic, bytes(message.payload)))
        if content in self._overlap or len(self._overlap) >= RECENT:
            self._overlap = None
            self.on_notice("switch", _SENT_TWICE)
        else:
            self._overlap.add(content)

    def _check_topic(self, topic: str) -> None:
        """A session keeps its earlier subscriptions. Their messages are not dropped: brokers may rename topics."""
        own = self._settings.topic.replace(".", "/")  # as RabbitMQ does
        if not own.startswith("$") and not topic_matches_sub(own, topic.replace(".", "/")):
            self.warnings["topic"] = (
                f"messages of the topic {topic!r:.200} are published too, although the filter does not match it. "
                "If the session has kept an earlier subscription, choose another client_id"
            )

    def _on_too_large(self, packet_id: int) -> None:
        reason = "the message is too large for the broker; on Mosquitto, raise message_size_limit"
        self._answer(packet_id, TooLargeError(reason))

    def _on_publish(self, _client: Client, _data: Any, packet_id: int, reason: ReasonCode, _: Any) -> None:
        error = None
        if reason.value == _NO_SUBSCRIBERS:
            error = LinkError(f"nobody subscribes to the topic {self._settings.topic}")
        elif reason.is_failure:
            error = LinkError(f"the broker refuses the message: {reason}")
        self._answer(packet_id, error)


def _matches(topic_filter: str, topic: str) -> bool:
    return topic_matches_sub(re.sub(r"^\$share/[^/]*/", "", topic_filter), topic)


def _properties(packet_type: int, **values: Any) -> Any:
    properties = Properties(packet_type)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(properties, name, value)
    return properties
