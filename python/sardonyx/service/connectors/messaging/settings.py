"""The settings of sources and channels on message brokers. They load without the protocols' libraries."""

from __future__ import annotations

import hashlib
import importlib
import re
from collections.abc import Mapping
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal, NamedTuple, Self
from urllib.parse import unquote, urlsplit

from pydantic import AfterValidator, Field, model_validator
from pydantic_core import PydanticCustomError

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service.connectors.bodies import Body
from sardonyx.service.connectors.messaging import marks
from sardonyx.service.connectors.messaging.address import Address
from sardonyx.service.connectors.messaging.link import Link
from sardonyx.service.connectors.messaging.sessions import Sessions
from sardonyx.service.connectors.messaging.source import BrokerSource
from sardonyx.service.connectors.messaging.transport import BrokerTransport
from sardonyx.service.contracts.sources import Source, SourceSettings
from sardonyx.service.contracts.transports import ChannelSettings, Transport, TransportContext
from sardonyx.settings import UNQUOTED, Settings
from sardonyx.system.tls import ClientCertificate
from sardonyx.system.variables import expand

__all__ = [
    "PROTOCOLS",
    "Amqp091ChannelSettings",
    "Amqp091SourceSettings",
    "Amqp10ChannelSettings",
    "Amqp10SourceSettings",
    "BrokerChannelSettings",
    "BrokerSourceSettings",
    "MqttChannelSettings",
    "MqttSourceSettings",
    "StompChannelSettings",
    "StompSourceSettings",
    "default_client_id",
]


class _Protocol(NamedTuple):
    key: str
    """The name of the connector, of its extra, and of its module in this package."""
    link_class: str
    library: str | None
    scheme: str
    """With an `s` at its end, the scheme stands for TLS."""
    port: int
    tls_port: int


_MQTT = _Protocol("mqtt", "MqttLink", "paho", "mqtt", 1883, 8883)
_AMQP10 = _Protocol("amqp10", "Amqp10Link", "proton", "amqp", 5672, 5671)
_AMQP091 = _Protocol("amqp091", "Amqp091Link", "pika", "amqp", 5672, 5671)
_STOMP = _Protocol("stomp", "StompLink", None, "stomp", 61613, 61614)
PROTOCOLS = tuple(each.key for each in (_MQTT, _AMQP10, _AMQP091, _STOMP))


def default_client_id(*identity: str) -> str:
    """A hash, under which brokers keep sessions: it must never change. Every MQTT broker accepts 23 such characters."""
    return f"sardonyx{hashlib.blake2b(repr(identity).encode(), digest_size=7).hexdigest()}"


def _invalid(reason: str) -> PydanticCustomError:
    return PydanticCustomError(UNQUOTED, "{reason}", {"reason": reason})


def _check_name(name: str) -> str:
    if not name or not name.isprintable() or len(name.encode()) > 255:
        raise _invalid("it must have 1 to 255 bytes, and no control characters")
    return name


_Name = Annotated[str, AfterValidator(_check_name)]


class _Connection(Settings, frozen=True):
    """What all protocols have in common, in both directions."""

    protocol: ClassVar[_Protocol]

    username: str | None = Field(default=None, repr=False, description="`${NAME}` is an environment variable.")
    password: str | None = Field(default=None, repr=False, description="`${NAME}` is an environment variable.")
    ca_file: Path | None = Field(default=None, description="PEM certificates to trust instead of the system's.")
    certificate_file: Path | None = Field(default=None, description="A client certificate, as a PEM file.")
    key_file: Path | None = Field(default=None, description="Its private key, unless `certificate_file` has it.")
    key_password: str | None = Field(
        default=None, repr=False, description="For an encrypted key. `${NAME}` is an environment variable."
    )
    client_id: _Name | None = Field(
        default=None, description="The connection's name on the broker; no two connections may share one."
    )

    @property
    def url(self) -> str:
        """The value of the key that names the protocol."""
        return str(getattr(self, self.protocol.key))

    @model_validator(mode="after")
    def _check_connection(self) -> Self:
        key, scheme = self.protocol.key, self.protocol.scheme
        if "@" in self.url:
            raise _invalid(f"{key}: the URL must have no credentials; use the settings username and password")
        path = "/?" if self.protocol is _MQTT else r"(/[\w.~%:-]*)?"
        found = re.fullmatch(rf"{scheme}s?://([\w.-]+|\[[0-9A-Fa-f:.]+\])(:(?P<port>\d+))?{path}", self.url)
        if found is None or not 0 < int(found["port"] or 1) < 2**16:
            raise _invalid(f"{key}: it must be like {scheme}://HOST:PORT, or {scheme}s://HOST:PORT for TLS")
        if (self.ca_file or self.certificate_file) and not self.url.startswith(f"{scheme}s:"):
            raise _invalid(f"ca_file and certificate_file need TLS: begin the URL with {scheme}s://")
        if (self.key_file or self.key_password) and not self.certificate_file:
            raise _invalid("key_file and key_password need a certificate_file")
        if self.password is not None and self.username is None:
            raise _invalid("a password needs a username")
        if self.protocol is _AMQP091 and self.username is None and self.certificate_file is None:
            raise _invalid("AMQP 0-9-1 needs a username and a password, or a certificate_file")
        return self

    def _require_extra(self, place: str) -> None:
        key = self.protocol.key
        if self.protocol.library and find_spec(self.protocol.library) is None:
            raise MissingExtraError(f"{place}: {key} needs a library that is missing: pip install 'sardonyx[{key}]'")

    def _address(self, place: str) -> Address:
        """Raises `SettingsError` for an environment variable that is not set."""
        url, protocol = urlsplit(self.url), self.protocol
        uses_tls = url.scheme != protocol.scheme
        key_password = expand(f"{place}: key_password", self.key_password)
        return Address(
            host=url.hostname or "",
            port=url.port or (protocol.tls_port if uses_tls else protocol.port),
            virtual_host=unquote(url.path[1:]) or None,
            uses_tls=uses_tls,
            username=expand(f"{place}: username", self.username),
            password=expand(f"{place}: password", self.password),
            ca_file=self.ca_file,
            certificate=ClientCertificate.of(self.certificate_file, self.key_file, key_password),
        )

    def _link(self, place: str, client_id: str) -> Link:
        """A link that is not yet open."""
        module = importlib.import_module(f"{__package__}.{self.protocol.key}")
        link: Link = getattr(module, self.protocol.link_class)(self._address(place), client_id, self)
        return link


