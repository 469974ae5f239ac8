"""`BrokerSource`: yields the messages of a queue or topic, and acknowledges them once the store has them."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import Any

from sardonyx.inputs.messages import QUEUES, Message, header_texts
from sardonyx.model import DeadLetter
from sardonyx.publishing.identity import content_id
from sardonyx.service.connectors.messaging import marks
from sardonyx.service.connectors.messaging.expiry import Expiry
from sardonyx.service.connectors.messaging.gaps import Gaps
from sardonyx.service.connectors.messaging.inbox import Inbox
from sardonyx.service.connectors.messaging.link import Delivery, Link, LinkError, ReconnectError, Reply
from sardonyx.service.connectors.messaging.offsets import StreamOffset
from sardonyx.service.connectors.messaging.redeliveries import Redeliveries, new_name
from sardonyx.service.connectors.messaging.sessions import Sessions
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.health import printable
from sardonyx.service.sources.named_streams import NamedStreams
from sardonyx.store import sources
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError

__all__ = ["BrokerSource"]

_logger = logging.getLogger("sardonyx")
_WARNING_SECONDS = 60.0
_SETTLING_SECONDS = 30.0
"""A busy source may never seem to have caught up. After so long without a full batch, its backlog is over."""
_NEW_SESSION = (
    "the broker has not kept the session or queue, so messages that were published since the last connection are "
    "lost; check the broker's persistence, and its expiry of sessions and queues"
)
_UNREPORTED_SESSION = (
    "the broker does not say that it has kept the session, so messages may be lost; check its persistence. ActiveMQ "
    "Classic keeps sessions without saying so: for that broker, set assume_durable"
)
_OTHER_STREAM = (
    "the stream on the new host lacks the last message that was read, so only messages are read that were published "
    "after the earlier host was last read"
)
_TRUNCATED = "the broker has deleted messages of the stream before they were read; raise the stream's retention"
_REPLACED = (
    "the broker's stream no longer has the last message that was read, so messages may be lost; reading goes on from "
    "the time of that message"
)
_REPEATS = ("overlap", "switch", "uncertain")
_SKIPPED = "the broker has skipped messages, which the source will ask for again after its backlog"


class BrokerSource(Source):
    """Reads one queue or topic, over any protocol."""

    def __init__(self, context: Context, settings: Any, make_link: Callable[[str], Link], sessions: Sessions) -> None:
        """`settings` are `BrokerSourceSettings`, and `make_link` takes a client id."""
        self._context, self._settings, self._make_link, self._sessions = context, settings, make_link, sessions
        self._now, memory = context.shared.clock.now, context.memory
        reader = replace(QUEUES, obeys_stream=bool(settings.obey_stream_header))
        self._reader, self._named = context.shared.intake.message_reader(reader, context.stream), NamedStreams(context)
        self.other_streams = self._named.names if settings.obey_stream_header else ()
        self._saved = saved = dict(context.marks)
        self._was_subscribed, self._is_stream = marks.SUBSCRIBED in saved, marks.OFFSET in saved
        self._has_moved = marks.MOVED in saved
        read_at = memory.succeeded_at if memory.failures else memory.checked_at
        self._offset = StreamOffset(saved.get(marks.OFFSET, ""), read_at if self._was_subscribed else None)
        self._redeliveries = Redeliveries(saved.get(marks.UNCONFIRMED, ""))
        self._gaps, self._reporter = Gaps(saved.get(marks.MISSING, "")), context.reporter
        self._notes: dict[str, Any] = json.loads(saved.get(marks.LINK) or "{}")
        self._expiry = Expiry(self._notes, read_at if self._was_subscribed else None)
        self._unstored: list[Message] = []
        self._link_warnings: dict[str, str] = {}
        self._ignored_headers: dict[str, str] = {}
        self._has_lost, self._dropped, self._warn_at = False, 0, 0.0
        self._may_have_redeliveries = False
        """Whether the broker has flagged one, or an earlier connection may have left messages unacknowledged."""

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """Connect, and yield what arrives."""
        while True:
            # Brokers give a message up after some redeliveries, so the store must work before the next connection.
            await self._save(self._redeliveries.to_save())
            if self._unstored:
                yield await self._batch()
                self._unstored = []
            link = self._make_link(self._sessions.next_client_id())
            inbox = Inbox(link)
            try:
                await self._open(link, inbox)
                yield await self._batch()
                async with aclosing(self._read(link, inbox)) as batches:
                    async for batch in batches:
                        yield batch
            except ReconnectError:
                pass
            except LinkError as error:
                if (client_id := self._sessions.fail()) is not None:
                    self._lose("retired", f"the messages of the earlier session {client_id} cannot be read: {error}")
                raise
            finally:
                self._unstored += inbox.irreplaceable()
                await link.close()

    async def _open(self, link: Link, inbox: Inbox) -> None:
        link.on_delivery, link.on_end, link.on_loss = partial(self._receive, link, inbox), inbox.wake, self._lose
        link.on_notice, link.notes, link.start = self._report, self._notes, self._offset.connect()
        is_expected, asked_at = self._sessions.prepare(link) and self._was_subscribed, self._now()
        self._redeliveries.connect()
        self._may_have_redeliveries |= self._was_subscribed
        if self._sessions.has_changed:
            self._gaps.restart()
        link.gaps = self._gaps
        self._gaps.connect()
        try:
            await link.open()
        finally:  # the next connection would find the new session
            if is_expected and link.is_new_session and not self._has_moved:
                if link.reports_sessions:
                    self._lose("session", _NEW_SESSION)
                elif not self._settings.assume_durable:
                    self._lose("session", _UNREPORTED_SESSION)
        self._report_expiry(link, self._expiry.connect(self._now(), link.lifetime))
        self._has_moved = False
        self._has_lost |= self._was_subscribed and not link.is_durable
        if link.is_stream and self._was_subscribed and not self._is_stream:
            text = "no offset was saved, so the last messages that were read from the stream may be published twice"
            self._report("overlap", text)
        self._was_subscribed, self._is_stream, self._link_warnings = True, link.is_stream, link.warnings
        if not link.has_fixed_start:
            self._offset.begin(asked_at)
        self._sessions.opened(link)
        if link.is_retiring and not link.is_new_session:
            text = "messages of the seconds in which an earlier session was emptied may be published twice"
            self._report("overlap", text)

    async def _read(self, link: Link, inbox: Inbox) -> AsyncGenerator[MessageBatch]:
        """The batches of one connection. They end when the source needs a new connection."""
        full_at = time.monotonic()
        while not self._sessions.needs_another_link:
            asked_at, taken = time.monotonic(), await inbox.take()
            self._unstored = [each.message for each in taken]
            expired = self._expiry.note_reading(
                self._now(), is_caught_up=inbox.is_caught_up, has_backlog=inbox.has_backlog
            )
            self._report_expiry(link, expired)
            if inbox.is_caught_up:
                self._redeliveries.catch_up()
                if link.is_stream and self._offset.is_unverified:
                    self._read_by_time(link)
                    return
                self._offset.catch_up(self._now())
            is_drained = inbox.is_caught_up and link.check_for_drops()
            full_at = time.monotonic() if inbox.was_full else full_at
            if is_settled := is_drained or time.monotonic() - full_at > _SETTLING_SECONDS:
                self._gaps.settle()
            position = (link, inbox, [each.tag for each in taken if each.tag is not None])
            is_complete = not self._gaps.missing and self._sessions.is_complete
            yield await self._batch(position, is_caught_up=is_drained and is_complete)
            self._unstored = []
            if is_settled and link.error is None:
                if self._gaps.missing:
                    return
                self._sessions.advance(link, asked_at, is_drained=is_drained)

    async def acknowledge(self, batch: MessageBatch, /) -> None:
        """Let the broker delete the messages.

        The confirmation is not awaited: it may stand behind messages for which the inbox has no room yet.
        """
        if batch.position is None:
            return
        link, inbox, tags = batch.position
        self._offset.commit(len(batch.messages))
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
        self._expiry.close()
        with suppress(DisplacedError, *DATABASE_ERRORS):  # what was saved before the last commit is safe too
            await self._save(self._redeliveries.to_save_at_end())

    def _receive(self, link: Link, inbox: Inbox, delivery: Delivery) -> None:
        if link.error is not None:
            return
        verdict = "next" if delivery.offset is None else self._offset.verify(delivery.offset, delivery.payload)
        if verdict == "replaced":
            self._read_by_time(link)
        elif verdict == "stored":  # not from within a callback of the protocol's library
            asyncio.get_running_loop().call_soon(lambda: None if link.error else link.acknowledge([delivery.tag]))
        else:
            if verdict == "truncated":
                self._lose("stream", _TRUNCATED)
            self._expiry.note_lifetime(delivery.lifetime)
            inbox.put(self._message(delivery), delivery.tag)

    def _read_by_time(self, link: Link) -> None:
        if self._offset.moved_at is None:
            self._lose("stream", _REPLACED)
        else:
            self._report("stream", _OTHER_STREAM)
        self._offset.forget()
        link.fail(_REPLACED, ReconnectError)

    def _message(self, delivery: Delivery) -> Message:
        payload, headers = delivery.payload, header_texts(delivery.headers.items())
        by_offset = None if delivery.offset is None else self._offset.name(delivery.offset, payload)
        if self._settings.drop_equal:
            name = content_id(payload)
        elif given := delivery.message_id or headers.get("document-id") or by_offset:
            name = given
        elif delivery.tag is None:
            name = new_name(payload)
        else:
            self._may_have_redeliveries |= bool(delivery.is_redelivered)
            name = self._redeliveries.name(payload, is_redelivered=delivery.is_redelivered)
        message, _, ignored = self._reader.read(payload, headers, name, place=self._context.memory.source_id)
        for each in ignored:
            if each.kind == "timestamp":
                self._ignored_headers.setdefault(each.kind, f"the time of a message is ignored: {each.message}")
            elif self._settings.obey_stream_header is None:
                self._ignored_headers.setdefault(each.kind, each.message)
        return message._replace(fault=DeadLetter("missing_payload", delivery.fault)) if delivery.fault else message

    async def _batch(self, position: Any = None, *, is_caught_up: bool = False) -> MessageBatch:
        """The unstored messages, once all is saved that must be saved before their commit."""
        self._report_counts()
        await self._save(self._redeliveries.to_save())
        named = {}
        if self._settings.obey_stream_header:
            named, self.other_streams = self._named.note(self._unstored), self._named.names
        warnings = [*self._link_warnings.values(), *self._ignored_headers.values()]
        has_lost, self._has_lost = self._has_lost, False
        return MessageBatch(
            self._unstored, position=position, marks=named, is_caught_up=is_caught_up, follows_loss=has_lost,
            warnings=[*warnings, _SKIPPED] if self._gaps.missing else warnings,
        )  # fmt: skip

    async def _save(self, names: str) -> None:
        """The runner saves a batch's marks after the acknowledgement, but these are needed before the commit."""
        await self._reporter.stored()  # with the new marks, a loss would not be found again
        current = {
            marks.UNCONFIRMED: names,
            marks.SUBSCRIBED: "yes" if self._was_subscribed else "",
            marks.MOVED: "yes" if self._has_moved else "",
            marks.OFFSET: self._offset.to_save() if self._is_stream else "",
            marks.MISSING: self._gaps.to_save(),
            marks.SESSIONS: self._sessions.to_save(),
            marks.LINK: json.dumps(self._notes) if self._notes else "",
        }
        if changed := {key: mark for key, mark in current.items() if mark != self._saved.get(key, "")}:
            store, memory, row = self._context.shared.store, self._context.memory, {"checked_at": self._now()}
            if memory.due_at is None:  # a checked source that is not due would count as no longer followed
                row["due_at"] = row["checked_at"]
            kept = {key: mark for key, mark in changed.items() if mark}
            removed = changed.keys() - kept.keys()
            await self._context.work(sources.save, store, memory.source_id, memory.stream, row, kept, removed)
            self._saved |= changed

    def _lose(self, cause: str, text: str) -> None:
        self._has_lost = True
        self._reporter.event("source-loss", printable(text), cause=printable(cause))

    def _report(self, cause: str, text: str) -> None:
        kind = "source-repeat" if cause in _REPEATS else "source-warning"
        self._reporter.event(kind, printable(text), cause=printable(cause))

    def _report_expiry(self, link: Link, text: str | None) -> None:
        if text and not link.is_stream:
            self._lose("expiry", text)

    def _report_counts(self) -> None:
        if self._gaps.lost:
            self._dropped, self._gaps.lost = self._dropped + self._gaps.lost, 0
            self._lose(
                "dropped",
                f"the broker has skipped {self._dropped:,} packet ids for good, so it has probably dropped as many "
                "messages; raise its limit on a client's queue (max_queued_messages on Mosquitto)",
            )
        if assumed := self._redeliveries.assumed:
            self._redeliveries.assumed = 0
            self._report(
                "assumed",
                f"{assumed:,} messages without an id equal messages that were acknowledged just before a reconnection, "
                "and were dropped as redeliveries. If a publisher can send the same bytes twice, give messages ids",
            )
        if self._redeliveries.uncertain and time.monotonic() >= self._warn_at:
            text = (
                f"{self._redeliveries.uncertain} messages without an id equal earlier ones, and may be redeliveries. "
                "They are published, so subscribers may be notified twice; give messages ids, or set drop_equal"
            )
            if self._may_have_redeliveries:
                self._report("uncertain", text)
            else:  # the first backlog of heartbeats looks like this
                _logger.warning("%s (stream %s): %s", self._context.memory.source_id, self._context.stream, text)
            self._redeliveries.uncertain, self._warn_at = 0, time.monotonic() + _WARNING_SECONDS
