"""`Channels`, and the sender of an endpoint that names one."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.channels.channel import Channel
from sardonyx.service.channels.messages import Item, Layout, compose
from sardonyx.service.channels.topics import TopicChannel
from sardonyx.service.clock import Clock
from sardonyx.service.delivery.log import Entry
from sardonyx.service.delivery.webhooks import Answer, Message
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.scope import tenant_of

__all__ = ["ChannelSender", "Channels", "channels_of", "may_receive"]

_COMPOSING = 2
"""Messages composed at a time; thousands of workers would otherwise fill the thread pool that the database needs."""
_TEST = Item("Test from Sardonyx", "Notifications will arrive here.")
_GAP = Item("Notifications were lost", "Some notifications were deleted as too old before they could be delivered.")
_REFUSALS = {"unsubscribed": "the recipient has unsubscribed"}
_ANY_LAYOUT = Layout(1000, 100)


def may_receive(endpoint: Any) -> bool:
    """Whether an endpoint's recipient has confirmed, or need not."""
    return endpoint.confirmation in (None, "confirmed")


def channels_of(settings: ServiceSettings) -> dict[str, Channel | TopicChannel]:
    """The channels by name. Raises `SettingsError` and `MissingExtraError`."""
    return {name: (TopicChannel if each.kafka else Channel)(name, each) for name, each in settings.channels.items()}


class Channels:
    """The channels of the settings. Making it raises `SettingsError` and `MissingExtraError`."""

    def __init__(self, settings: ServiceSettings, item_of: Callable[[Entry], Item]) -> None:
        self.item_of = item_of
        self.composing = asyncio.Semaphore(_COMPOSING)
        self.reserving = asyncio.Lock()
        """Held while a confirmation request is checked against the rate limits, and counted."""
        self.port = settings.port
        """The port that the service listens on; the server sets it if it chose one."""
        self._settings = settings
        self.by_name = channels_of(settings)

    @property
    def base_url(self) -> str:
        """Where links in messages lead. Never from a request's Host header, which a tenant could forge."""
        host = self._settings.host
        host = socket.gethostname() if host in ("0.0.0.0", "::", "") else f"[{host}]" if ":" in host else host  # noqa: S104
        return self._settings.public_url or f"http://{host}:{self.port}"

    def usable_by(self, tenant: str | None) -> list[Channel | TopicChannel]:
        """The channels that a tenant may use, or the operator."""
        return [each for each in self.by_name.values() if each.allows(tenant)]

    def get(self, name: str, tenant: str | None) -> Channel:
        """A channel to people. Raises as `find`."""
        channel = self.find(name, tenant)
        if isinstance(channel, TopicChannel):
            raise SettingsError(f"the channel {name!r} is a Kafka topic, and reaches no people")
        return channel

    def find(self, name: str, tenant: str | None) -> Channel | TopicChannel:
        """A channel. Raises `SettingsError`, alike for one that does not exist and one that is not the tenant's."""
        channel = self.by_name.get(name)
        if channel is None or not channel.allows(tenant):
            names = ", ".join(each.name for each in self.usable_by(tenant))
            hint = f"there are: {names}" if names else "the operator sets `channels` in the service's settings"
            raise SettingsError(f"there is no channel {name!r}; {hint}")
        return channel


class ChannelSender:
    """Sends messages for people to one endpoint, given as its row."""

    batch_bytes: int | None = None

    def __init__(self, channels: Channels, clock: Clock, endpoint: Any) -> None:
        self._channels = channels
        self._clock = clock
        self._endpoint = endpoint
        self._tenant = tenant_of(endpoint.endpoint_id)

    @property
    def _unsubscribe_url(self) -> str | None:
        token = self._endpoint.unsubscribe_token
        return None if token is None else f"{self._channels.base_url}/unsubscribe/{token}"

    async def compose(self, entries: Sequence[Entry]) -> Message:
        """One message with as many of the notifications, from the first on, as the channel has room for."""
        async with self._channels.composing:
            title, body, count = await asyncio.to_thread(
                lambda: self._compose([self._channels.item_of(entry) for entry in entries])
            )
        return Message("", body.encode(), entries[0].number, entries[count - 1].number, title)

    async def saying(self, kind: str, place: int = 0) -> Message:
        """A `test`, or a `gap` up to some place in the log."""
        title, body, _ = await asyncio.to_thread(self._compose, [_GAP if kind == "gap" else _TEST])
        return Message("", body.encode(), place, place, title)

    def _compose(self, items: Sequence[Item]) -> tuple[str, str, int]:
        try:
            layout = self._channels.get(self._endpoint.channel, self._tenant).layout(self._endpoint.recipient)
        except SettingsError:
            layout = _ANY_LAYOUT  # the settings have changed; sending will say so
        return compose(items, layout, f"Unsubscribe: {url}" if (url := self._unsubscribe_url) else "")

    async def post(self, message: Message) -> Answer:
        """Send a message, unless the recipient has not agreed. Whatever goes wrong is in the answer."""
        if not may_receive(self._endpoint):
            reason = _REFUSALS.get(self._endpoint.confirmation, "the recipient has not confirmed yet")
            return Answer(None, reason, self._clock.now(), timedelta())
        headers = {}
        if url := self._unsubscribe_url:  # RFC 8058
            headers = {"List-Unsubscribe": f"<{url}>", "List-Unsubscribe-Post": "List-Unsubscribe=One-Click"}
        return (await self._send(message.title, message.body.decode(), headers, is_urgent=message.last == 0))[0]

    async def ask(self, token: str, days: int) -> tuple[Answer, bool]:
        """Send a confirmation request, without any text of the tenant; also returns whether it certainly never left."""
        who = "Somebody" if self._tenant is None else f"The account {self._tenant}"
        body = (
            f"{who} wants to send you notifications. To receive them, open this link within {days} days:\n\n"
            f"{self._channels.base_url}/confirm/{token}\n\nIf you do not want them, ignore this message."
        )
        return await self._send("Confirm your notifications", body, {}, is_urgent=True)

    async def _send(self, title: str, body: str, headers: Mapping[str, str], *, is_urgent: bool) -> tuple[Answer, bool]:
        started = self._clock.now()
        try:
            channel = self._channels.get(self._endpoint.channel, self._tenant)
        except SettingsError as error:
            return Answer(None, str(error), started, timedelta()), True
        headers = {"Auto-Submitted": "auto-generated", **headers}  # RFC 3834: no out-of-office replies
        outcome = await channel.send(self._endpoint.recipient, title, body, headers, is_urgent=is_urgent)
        duration = timedelta(seconds=outcome.seconds)
        answer = Answer(outcome.status, outcome.text, started, duration, None, channel.is_smtp, outcome.refuses_data)
        return answer, outcome.is_unsent
