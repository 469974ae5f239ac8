"""`AppriseTransport`: turns the service's messages into text for people, and sends it through a `Channel`."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache, partial
from itertools import islice

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.channel import Channel, Shipment, is_mail_address
from sardonyx.service.connectors.apprise.items import item_of, with_reader_links
from sardonyx.service.connectors.apprise.messages import Item, Layout, Message, compose, compose_digest
from sardonyx.service.contracts.transports import (
    CONFIRMATION_DAYS,
    Destination,
    Digest,
    Endpoint,
    Outcome,
    OutgoingMessage,
    Transport,
    TransportContext,
)
from sardonyx.service.delivery.digests import Rest
from sardonyx.service.delivery.text import inert
from sardonyx.store.records import StoredNotification

__all__ = ["AppriseTransport"]

_COMPOSING = 2
"""Messages composed at a time; thousands of workers would otherwise fill the thread pool that the database needs."""
_FIXED = {
    "test": Item("Test from Sardonyx", "Notifications will arrive here."),
    "gap": Item("Notifications were lost", "Too many notifications were waiting, so the oldest ones were deleted."),
}
_ANY_LAYOUT = Layout(1000, 100)
_SHIPMENTS = 200
"""Failed messages of one endpoint whose attempts are remembered."""
_log = logging.getLogger("sardonyx")


class AppriseTransport(Transport):
    """Sends mail, chat and push messages. Several notifications share a message, as far as the channel has room."""

    batch_bytes = None
    makes_digests = True
    timeout_seconds = None  # the channel has its own, which leaves out the wait for a rate limit

    def __init__(self, channel: Channel, context: TransportContext) -> None:
        self._channel, self._context = channel, context
        self.service_name, self.takes_recipient = channel.service_name, channel.takes_recipient
        self.confirmations_per_day = channel.settings.confirmations_per_day
        self._composing = asyncio.Semaphore(_COMPOSING)
        self._has_linked = False

    def check(self, destination: Destination) -> None:
        """As `Channel.check`."""
        self._channel.check(destination.recipient)

    def needs_confirmation(self, tenant: str | None, recipient: str | None) -> bool:
        """By default, the mail addresses of tenants do."""
        if recipient is None:
            return False
        return self._channel.settings.confirm_all or (tenant is not None and is_mail_address(recipient))

    async def send(self, message: OutgoingMessage) -> Outcome:
        """Compose and send one message; tests and confirmation requests do not queue behind notifications."""
        endpoint, is_urgent = message.endpoint, message.kind in ("test", "confirmation")
        if is_urgent:
            composed, count, stop_link = await asyncio.to_thread(self._compose, message)
        else:
            async with self._composing:
                composed, count, stop_link = await asyncio.to_thread(self._compose, message)
        headers = {"Auto-Submitted": "auto-generated"}  # RFC 3834: no out-of-office replies
        if message.kind != "confirmation" and (url := self._unsubscribe_url(endpoint) or stop_link):
            headers["List-Unsubscribe"] = f"<{url}>"
            if url.lower().startswith("https://"):  # RFC 8058 requires it
                headers["List-Unsubscribe-Post"] = "List-Unsubscribe=One-Click"
        name, shipments = "" if is_urgent else _message_id(message, count), endpoint.state
        shipment = shipments.pop(name, None) or (Shipment(name) if name else Shipment())

        channel, now = self._channel, self._context.clock.now()
        if wait := channel.holds.remaining(endpoint.recipient, now):
            reason = f"not sent, since the service asked to wait until {now + wait:%Y-%m-%d %H:%M:%S} UTC"
            reply = Outcome("retry", reason, wait, seconds=0, is_channel_fault=True, is_unsent=True)
        else:
            title, body, html = composed
            reply = await channel.send(
                endpoint.recipient, title, body, headers, is_urgent=is_urgent, shipment=shipment, html=html
            )
            channel.holds.note(endpoint.recipient, self._context.clock.now(), reply.wait)
        if not reply.is_accepted:
            shipments[name] = shipment
            if len(shipments) > _SHIPMENTS:
                del shipments[next(iter(shipments))]
        return replace(reply, protocol="SMTP" if channel.is_smtp else "HTTP", count=count)

    def _unsubscribe_url(self, endpoint: Endpoint) -> str | None:
        token = endpoint.row.unsubscribe_token
        return None if token is None else f"{self._context.base_url}/unsubscribe/{token}"

    def _compose(self, message: OutgoingMessage) -> tuple[Message, int | None, str]:
        """What is sent, how many notifications it covers (None for a whole digest), and its only alert's stop link."""
        endpoint = message.endpoint
        try:
            layout = self._channel.layout(endpoint.recipient)
        except SettingsError:
            layout = _ANY_LAYOUT  # the settings have changed; sending will say so
        if message.kind == "confirmation":
            return Message(*_request(message, layout)), 0, ""
        footer = f"Unsubscribe: {url}" if (url := self._unsubscribe_url(endpoint)) else ""
        if message.digest is not None and (whole := self._digest(message, message.digest, layout, footer)):
            return whole, None, ""
        read = self._reader(endpoint)
        items = [read(entry.shown) for entry in message.notifications]
        composed, count = compose(items or [_FIXED[message.kind]], layout, footer)
        stop_links = {item.stop_link for item in items[:count]}
        return composed, count, stop_links.pop() if len(stop_links) == 1 else ""

    def _reader(self, endpoint: Endpoint) -> Callable[[StoredNotification], Item]:
        """Makes the items of one message, with the same look-ups for all notifications of a subscription."""
        searches_of = cache(partial(self._context.searches_of, endpoint.tenant))
        name_of = cache(partial(self._context.name_of, endpoint.tenant))
        links_of = self._context.links_for(endpoint)

        def read(shown: StoredNotification) -> Item:
            searches, name = searches_of(shown.subscription_id), name_of(shown.subscription_id)
            item = item_of(self._context, endpoint.tenant, shown, searches, name)
            return with_reader_links(self._context, item, shown, links_of(shown))

        return read

    def _digest(self, message: OutgoingMessage, digest: Digest, layout: Layout, footer: str) -> Message | None:
        """None if the channel has no room for a link; the notifications then follow in further messages."""
        endpoint, context = message.endpoint, self._context
        if not (secret := endpoint.row.link_secret):
            return None
        start, numbers = message.notifications[0].number - 1, list[int]()
        read = self._reader(endpoint)

        def items() -> Iterator[Item]:
            for shown in islice(digest.read(), digest.most_shown):
                numbers.append(shown.number)
                yield read(shown)

        def link_after(count: int) -> str:
            if not (self._has_linked or context.settings.public_url):
                advice = "set public_url if its recipient cannot open that address"
                _log.warning("a digest links to %s for what it has no room for; %s", context.base_url, advice)
            self._has_linked = True
            after = max(set(numbers[:count]) - digest.urgent, default=start)
            left = digest.count - sum(number <= after for number in numbers[:count])
            rest = Rest(endpoint.endpoint_id, after, digest.last, left)
            return f"{context.base_url}/digest/{rest.token(secret)}"

        return compose_digest(items(), digest.count, link_after, layout, footer)


