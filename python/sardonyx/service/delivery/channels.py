"""`Channels`: the transports by name, and who may use each; `Sender`: sends through one of them to one endpoint."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.transports import Endpoint, Outcome, OutgoingMessage, Transport, TransportContext
from sardonyx.service.delivery.attempts import Attempt, Supervised
from sardonyx.service.settings import ServiceSettings

__all__ = ["Channels", "Sender", "may_receive"]


def may_receive(row: Any) -> bool:
    """Whether the recipient of an endpoint, given as its row, has confirmed or need not."""
    return row.confirmation in (None, "confirmed")


class Channels:
    """The channels that endpoints can name. Making it raises `SettingsError` and `MissingExtraError`."""

    def __init__(
        self, settings: ServiceSettings, clock: Clock, webhooks: Callable[[TransportContext], Transport]
    ) -> None:
        """`webhooks` makes the transport of the endpoints that have a URL instead of a channel."""
        self.context = TransportContext(settings, clock, _base_url(settings, settings.port))
        self.reserving = asyncio.Lock()
        """Held while a confirmation request is checked against the rate limits, and counted."""
        self._webhooks = Supervised("webhook", webhooks(self.context), clock, is_inline=True)
        self._by_name = {
            name: (Supervised(name, each.transport(name, self.context), clock), each.tenants)
            for name, each in settings.channels.items()
        }

    @property
    def base_url(self) -> str:
        """Where links in messages lead. Never from a request's Host header, which a tenant could forge."""
        return self.context.base_url

    def listen_on(self, port: int) -> None:
        """Let links lead to the port that the server has chosen."""
        self.context.base_url = _base_url(self.context.settings, port)

    def _allows(self, name: str, tenant: str | None) -> bool:
        channel, tenants = self._by_name[name]
        transport = channel.transport
        if tenant is None:
            return not transport.is_per_tenant
        # Otherwise all tenants would write to the operator's own chat or topic.
        return transport.takes_recipient or transport.is_per_tenant if tenants is None else tenant in tenants

    def usable_by(self, tenant: str | None) -> list[Supervised]:
        """The channels that a tenant may use, or the operator."""
        return [channel for name, (channel, _) in self._by_name.items() if self._allows(name, tenant)]

    def find(self, name: str | None, tenant: str | None) -> Supervised:
        """A channel; for None, webhooks. Raises `SettingsError`, alike for an unknown one and one of other tenants."""
        if name is None:
            return self._webhooks
        if name not in self._by_name or not self._allows(name, tenant):
            names = ", ".join(each.name for each in self.usable_by(tenant))
            hint = f"there are: {names}" if names else "the operator sets `channels` in the service's settings"
            raise SettingsError(f"there is no channel {name!r}; {hint}")
        return self._by_name[name][0]

    async def close(self) -> None:
        """Disconnect all transports."""
        await asyncio.gather(self._webhooks.close(), *(channel.close() for channel, _ in self._by_name.values()))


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
