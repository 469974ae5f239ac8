"""`Worker`: delivers the log to one endpoint, in its order, however long that takes."""

from __future__ import annotations

import asyncio
import logging
import random
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime, timedelta
from typing import Protocol

from sardonyx.service.clock import Clock
from sardonyx.service.connectors.webhook.transport import Answer, Message
from sardonyx.service.delivery.journal import Journal
from sardonyx.service.delivery.log import Entry, Follower, Log
from sardonyx.store.delivery.endpoints import Progress

__all__ = ["Tell", "Transport", "Worker"]

_MOST = 100
_REFUSALS = 5
"""So often an endpoint may refuse a notification before others are tried without it."""
_LONGEST_WAIT = timedelta(minutes=10)
_TOLD_AFTER = timedelta(hours=1)
_PAUSED_AFTER = timedelta(days=3)
_IMPLAUSIBLE = timedelta(days=2)
"""An endpoint may ask for a day; where more seems to pass between two tries, the clock was set, or nothing ran."""

_log = logging.getLogger("sardonyx")

Tell = Callable[[str, str, datetime, str], Awaitable[None]]
"""Tells the owner of an endpoint: what happened, to which, since when, and the answer. Saying it again does nothing."""


class Transport(Protocol):
    """Makes and sends the messages of one endpoint: a webhook or a channel."""

    batch_bytes: int | None
    """The most JSON of notifications in one message."""

    async def compose(self, entries: Sequence[Entry]) -> Message:
        """A message with the first notification, and with as many of the next ones as fit."""

    async def saying(self, kind: str, place: int = 0) -> Message:
        """A `test`, or a `gap` up to some place in the log."""

    async def post(self, message: Message) -> Answer:
        """Send a message. Whatever goes wrong is in the answer."""


