"""The other side of a connector: publishers and consumers on a test's broker, with the libraries' ordinary clients."""

from __future__ import annotations

import itertools
import socket
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any

import paho.mqtt.client as paho
import pika
import proton
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from proton.reactor import SenderOption
from proton.utils import BlockingConnection

from tests.support.servers.message_brokers import PASSWORD, USER, Artemis, Classic, MessageBroker, RabbitMQ

SCHEMES = {"mqtt": "mqtt", "amqp10": "amqp", "amqp091": "amqp", "stomp": "stomp"}
_PATIENCE_S = 120

Headers = Mapping[str, str]
"""`message-id`, `content-type` and `content-encoding` stand for the protocol's own properties."""


@contextmanager
def rabbitmq_channel(broker: MessageBroker) -> Iterator[Any]:
    login = pika.PlainCredentials(USER, PASSWORD)
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", broker.ports["amqp091"], "/", login)) as made:
        yield made.channel()


def amqp10_connection(broker: MessageBroker) -> closing[Any]:
    url = f"amqp://127.0.0.1:{broker.ports['amqp10']}"
    login = {"user": USER, "password": PASSWORD, "allowed_mechs": "PLAIN"}
    return closing(BlockingConnection(url, timeout=_PATIENCE_S, reconnect=False, **login))


@contextmanager
def mqtt_client(broker: MessageBroker, session: str = "", on_message: Any = None) -> Iterator[paho.Client]:
    """A connected client, whose session the broker keeps if it has a name."""
    version = paho.MQTTv311 if isinstance(broker, Classic) else paho.MQTTv5
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, session, protocol=version, reconnect_on_failure=False)
    connected, properties = threading.Event(), Properties(PacketTypes.CONNECT)
    properties.SessionExpiryInterval = 3600 if session else 0
    client.username_pw_set(USER, PASSWORD)
    client.on_connect, client.on_message = lambda *_: connected.set(), on_message
    options = {"clean_start": not session, "properties": properties} if version == paho.MQTTv5 else {}
    client.connect("127.0.0.1", broker.ports["mqtt"], **options)
    client.loop_start()
    try:
        assert connected.wait(_PATIENCE_S)
        yield client
    finally:
        client.disconnect()
        client.loop_stop()


def stomp_send(broker: MessageBroker, destination: str, *bodies: bytes) -> None:
    """Send persistent text messages, without a header that is particular to a broker, and await their receipts."""
    frames = [f"CONNECT\naccept-version:1.2\nhost:/\nlogin:{USER}\npasscode:{PASSWORD}\n\n".encode()]
    frames += [f"SEND\ndestination:{destination}\npersistent:true\nreceipt:r\n\n".encode() + each for each in bodies]
    with socket.create_connection(("127.0.0.1", broker.ports["stomp"]), _PATIENCE_S) as connection:
        for frame in frames:
            connection.sendall(frame + b"\0")
            answer = b""
            while b"\0" not in answer:
                answer += connection.recv(65536) or b"\0"
            assert answer.lstrip().startswith((b"CONNECTED", b"RECEIPT")), answer