class BrokerSourceSettings(_Connection, SourceSettings, frozen=True):
    """A queue or topic on a message broker, whose messages are documents."""

    peer = "a message broker"

    drop_equal: bool = Field(
        default=False, description="Whether a message with the bytes of a stored one is always a duplicate."
    )
    obey_stream_header: bool | None = Field(
        default=None,
        description="Whether a message's header `stream` names its stream, so that publishers can reach every stream. "
        "By default the header is ignored, with a warning.",
    )
    assume_durable: bool = Field(
        default=False,
        description="Whether to omit the warning where a broker does not say if it keeps, or has kept, its messages.",
    )

    @property
    def origin(self) -> str:
        """What is read on the broker."""
        raise NotImplementedError

    @property
    def name(self) -> str:
        """The protocol, the broker and what is read there."""
        return f"{self.protocol.key}:{self.url.partition('://')[2].rstrip('/')}/{self.origin}"

    def check_in(self, name: str, _service_settings: Any) -> None:
        """Raise `MissingExtraError` if the protocol's library is not installed."""
        self._require_extra(f"streams.{name}")

    def source(self, context: Any) -> Source:
        """The source that reads the queue or topic."""
        default = context.marks.get(marks.CLIENT) or default_client_id(context.service_id, context.stream, self.name)
        sessions = self._sessions(context, self.client_id or default)
        return BrokerSource(context, self, partial(self._link, f"streams.{context.stream}"), sessions)

    def _sessions(self, _context: Any, client_id: str, /) -> Sessions:
        return Sessions(client_id)


class BrokerChannelSettings(_Connection, ChannelSettings, frozen=True):
    """A queue or topic on a message broker that the operator has opened to endpoints."""

    body: Body = "notification"

    def transport(self, name: str, context: TransportContext) -> Transport:
        """Raises `MissingExtraError`, and `SettingsError` for a missing variable or an unusable certificate."""
        place = f"channels.{name}"
        self._require_extra(place)
        self._address(place).tls_context()
        return BrokerTransport(
            lambda: self._link(place, self.client_id or default_client_id(context.identity, name)),
            sends_documents=self.body == "document",
        )


class _Mqtt(Settings, frozen=True):
    protocol: ClassVar[_Protocol] = _MQTT

    mqtt: str = Field(description="An MQTT broker: `mqtt://HOST:1883`, or `mqtts://HOST:8883` for TLS.")


class MqttSourceSettings(BrokerSourceSettings, _Mqtt, frozen=True):
    """The topics of an MQTT broker that match a filter."""

    topic: _Name = Field(description="The topic filter, in which `+` and `#` are wildcards.")
    version: Literal[5, "5", "3.1.1"] = Field(default=5, description="The version of MQTT: `5` or `3.1.1`.")

    @model_validator(mode="after")
    def _check_topic(self) -> Self:
        if not re.fullmatch(r"(([^/+#]*|\+)/)*([^/+#]*|[+#])", self.topic):
            raise _invalid("topic: + and # must be whole levels, and # the last one")
        return self

    def check_in(self, name: str, service_settings: Any) -> None:
        """Also raise `SettingsError` if another connection would take over the session, and its messages with it."""
        super().check_in(name, service_settings)
        sessions = [(each.url.rstrip("/"), each.client_id) for each in _mqtt_connections(service_settings)]
        if self.client_id is not None and sessions.count((self.url.rstrip("/"), self.client_id)) > 1:
            raise SettingsError(
                f"streams.{name}: another source or channel on {self.url} has the client_id {self.client_id!r} too, "
                "and would get or discard this source's messages; give each its own"
            )

    @property
    def origin(self) -> str:
        """The topic filter."""
        return self.topic

    def _sessions(self, context: Any, client_id: str, /) -> Sessions:
        taken = {each.client_id or "" for each in _mqtt_connections(context.shared.settings)} - {client_id}
        saved = context.marks.get(marks.SESSIONS, "")
        return Sessions(client_id, self.topic, saved, taken, is_configured=self.client_id is not None)


