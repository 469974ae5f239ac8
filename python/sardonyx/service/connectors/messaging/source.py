"""`BrokerSource`: yields the messages of a queue or topic, and acknowledges them once the store has them."""

from __future__ import annotations

import logging
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress

from sardonyx.model import DeadLetter
from sardonyx.service.connectors.messaging.gaps import Gaps
from sardonyx.service.connectors.messaging.inbox import Inbox
from sardonyx.service.connectors.messaging.link import Delivery, Link, LinkError, Reply
from sardonyx.service.connectors.messaging.redeliveries import Redeliveries, new_name
from sardonyx.service.contracts.messages import Message
from sardonyx.service.contracts.sources import Batch, Source
from sardonyx.service.sources.context import Context
from sardonyx.store import sources
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError

__all__ = ["BrokerSource"]

_logger = logging.getLogger("sardonyx")
_WARNING_SECONDS = 60.0
_UNCONFIRMED, _SUBSCRIBED = "unconfirmed", "subscribed"
"""The keys of the source's marks."""


class BrokerSource(Source):
    """Reads one queue or topic, over any protocol."""

    def __init__(self, context: Context, make_link: Callable[[], Link], *, drops_equal: bool) -> None:
        self._context, self._make_link, self._drops_equal = context, make_link, drops_equal
        self._label = f"{context.memory.source_id} (stream {context.stream})"
        self._saved = context.marks.get(_UNCONFIRMED, "")
        self._redeliveries = Redeliveries(self._saved)
        self._unstored: list[Message] = []
        self._gaps, self._has_lost = Gaps(), False
        self._unlogged_drops = 0
        self._warn_at = self._log_drops_at = 0.0
        self._given_warning: str | None = None
        if drops_equal:
            self.duplicates_advice = None

    async def batches(self) -> AsyncGenerator[Batch, None]:
        """Connect, and yield what arrives."""
        # Brokers give a message up after some redeliveries, so the store must work again before the next connection.
        await self._save(self._redeliveries.to_save())
        if self._unstored:
            yield Batch(self._unstored, is_caught_up=False)
            self._unstored = []
        link = self._make_link()
        inbox = Inbox(link)
        link.on_delivery = lambda delivery: inbox.put(self._message(delivery), delivery.tag)
        link.on_end = inbox.wake
        self._redeliveries.connect()
        link.gaps = self._gaps
        self._gaps.connect()
        try:
            try:
                await link.open()
            finally:  # the next connection would find the new session
                self._check_session(link)
            yield Batch(marks={_SUBSCRIBED: "yes"}, is_caught_up=False, follows_loss=self._take_loss())
            while True:
                taken = await inbox.take()
                self._unstored = [each.message for each in taken]
                if inbox.is_caught_up:
                    self._redeliveries.catch_up()
                is_drained = inbox.is_caught_up and link.check_for_drops()
                await self._save(self._redeliveries.to_save())
                self._warn(link)
                position = (link, inbox, [each.tag for each in taken if each.tag is not None])
                is_caught_up, has_lost = is_drained and not self._gaps.has_gap, self._take_loss()
                yield Batch(self._unstored, position=position, is_caught_up=is_caught_up, follows_loss=has_lost)
                self._unstored = []
                if is_drained and not is_caught_up:
                    # Mosquitto also drops packets that it counts as sent, and repeats them only on a new connection.
                    raise LinkError("reconnecting, in case the broker still has some of the messages that it skipped")
        finally:
            self._log_drops()
            self._unstored += inbox.irreplaceable()
            await link.close()

    async def acknowledge(self, batch: Batch, /) -> None:
        """Let the broker delete the messages.

        The confirmation is not awaited: it may stand behind messages for which the inbox has no room yet.
        """
        if batch.position is None:
            return
        link, inbox, tags = batch.position
        if not tags or link.error is not None:
            return
        names = self._redeliveries.acknowledge(each.name for each in batch.messages if isinstance(each, Message))

        def confirm(reply: Reply) -> None:
            if reply.result() is None:
                self._redeliveries.confirm(names)
                inbox.wake()  # to save that

        link.acknowledge(tags)
        if names:
            link.round_trip().add_done_callback(confirm)

    async def close(self) -> None:
        """Save exactly which messages will come again."""
        with suppress(DisplacedError, *DATABASE_ERRORS):  # what was saved before the last commit is safe too
            await self._save(self._redeliveries.to_save_at_end())

    def _message(self, delivery: Delivery) -> Message:
        payload, fault = delivery.payload, None
        if self._drops_equal:
            name = ""  # stands for a hash of the payload
        elif given := delivery.message_id or delivery.document_id:
            name = given.replace("\0", "\\x00")
        elif delivery.tag is None:
            name = new_name(payload)
        else:
            name = self._redeliveries.name(payload, is_redelivered=delivery.is_redelivered)
        if delivery.fault or not payload:
            fault = DeadLetter("missing_payload", delivery.fault or "the message has no body")
        return Message(payload, name, delivery.document_id, fault=fault, place=self._context.memory.source_id)

    async def _save(self, names: str) -> None:
        """The runner saves a batch's marks after the acknowledgement, but these names are needed before the commit."""
        if names != self._saved:
            store, memory = self._context.shared.store, self._context.memory
            row, marks = {"checked_at": self._context.shared.clock.now()}, {_UNCONFIRMED: names}
            await self._context.work(sources.save, store, memory.source_id, memory.stream, row, marks, ())
            self._saved = names

    def _take_loss(self) -> bool:
        """Whether messages were lost since the last call."""
        has_lost = self._has_lost or self._gaps.skipped > 0
        self._unlogged_drops += self._gaps.skipped
        self._has_lost, self._gaps.skipped = False, 0
        if time.monotonic() >= self._log_drops_at:
            self._log_drops()
        return has_lost

    def _log_drops(self) -> None:
        if self._unlogged_drops:
            _logger.warning(
                "%s: the broker has skipped %s packet ids, so it has probably dropped as many messages; raise its "
                "limit on a client's queue (max_queued_messages on Mosquitto)",
                self._label, f"{self._unlogged_drops:,}",
            )  # fmt: skip
            self._unlogged_drops, self._log_drops_at = 0, time.monotonic() + _WARNING_SECONDS

    def _check_session(self, link: Link) -> None:
        if _SUBSCRIBED not in self._context.marks:
            return
        self._has_lost |= link.is_new_session or not link.is_durable
        if link.is_new_session:
            _logger.warning(
                "%s: the broker has not kept the session, so messages that were published since the last connection "
                "are lost; check the broker's persistence and session expiry", self._label,
            )  # fmt: skip

    def _warn(self, link: Link) -> None:
        if link.warning not in (None, self._given_warning):
            _logger.warning("%s: %s", self._label, link.warning)
            self._given_warning = link.warning
        if self._redeliveries.uncertain and time.monotonic() >= self._warn_at:
            _logger.warning(
                "%s: %d messages without an id equal earlier ones, and may be redeliveries. They are published, so "
                "subscribers may be notified twice; give messages ids, or set drop_equal",
                self._label, self._redeliveries.uncertain,
            )  # fmt: skip
            self._redeliveries.uncertain, self._warn_at = 0, time.monotonic() + _WARNING_SECONDS
