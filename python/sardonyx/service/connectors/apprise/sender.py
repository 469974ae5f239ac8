"""`Channels`, and the sender of an endpoint that names one."""

from __future__ import annotations

import asyncio
import hashlib
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.apprise.channel import Channel, Shipment
from sardonyx.service.connectors.apprise.messages import Item, Layout, compose
from sardonyx.service.connectors.apprise.outcomes import Fault, Outcome
from sardonyx.service.connectors.kafka.channel import TopicChannel
from sardonyx.service.connectors.webhook.transport import Answer, Message
from sardonyx.service.delivery.log import Entry
from sardonyx.service.delivery.text import inert
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.scope import tenant_of

__all__ = ["ChannelSender", "Channels", "channels_of", "may_receive"]

_COMPOSING = 2
"""Messages composed at a time; thousands of workers would otherwise fill the thread pool that the database needs."""
_TEST = Item("Test from Sardonyx", "Notifications will arrive here.")
_GAP = Item("Notifications were lost", "Some notifications were deleted as too old before they could be delivered.")
_REFUSALS = {"unsubscribed": "the recipient has unsubscribed"}
_ANY_LAYOUT = Layout(1000, 100)
_SHIPMENTS = 200
"""Failed messages of one endpoint whose attempts are remembered."""


@dataclass(frozen=True, slots=True)
class _ChannelAnswer(Answer):
    """An answer whose meaning the channel has decided, since a status alone does not tell it."""

    fault: Fault = Fault.UNKNOWN
    protocol: str = "HTTP"

    @property
    def refuses_content(self) -> bool:
        return self.fault is Fault.CONTENT

    @property
    def is_gone(self) -> bool:
        return self.fault is Fault.RECIPIENT

    def __str__(self) -> str:
        return self.text if self.status is None else f"{self.protocol} {self.status} {self.text[:200]}".rstrip()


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
        self._shipments: dict[str, Shipment] = {}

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
        name = self._message_id(*(f"{each.number} {each.notification.notification_id}" for each in entries[:count]))
        return Message(name, body.encode(), entries[0].number, entries[count - 1].number, title)

    async def saying(self, kind: str, place: int = 0) -> Message:
        """A `test`, or a `gap` up to some place in the log."""
        title, body, _ = await asyncio.to_thread(self._compose, [_GAP if kind == "gap" else _TEST])
        name = self._message_id(kind, str(place)) if kind == "gap" else ""
        return Message(name, body.encode(), place, place, title)

    def _message_id(self, *contents: str) -> str:
        """The same for a retry, also after a restart. A replay gets another, since mailboxes hide a known id."""
        parts = (self._endpoint.endpoint_id, self._endpoint.changed_at.isoformat(), *contents)
        return hashlib.blake2b("\n".join(parts).encode(), digest_size=16).hexdigest()

    def _layout(self) -> Layout:
        try:
            return self._channels.get(self._endpoint.channel, self._tenant).layout(self._endpoint.recipient)
        except SettingsError:
            return _ANY_LAYOUT  # the settings have changed; sending will say so

    def _compose(self, items: Sequence[Item]) -> tuple[str, str, int]:
        return compose(items, self._layout(), f"Unsubscribe: {url}" if (url := self._unsubscribe_url) else "")

    async def post(self, message: Message) -> Answer:
        """Send a message, unless the recipient has not agreed. Whatever goes wrong is in the answer."""
        if not may_receive(self._endpoint):
            reason = _REFUSALS.get(self._endpoint.confirmation, "the recipient has not confirmed yet")
            return Answer(None, reason, self._clock.now(), timedelta())
        headers = {}
        if url := self._unsubscribe_url:
            headers["List-Unsubscribe"] = f"<{url}>"
            if url.lower().startswith("https://"):  # RFC 8058 requires it
                headers["List-Unsubscribe-Post"] = "List-Unsubscribe=One-Click"
        name = message.message_id
        shipment = self._shipments.pop(name, None) or (Shipment(name) if name else Shipment())
        answer, _ = await self._send(message.title, message.body.decode(), headers, shipment, is_urgent=not name)
        if not answer.is_taken:
            self._shipments[name] = shipment
            if len(self._shipments) > _SHIPMENTS:
                del self._shipments[next(iter(self._shipments))]
        return answer

    async def ask(self, token: str, days: int) -> tuple[Answer, bool]:
        """Send a confirmation request, without any text of the tenant; also returns whether it certainly never left."""
        title, body = await asyncio.to_thread(self._request, f"{self._channels.base_url}/confirm/{token}", days)
        return await self._send(title, body, {}, Shipment(), is_urgent=True)

    def _request(self, link: str, days: int) -> tuple[str, str]:
        """The longest wording of a confirmation request that fits."""
        who = "Somebody" if self._tenant is None else f"The account {inert(self._tenant)}"
        whole = (
            f"{who} wants to send you notifications. To receive them, open this link within {days} days:\n\n"
            f"{link}\n\nIf you do not want them, ignore this message."
        )
        wordings = [
            ("Confirm your notifications", whole),
            ("", f"{who} wants to notify you. To agree, open {link}"),
            ("", f"Confirm notifications: {link}"),
        ]
        layout = self._layout()
        return next((each for each in wordings if layout.fits(*each)), wordings[-1])

    async def _send(
        self, title: str, body: str, headers: Mapping[str, str], shipment: Shipment, *, is_urgent: bool
    ) -> tuple[Answer, bool]:
        started, recipient = self._clock.now(), self._endpoint.recipient
        try:
            channel = self._channels.get(self._endpoint.channel, self._tenant)
        except SettingsError as error:
            return Answer(None, str(error), started, timedelta(), is_channel_fault=True), True
        if wait := channel.holds.remaining(recipient, started):
            reason = f"not sent, since the service asked to wait until {started + wait:%Y-%m-%d %H:%M:%S} UTC"
            outcome = Outcome(None, reason, is_unsent=True, wait=wait, is_channel_fault=True)
        else:
            headers = {"Auto-Submitted": "auto-generated", **headers}  # RFC 3834: no out-of-office replies
            outcome = await channel.send(recipient, title, body, headers, is_urgent=is_urgent, shipment=shipment)
            channel.holds.note(recipient, self._clock.now(), outcome.wait)
        answer = _ChannelAnswer(
            outcome.status, outcome.text, started, timedelta(seconds=outcome.seconds), outcome.wait,
            outcome.is_channel_fault, outcome.fault, "SMTP" if channel.is_smtp else "HTTP",
        )  # fmt: skip
        return answer, outcome.is_unsent