class MqttChannelSettings(BrokerChannelSettings, _Mqtt, frozen=True):
    """A topic of an MQTT 5 broker. Version 3.1.1 will not do: its brokers also confirm what they refuse."""

    version: ClassVar[int] = 5

    topic: _Name = Field(description="The topic.")

    @model_validator(mode="after")
    def _check_topic(self) -> Self:
        if re.search("[+#]", self.topic):
            raise _invalid("topic: a channel's topic has no wildcards")
        return self


def _mqtt_connections(service_settings: Any) -> list[_Connection]:
    sources = (each for stream in service_settings.streams.values() for each in stream.sources)
    every = (*sources, *service_settings.channels.values())
    return [each for each in every if isinstance(each, MqttSourceSettings | MqttChannelSettings)]


class _Amqp10(Settings, frozen=True):
    protocol: ClassVar[_Protocol] = _AMQP10

    amqp10: str = Field(
        description="An AMQP 1.0 broker: `amqp://HOST:5672`, or `amqps://HOST:5671` for TLS. A path is the host name "
        "to ask for; on RabbitMQ, `/vhost:NAME`."
    )
    address: _Name = Field(description="The queue. On RabbitMQ, `/queues/NAME`.")


class Amqp10SourceSettings(BrokerSourceSettings, _Amqp10, frozen=True):
    """A queue of an AMQP 1.0 broker."""

    @property
    def origin(self) -> str:
        """The address."""
        return self.address


class Amqp10ChannelSettings(BrokerChannelSettings, _Amqp10, frozen=True):
    """A queue or exchange of an AMQP 1.0 broker."""


class _Amqp091(Settings, frozen=True):
    protocol: ClassVar[_Protocol] = _AMQP091

    amqp091: str = Field(
        description="An AMQP 0-9-1 broker: `amqp://HOST:5672`, or `amqps://HOST:5671` for TLS. A path is a virtual "
        "host."
    )


class Amqp091SourceSettings(BrokerSourceSettings, _Amqp091, frozen=True):
    """A queue of an AMQP 0-9-1 broker."""

    queue: _Name = Field(description="The queue. It must exist, unless `exchange` is set.")
    exchange: _Name | None = Field(
        default=None, description="If set, the service creates `queue` if it is missing, and binds it to this exchange."
    )
    routing_key: _Name | None = Field(default=None, description="The key of that binding. By default `#`.")

    @model_validator(mode="after")
    def _check_binding(self) -> Self:
        if self.routing_key and not self.exchange:
            raise _invalid("a routing_key needs an exchange")
        return self

    @property
    def origin(self) -> str:
        """The queue."""
        return self.queue


class Amqp091ChannelSettings(BrokerChannelSettings, _Amqp091, frozen=True):
    """A queue or exchange of an AMQP 0-9-1 broker."""

    exchange: _Name | None = Field(default=None, description="The exchange. By default the one that leads to queues.")
    routing_key: _Name = Field(description="The routing key; without `exchange`, the name of the queue.")


class _Stomp(Settings, frozen=True):
    protocol: ClassVar[_Protocol] = _STOMP

    stomp: str = Field(
        description="A STOMP 1.2 broker: `stomp://HOST:61613`, or `stomps://HOST:61614` for TLS. A path is a virtual "
        "host."
    )
    destination: _Name = Field(description="The destination, such as `/queue/NAME`.")
    headers: Mapping[str, str] = Field(
        default_factory=dict, repr=False, description="More headers for `SUBSCRIBE` or `SEND`."
    )


class StompSourceSettings(BrokerSourceSettings, _Stomp, frozen=True):
    """A queue or topic of a STOMP broker."""

    @property
    def origin(self) -> str:
        """The destination."""
        return self.destination


class StompChannelSettings(BrokerChannelSettings, _Stomp, frozen=True):
    """A queue of a STOMP broker."""

    @model_validator(mode="after")
    def _check_destination(self) -> Self:
        if self.destination.startswith(("/topic/", "/exchange/", "/amq/queue/")):
            raise _invalid(
                "destination: a STOMP broker confirms a message to a topic or exchange even if it reaches nobody; "
                "use /queue/NAME, or another protocol"
            )
        return self