class Worker:
    """Delivers to one endpoint until it is paused or cancelled."""

    def __init__(
        self, progress: Progress, log: Log, sender: Transport, clock: Clock, journal: Journal, tell: Tell,
        sending: asyncio.Lock,
    ) -> None:  # fmt: skip
        """The worker holds `sending` while it awaits an answer, and notes a delivery before it awaits anything else."""
        self._sending = sending
        self._progress = progress
        self._log = log
        self._sender = sender
        self._clock = clock
        self._journal = journal
        self._tell = tell
        self._waiting: deque[Entry] = deque()
        self._ahead: set[int] = set()
        """Numbers after the cursor that the endpoint has already."""
        self._given_up: tuple[int | None, str] | None = None
        """The document of the notification that was just given up: its others are refused for the same reason."""
        self._size = _MOST

    async def run(self, empty_up_to: int) -> None:
        """Deliver until the endpoint is paused or the service ends. Up to `empty_up_to` the log has nothing for it."""
        follower = self._log.follow(endpoint=self._progress.endpoint_id, after=max(self._progress.cursor, empty_up_to))
        try:
            while self._progress.paused_at is None:
                await self._back_off(follower)
                if self._progress.gap_up_to is not None:
                    await self._deliver_gap(follower, self._progress.gap_up_to)
                elif not await self._deliver(follower):
                    return
        finally:
            follower.close()

    async def _back_off(self, follower: Follower) -> None:
        """Wait until the next attempt is due. Meanwhile the owner's other endpoints have this one's share of memory."""
        due_at = self._progress.due_at
        if due_at is not None and timedelta() < due_at - self._clock.now() < _IMPLAUSIBLE:
            follower.rest(self._waiting[0].number if self._waiting else None)
            self._waiting.clear()
            await self._clock.sleep_until(due_at)

    async def _deliver_gap(self, follower: Follower, up_to: int) -> None:
        """Say that older notifications were deleted before they could be delivered."""
        message = await self._sender.saying("gap", up_to)
        answer = await self._send(message)
        if not answer.is_taken:
            is_refusal = answer.status not in (None, 429) and answer.wait is None and not answer.is_gone
            if not is_refusal or not await self._takes_another(follower):
                await self._failed(message, answer)
                return
            refused = (
                "the endpoint %s refuses the message that notifications up to %d were deleted, but accepts others: %s"
            )
            _log.warning(refused, self._progress.endpoint_id, up_to, answer)
        self._progress.gap_up_to = None
        self._journal.told_gap(self._progress.endpoint_id, up_to)
        self._arrived(0)

    async def _deliver(self, follower: Follower) -> bool:
        """Send what is next; False at the end of the service."""
        if not self._waiting:
            self._waiting.extend(await follower.take(_MOST))
            if not self._waiting:
                return False
        if self._waiting[0].number in self._ahead:
            self._arrived(0)
            return True
        offered = self._batch()
        message = await self._sender.compose(offered)
        batch = [entry for entry in offered if entry.number <= message.last]
        answer = await self._send(message)
        if answer.is_taken:
            self._given_up = None
            self._arrived(len(batch))
        elif answer.refuses_content and len(batch) > 1:
            # Perhaps because of one of them.
            self._size = len(batch) // 2
        elif not (answer.refuses_content and await self._goes_on_without(follower, answer)):
            await self._failed(message, answer)
        return True

    def _batch(self) -> list[Entry]:
        """What is sent together. What failed is sent again as it was, so that the endpoint knows it again."""
        tried = self._progress.tried_up_to
        batch: list[Entry] = []
        size, most_bytes = 0, self._sender.batch_bytes
        for entry in self._waiting:
            size += 0 if most_bytes is None else len(entry.json)
            is_full = len(batch) == self._size or size > (most_bytes or 0)
            if batch and (entry.number in self._ahead or (is_full if tried is None else entry.number > tried)):
                break
            batch.append(entry)
        return batch

    async def _send(self, message: Message) -> Answer:
        answer = await self._post(message)
        self._progress.tried_up_to = None
        return answer

    async def _post(self, message: Message) -> Answer:
        async with self._sending:
            answer = await self._sender.post(message)
        self._journal.record(self._progress.endpoint_id, message, answer)
        return answer

    def _arrived(self, count: int) -> None:
        progress = self._progress
        while self._waiting and (count > 0 or self._waiting[0].number in self._ahead):
            progress.cursor = self._waiting.popleft().number
            self._ahead.discard(progress.cursor)
            count -= 1
        self._size = min(2 * self._size, _MOST)
        progress.attempts, progress.failing_since, progress.due_at = 0, None, None
        self._journal.note(progress)

    async def _goes_on_without(self, follower: Follower, answer: Answer) -> bool:
        """Give up a notification that was refused often, if the endpoint takes one of another document."""
        refused = self._waiting[0]
        if _document(refused) != self._given_up and not await self._takes_another(follower, refused):
            return False
        self._journal.give_up(self._progress.endpoint_id, refused, answer)
        self._given_up = _document(refused)
        self._arrived(1)
        return True

    async def _takes_another(self, follower: Follower, refused: Entry | None = None) -> bool:
        """After many refusals: whether the endpoint takes a later notification, of another document."""
        further = self._progress.attempts - _REFUSALS + 1
        if further < 0:
            return False
        after, document = (follower.position, None) if refused is None else (refused.number, _document(refused))
        # It may refuse the next ones too: each time a further one is tried.
        entry = await follower.another(after, document, self._ahead, further)
        if entry is None:
            return False
        message = await self._sender.compose([entry])
        answer = await self._post(message)
        if answer.is_taken:
            self._ahead.add(entry.number)
        return answer.is_taken

    async def _failed(self, message: Message, answer: Answer) -> None:
        """Try again later; tell the owner after an hour, and pause after days, unless the channel is at fault."""
        progress, now = self._progress, self._clock.now()
        progress.tried_up_to = message.last
        progress.attempts += 1
        begins = progress.failing_since is None or progress.failing_since > now
        if begins or now - (progress.due_at or now) > _IMPLAUSIBLE:
            progress.failing_since = now
        wait = answer.wait or min(timedelta(seconds=2 ** min(progress.attempts - 1, 20)), _LONGEST_WAIT)
        progress.due_at = now + wait * random.uniform(1, 1.2)  # noqa: S311  so that not all come back at once
        since = progress.failing_since or now
        lasted = now - since
        if answer.is_gone or (lasted >= _PAUSED_AFTER and not answer.is_channel_fault):
            _log.warning("the endpoint %s is paused: %s", progress.endpoint_id, answer)
            await self._tell("endpoint-paused", progress.endpoint_id, since, str(answer))
            progress.paused_at, progress.paused_reason, progress.due_at = now, str(answer), None
        elif lasted >= _TOLD_AFTER:
            await self._tell("endpoint-failing", progress.endpoint_id, since, str(answer))
        self._journal.note(progress)


def _document(entry: Entry) -> tuple[int | None, str]:
    """What a notification is about."""
    return entry.notification.document, entry.notification.document_id
