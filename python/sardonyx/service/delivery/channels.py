"""`Channels`: the transports by name, and who may use each; `Sender`: sends through one of them to one endpoint."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.transports import (
    ALL_TENANTS,
    ChannelSettings,
    Endpoint,
    Outcome,
    OutgoingMessage,
    Transport,
    TransportContext,
)
from sardonyx.service.delivery.attempts import Attempt, Supervised
from sardonyx.service.settings import ServiceSettings

__all__ = ["Channels", "OpenChannel", "Sender", "may_receive"]


def may_receive(row: Any) -> bool:
    """Whether the recipient of an endpoint, given as its row, has confirmed or need not."""
    return row.confirmation in (None, "confirmed")


@dataclass(frozen=True, slots=True)
class OpenChannel:
    """A channel's transport, and who may use it."""

    channel: Supervised
    tenants: tuple[str, ...] | None
    service: str
    """What it sends to, such as `Slack`."""

    def allows(self, tenant: str | None) -> bool:
        """Whether a tenant may use it, or the operator."""
        transport = self.channel.transport
        if tenant is None:
            return not transport.is_per_tenant
        if self.tenants is None:
            return transport.is_per_tenant
        # Without a recipient, all tenants would write to the operator's own chat or topic.
        is_for_all = ALL_TENANTS in self.tenants and (transport.takes_recipient or transport.is_per_tenant)
        return is_for_all or tenant in self.tenants


class Channels:
    """The channels that endpoints can name. Making it raises `SettingsError` and `MissingExtraError`.

    Any thread may look channels up while one thread at a time puts or drops them.
    """

    def __init__(
        self, settings: ServiceSettings, clock: Clock, webhooks: Callable[[TransportContext], Transport]
    ) -> None:
        """`webhooks` makes the transport of the endpoints that have a URL instead of a channel."""
        self.context = TransportContext(settings, clock, _base_url(settings, settings.port))
        self.reserving = asyncio.Lock()
        """Held while a confirmation request is checked against the rate limits, and counted."""
        self._webhooks = Supervised("webhook", webhooks(self.context), clock, is_inline=True)
        self.changing = asyncio.Lock()
        """Held while a stored channel is checked and written."""
        self.problems: dict[str, str] = {}
        """By name, why a stored channel could not be opened."""
        self._by_name = {name: self.open(name, each) for name, each in settings.channels.items()}

    @property
    def base_url(self) -> str:
        """Where links in messages lead. Never from a request's Host header, which a tenant could forge."""
        return self.context.base_url

    def listen_on(self, port: int) -> None:
        """Let links lead to the port that the server has chosen."""
        self.context.base_url = _base_url(self.context.settings, port)

    def open(self, name: str, settings: ChannelSettings) -> OpenChannel:
        """A channel that nothing uses until it is `put`. Raises `SettingsError` and `MissingExtraError`."""
        transport = settings.transport(name, self.context)
        service = transport.service_name or settings.connector
        return OpenChannel(Supervised(name, transport, self.context.clock), settings.tenants, service)

    def put(self, opened: OpenChannel) -> None:
        """Use a channel from the next message on. One that it replaces is not closed, and ends what it is sending."""
        self._by_name = self._by_name | {opened.channel.name: opened}
        self.problems.pop(opened.channel.name, None)

    def drop(self, name: str) -> None:
        """Forget a channel, as `put` does with one that it replaces."""
        self._by_name = {other: each for other, each in self._by_name.items() if other != name}
        self.problems.pop(name, None)

    def drop_stored(self) -> None:
        """Forget all channels but those of the settings."""
        for name in {*self._by_name, *self.problems}.difference(self.context.settings.channels):
            self.drop(name)

    def get(self, name: str) -> OpenChannel | None:
        """A channel, whoever may use it."""
        return self._by_name.get(name)

    def usable_by(self, tenant: str | None) -> list[Supervised]:
        """The channels that a tenant may use, or the operator."""
        return [each.channel for each in self._by_name.values() if each.allows(tenant)]

    def find(self, name: str | None, tenant: str | None) -> Supervised:
        """A channel; for None, webhooks. Raises `SettingsError`, alike for an unknown one and one of other tenants."""
        if name is None:
            return self._webhooks
        if (found := self.get(name)) is None or not found.allows(tenant):
            if tenant is None and (problem := self.problems.get(name)):
                raise SettingsError(f"the channel {name!r} cannot be used: {problem}")
            names = ", ".join(each.name for each in self.usable_by(tenant))
            hint = f"there are: {names}" if names else "the operator adds `channels` in the console or the settings"
            raise SettingsError(f"there is no channel {name!r}; {hint}")
        return found.channel

    async def close(self) -> None:
        """Disconnect all transports."""
        await asyncio.gather(self._webhooks.close(), *(each.channel.close() for each in self._by_name.values()))


def _base_url(settings: ServiceSettings, port: int) -> str:
    host = settings.host
    host = socket.gethostname() if host in ("0.0.0.0", "::", "") else f"[{host}]" if ":" in host else host  # noqa: S104
    return settings.public_url or f"http://{host}:{port}"


class Sender:
    """Sends to one endpoint, given as its row. It looks the channel up for each message."""

    def __init__(self, channels: Channels, row: Any) -> None:
        self._channels, self._channel = channels, row.channel
        self._endpoint = Endpoint(row.endpoint_id, row.recipient, row)
        self._tenant, self._may_receive = self._endpoint.tenant, may_receive(row)

    @property
    def batch_bytes(self) -> int | None:
        """As `Transport.batch_bytes`."""
        try:
            return self._channels.find(self._channel, self._tenant).transport.batch_bytes
        except SettingsError:
            return 0  # sending will say why

    @property
    def makes_digests(self) -> bool:
        """As `Transport.makes_digests`."""
        try:
            return self._channels.find(self._channel, self._tenant).transport.makes_digests
        except SettingsError:
            return False

    @property
    def sends_documents(self) -> bool:
        """As `Transport.sends_documents`."""
        try:
            return self._channels.find(self._channel, self._tenant).transport.sends_documents
        except SettingsError:
            return False

    @property
    def row(self) -> Any:
        """The endpoint's row."""
        return self._endpoint.row

    @property
    def queue(self) -> str | None:
        """As `Transport._queue_of`."""
        try:
            return self._channels.find(self._channel, self._tenant).transport._queue_of(self._endpoint)
        except SettingsError:
            return None

    async def send(self, kind: Any, **content: Any) -> Attempt:
        """Send an `OutgoingMessage` of some kind and content. Whatever goes wrong is in the attempt."""
        message = OutgoingMessage(kind, self._endpoint, self._channels.context.clock.now(), **content)
        if not self._may_receive and kind != "confirmation":
            state = "unsubscribed" if self._endpoint.row.confirmation == "unsubscribed" else "not confirmed yet"
            return Attempt.of(message, Outcome("retry", f"the recipient has {state}"), message.created_at)
        try:
            channel = self._channels.find(self._channel, self._tenant)
        except SettingsError as error:
            outcome = Outcome("retry", str(error), is_channel_fault=True, is_unsent=True)
            return Attempt.of(message, outcome, message.created_at)
        return await channel.send(message)