def _message_id(message: OutgoingMessage, count: int | None) -> str:
    """The same for a retry, also after a restart. A replay gets another, since mailboxes hide a known id."""
    sent = message.notifications[:count]
    contents = [f"{each.number} {each.shown.notification_id}" for each in sent] or [message.kind, str(message.up_to)]
    if message.digest is not None and count is None:
        contents[1:] = [f"up to {message.digest.last}"]
    parts = (message.endpoint.endpoint_id, message.endpoint.row.changed_at.isoformat(), *contents)
    return hashlib.blake2b("\n".join(parts).encode(), digest_size=16).hexdigest()


def _request(message: OutgoingMessage, layout: Layout) -> tuple[str, str]:
    """The longest wording of a confirmation request that fits. It has no text of the tenant."""
    tenant, link = message.endpoint.tenant, message.link
    who = "Somebody" if tenant is None else f"The account {inert(tenant)}"
    whole = (
        f"{who} wants to send you notifications. To receive them, open this link within {CONFIRMATION_DAYS} days:\n\n"
        f"{link}\n\nIf you do not want them, ignore this message."
    )
    wordings = [
        ("Confirm your notifications", whole),
        ("", f"{who} wants to notify you. To agree, open {link}"),
        ("", f"Confirm notifications: {link}"),
    ]
    return next((each for each in wordings if layout.fits(*each)), wordings[-1])
