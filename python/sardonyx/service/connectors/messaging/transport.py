"""`BrokerTransport`: sends a message for each notification to a queue or topic, over any protocol."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from itertools import takewhile

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.bodies import DELETED, Record, records_of
from sardonyx.service.connectors.messaging.link import Link, LinkError, SeemsTooLargeError, TooLargeError
from sardonyx.service.contracts.transports import Outcome, OutgoingMessage, Transport

__all__ = ["BrokerTransport"]

_CONFIRM_SECONDS = 30.0
_BYTES_PER_SECOND = 100_000
"""A large message has the time that a line of this speed needs, in addition."""


class BrokerTransport(Transport):
    """The endpoints of a channel take turns on one connection. Nothing that an endpoint says changes the address."""

    timeout_seconds = None  # connecting and confirming have their own, and waiting for a turn is no failure

    def __init__(self, make_link: Callable[[], Link], *, sends_documents: bool = False) -> None:
        self._make_link, self.sends_documents = make_link, sends_documents
        self._link: Link | None = None
        self._turn = asyncio.Lock()
        self._outage: Exception | None = None
        """The last failure of a connection."""

    async def send(self, message: OutgoingMessage) -> Outcome:
        """Send the records of a message. Only those count as accepted that the broker has confirmed."""
        if not (records := records_of(message, sends_documents=self.sends_documents)):
            return DELETED
        earlier_outage, confirmed = self._outage, 0
        async with self._turn:
            if self._outage is not None and self._outage is not earlier_outage:
                return self._failure(message, self._outage)  # or each waiting endpoint would add its own timeout
            try:
                async for _ in self._confirmations(await self._connected(), records):
                    confirmed += 1
            except (LinkError, SettingsError) as error:
                if not isinstance(error, TooLargeError) and (self._link is None or self._link.error is not None):
                    self._outage = error
                if not confirmed:
                    return self._failure(message, error)
        count = confirmed if confirmed < len(message.notifications) else None
        return Outcome("accepted", "confirmed by the broker", count=count)

    async def close(self) -> None:
        """Disconnect."""
        link, self._link = self._link, None
        if link is not None:
            await link.close()

    async def _connected(self) -> Link:
        if self._link is None or self._link.error is not None:
            link = self._make_link()
            link.earlier_error, self._link = self._link.error if self._link else None, None
            try:
                await link.open()
            except BaseException:
                await link.close()
                raise
            self._link = link
        return self._link

    async def _confirmations(self, link: Link, records: Sequence[Record]) -> AsyncIterator[None]:
        """Send records, and yield for each that is confirmed. Raises `LinkError` for the first that is not."""
        while records:
            # A record that may be too large goes alone: its refusal would have its neighbours sent twice.
            fitting = takewhile(lambda each: len(each.body) <= link.largest_confirmed, records[: link.send_window])
            window, replies = list(fitting) or records[:1], []
            for record in window:
                replies.append(link.send(record))
                if replies[-1].done():  # it was not sent, and later records must not overtake it
                    break
            seconds = _CONFIRM_SECONDS + sum(len(each.body) for each in window) // _BYTES_PER_SECOND
            try:
                await asyncio.wait(replies, timeout=seconds)
            finally:
                if not all(each.done() for each in replies):
                    link.fail(f"no confirmation within {seconds:g} s; the broker may lack memory or disk")
            for reply in replies:
                if error := reply.result():
                    raise error
                yield
            link.largest_confirmed, records = max(link.largest_confirmed, len(window[0].body)), records[len(replies) :]

    def _failure(self, message: OutgoingMessage, error: Exception) -> Outcome:
        """Tenants do not learn the broker's address or its answers."""
        is_operator = message.endpoint.tenant is None
        if isinstance(error, TooLargeError):
            text = str(error) if is_operator else "it is too large for the broker"
            is_final = self.sends_documents and not isinstance(error, SeemsTooLargeError)
            return Outcome("refused", text, status=413, is_final=is_final)
        text = str(error) if is_operator else "the broker did not accept it; the operator's log has the cause"
        return Outcome("retry", text, cause=str(error), is_channel_fault=True)