class Queue:
    """A new queue or topic, which a connector reaches by one protocol. The methods block."""

    def __init__(
        self, broker: MessageBroker, protocol: str, name: str | None = None, *, is_topic: bool = False
    ) -> None:
        """`is_topic` is for publishing to a multicast address of Artemis."""
        self._capability = _Capability("topic" if is_topic else "queue")
        self.broker, self.protocol, self.name = broker, protocol, name or f"q{uuid.uuid4().hex[:12]}"
        self._is_rabbitmq = isinstance(broker, RabbitMQ)
        self._address = f"/queues/{self.name}" if self._is_rabbitmq else self.name

    def source(self, *, port: int | None = None, tls: bool = False, **more: Any) -> dict[str, Any]:
        """The settings of a source that reads it."""
        port = port or (self.broker.tls_ports if tls else self.broker.ports)[self.protocol]
        place = {
            "mqtt": {"topic": self.name},
            "amqp10": {"address": self._address},
            "amqp091": {"queue": self.name},
            "stomp": {"destination": f"/queue/{self.name}" if self._is_rabbitmq else self.name},
        }[self.protocol]
        url = f"{SCHEMES[self.protocol]}{'s' if tls else ''}://127.0.0.1:{port}"
        return {self.protocol: url, "username": USER, "password": PASSWORD, **place, **more}

    def channel(self, **options: Any) -> dict[str, Any]:
        """The settings of a channel that writes to it."""
        return {"routing_key" if key == "queue" else key: value for key, value in self.source(**options).items()}

    def create(self, *, to_take: bool = False, arguments: Mapping[str, Any] | None = None) -> Queue:
        """Make it exist. An MQTT topic keeps messages only for a subscriber: a source, or with `to_take` the test."""
        if self.protocol == "mqtt":
            if to_take:
                subscribed = threading.Event()
                with mqtt_client(self.broker, self.name) as client:
                    client.on_subscribe = lambda *_: subscribed.set()
                    client.subscribe(self.name, qos=1)
                    assert subscribed.wait(_PATIENCE_S)
        elif self._is_rabbitmq:
            with rabbitmq_channel(self.broker) as channel:
                channel.queue_declare(self.name, durable=True, arguments=arguments)
        else:
            self.put([])
        return self

    def put(self, payloads: Sequence[bytes | str], headers: Sequence[Headers] | None = None) -> None:
        """Publish persistent messages, and wait until the broker has confirmed them."""
        messages = list(zip(payloads, map(dict, headers or itertools.repeat({})), strict=False))
        if self.protocol == "mqtt":
            self._put_by_mqtt(messages)
        elif self.protocol == "amqp10" or not self._is_rabbitmq:
            self._put_by_amqp10(messages)
        else:
            with rabbitmq_channel(self.broker) as channel:
                channel.tx_select()
                for body, own in messages:
                    properties = pika.BasicProperties(
                        delivery_mode=2, message_id=own.pop("message-id", None), **_content(own), headers=own
                    )
                    channel.basic_publish("", self.name, body, properties)
                channel.tx_commit()

    def take(self, count: int) -> list[bytes]:
        """Consume so many messages, which must come."""
        if self.protocol == "mqtt":
            taken: list[paho.MQTTMessage] = []
            with mqtt_client(self.broker, self.name, lambda _client, _data, message: taken.append(message)):
                deadline = time.monotonic() + _PATIENCE_S
                while len(taken) < count:
                    assert time.monotonic() < deadline, len(taken)
                    time.sleep(0.01)
            if isinstance(self.broker, Artemis):  # it numbers messages in order, but may swap them as it sends them
                taken.sort(key=lambda message: message.mid)
            return [message.payload for message in taken]
        with amqp10_connection(self.broker) as connection:
            receiver, taken = connection.create_receiver(self._address, credit=count), []
            for _ in range(count):
                message = receiver.receive()  # it owns the memory of its body
                taken.append(bytes(message.body))
                receiver.accept()
            with suppress(proton.ProtonException):
                receiver.close()
            return taken

    def _put_by_mqtt(self, messages: Sequence[tuple[Any, dict[str, str]]]) -> None:
        with mqtt_client(self.broker) as client:
            for body, own in messages:
                properties = Properties(PacketTypes.PUBLISH)
                if "content-type" in own:
                    properties.ContentType = own.pop("content-type")
                for pair in own.items():
                    properties.UserProperty = pair
                sent = client.publish(self.name, body, qos=1, properties=properties)
                sent.wait_for_publish(_PATIENCE_S)  # several at a time may overtake each other
                assert sent.is_published()

    def _put_by_amqp10(self, messages: Sequence[tuple[Any, dict[str, str]]]) -> None:
        with amqp10_connection(self.broker) as connection:
            link = connection.create_sender(self._address, options=self._capability).link
            sent = [
                link.send(
                    proton.Message(
                        body,
                        id=own.pop("message-id", None),
                        **_content(own),
                        properties=own,
                        durable=True,
                        inferred=True,
                    )
                )
                for body, own in messages
            ]
            connection.wait(lambda: all(each.settled for each in reversed(sent)))
            assert all(each.remote_state == proton.Delivery.ACCEPTED for each in sent)


def _content(headers: dict[str, str]) -> dict[str, str]:
    names = [name for name in ("content-type", "content-encoding") if name in headers]
    return {name.replace("-", "_"): headers.pop(name) for name in names}


class _Capability(SenderOption):
    def __init__(self, name: str) -> None:
        self._name = name

    def apply(self, sender: Any) -> None:
        sender.target.capabilities.put_object(proton.symbol(self._name))
