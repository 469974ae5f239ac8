"""`BrokerTransport`: sends a message for each notification to a queue or topic, over any protocol."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import AsyncIterator, Callable, Sequence

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.messaging.link import Link, LinkError, Record, TooLargeError
from sardonyx.service.contracts.transports import Outcome, OutgoingMessage, Transport

__all__ = ["BrokerTransport"]

_CONFIRM_SECONDS = 30.0


class BrokerTransport(Transport):
    """The endpoints of a channel take turns on one connection. Nothing that an endpoint says changes the address."""

    timeout_seconds = None  # connecting and confirming have their own, and waiting for a turn is no failure

    def __init__(self, make_link: Callable[[], Link]) -> None:
        self._make_link = make_link
        self._link: Link | None = None
        self._turn = asyncio.Lock()
        self._outage: Exception | None = None
        """The last failure of a connection."""

    async def send(self, message: OutgoingMessage) -> Outcome:
        """Send the records of a message. Only those count as accepted that the broker has confirmed."""
        ids = [each.shown.notification_id for each in message.notifications] or [uuid.uuid4().hex]
        kind = "notification" if message.notifications else message.kind
        records = [Record(json, name, kind) for json, name in zip(message.records, ids, strict=True)]
        earlier_outage, confirmed = self._outage, 0
        async with self._turn:
            if self._outage is not None and self._outage is not earlier_outage:
                return _failure(message, self._outage)  # or each waiting endpoint would add a timeout of its own
            try:
                async for _ in self._confirmations(await self._connected(), records):
                    confirmed += 1
            except (LinkError, SettingsError) as error:
                if not isinstance(error, TooLargeError) and (self._link is None or self._link.error is not None):
                    self._outage = error
                if not confirmed:
                    return _failure(message, error)
        return Outcome("accepted", "confirmed by the broker", count=confirmed if confirmed < len(records) else None)

    async def close(self) -> None:
        """Disconnect."""
        link, self._link = self._link, None
        if link is not None:
            await link.close()

    async def _connected(self) -> Link:
        if self._link is None or self._link.error is not None:
            self._link, link = None, self._make_link()
            try:
                await link.open()
            except BaseException:
                await link.close()
                raise
            self._link = link
        return self._link

    async def _confirmations(self, link: Link, records: Sequence[Record]) -> AsyncIterator[None]:
        """Send records, and yield for each that is confirmed. Raises `LinkError` for the first that is not."""
        for start in range(0, len(records), link.send_window):
            replies = []
            for record in records[start : start + link.send_window]:
                replies.append(link.send(record))
                if replies[-1].done():  # it was not sent, and later records must not overtake it
                    break
            try:
                await asyncio.wait(replies, timeout=_CONFIRM_SECONDS)
            finally:
                if not all(each.done() for each in replies):
                    link.fail(f"no confirmation within {_CONFIRM_SECONDS:g} s; the broker may lack memory or disk")
            for reply in replies:
                if error := reply.result():
                    raise error
                yield


def _failure(message: OutgoingMessage, error: Exception) -> Outcome:
    """Tenants do not learn the broker's address or its answers."""
    is_operator = message.endpoint.tenant is None
    if isinstance(error, TooLargeError):
        return Outcome("refused", str(error) if is_operator else "it is too large for the broker", status=413)
    text = str(error) if is_operator else "the broker did not accept it; the operator's log has the cause"
    return Outcome("retry", text, cause=str(error), is_channel_fault=True)
