"""`Worker`: delivers the log to one endpoint, in its order, with retries."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from sardonyx.service.clock import Clock
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.channels import Sender
from sardonyx.service.delivery.health import Health
from sardonyx.service.delivery.holding import Holding
from sardonyx.service.delivery.journal import Journal
from sardonyx.service.delivery.log import Entry, Follower, Log
from sardonyx.store.service.delivery.endpoints import Progress
from sardonyx.system.backoff import Backoff

__all__ = ["TOLD_AFTER", "Tell", "Worker"]

_MOST = 100
_REFUSALS = 5
"""How many times an endpoint may refuse a notification before others are tried without it."""
_BACKOFF = Backoff(1, longest=600, jitter=(1, 1.2))
TOLD_AFTER = timedelta(hours=1)
_PAUSED_AFTER = timedelta(days=3)
_IMPLAUSIBLE = timedelta(days=2)
"""An endpoint may ask for a day; where more seems to pass between two tries, the clock was set, or nothing ran."""

_log = logging.getLogger("sardonyx")

Tell = Callable[[str, str, datetime, str], Awaitable[None]]
"""Tells the owner of an endpoint: what happened, to which, since when, and the answer. Saying it again does nothing."""


class Worker:
    """Delivers to one endpoint while it has something for it. In between it needs no task."""

    def __init__(
        self, progress: Progress, log: Log, sender: Sender, clock: Clock, journal: Journal, health: Health,
        tell: Tell, sending: asyncio.Lock, holding: Holding, empty_up_to: int, on_wait: Callable[[str], None],
    ) -> None:  # fmt: skip
        """The worker holds `sending` while it awaits an answer, and notes a delivery before it awaits anything else.

        Up to `empty_up_to` the log has nothing for it. `on_wait` gets its id before it sleeps, after each answer, and
        while it waits for room in its owner's buffer, which endpoints that have not started yet may hold.
        """
        self._on_wait = on_wait
        self._sending = sending
        self._holding = holding
        self.progress = progress
        self.sender = sender
        self._clock = clock
        self._journal = journal
        self._health = health
        self._tell = tell
        self._waiting: list[Entry] = []
        self._ahead: set[int] = set()
        """Numbers after the cursor that the endpoint has already."""
        self._given_up: tuple[int | None, str] | None = None
        """The document of the notification that was just given up: its others are refused for the same reason."""
        self._unanswered: Attempt | None = None
        """An attempt whose message may have reached a person."""
        self._size = _MOST
        self._refused_up_to = 0
        """The last number of the message in which the cause of a refusal is being sought."""
        self._refused_probes: dict[int, int] = {}
        """By number, how often later notifications were refused while the current one was failing."""
        self._withheld_up_to = 0
        """The end of the last message that was dropped because it had matches of stopped alerts."""
        self._follower = log.follow(endpoint=progress.endpoint_id, after=max(progress.cursor, empty_up_to))
        self._follower.needs_documents = sender.sends_documents
        self._follower.with_document = sender.row.with_document

    def when_due(self, call: Callable[[], object]) -> None:
        """Call something once, when `run` has something to do. That may be now, and is never if it is paused."""
        if self.progress.paused_at is not None:
            self.close()
        elif self.progress.gap_up_to is not None:
            call()
        else:
            self._follower.on_news(call)

    async def run(self) -> None:
        """Deliver until nothing waits, the endpoint is paused, or the service ends."""
        follower = self._follower
        while self.progress.paused_at is None:
            await self._back_off(follower)
            if self.progress.gap_up_to is not None:
                await self._deliver_gap(follower, self.progress.gap_up_to)
            elif not await self._deliver(follower):
                return

    def close(self) -> None:
        """Stop following the log; `run` must have ended."""
        self._follower.close()

    async def _back_off(self, follower: Follower) -> None:
        """Wait until the next attempt is due. Meanwhile the owner's other endpoints have this one's share of memory."""
        due_at = self.progress.due_at
        if due_at is not None and timedelta() < due_at - self._clock.now() < _IMPLAUSIBLE:
            self._rest(follower)
            await self._clock.sleep_until(due_at)

    def _rest(self, follower: Follower) -> None:
        follower.rest(self._waiting[0].number if self._waiting else None)
        self._waiting.clear()
        self._on_wait(self.progress.endpoint_id)

    async def _deliver_gap(self, follower: Follower, up_to: int) -> None:
        """Say that older notifications were deleted before they could be delivered."""
        if await self._holding.holds(None, partial(self._rest, follower)):
            return
        attempt = await self._send("gap", up_to=up_to)
        self.progress.tried_up_to = None
        if not attempt.is_taken:
            is_refusal = attempt.outcome.verdict == "refused" and attempt.outcome.wait is None
            if not is_refusal or not await self._takes_another(follower):
                await self._failed(attempt)
                return
            refused = (
                "the endpoint %s refuses the message that notifications up to %d were deleted, but accepts others: %s"
            )
            _log.warning(refused, self.progress.endpoint_id, up_to, attempt)
        self.progress.gap_up_to = None
        self._journal.told_gap(self.progress.endpoint_id, up_to)
        self._arrived(0)

    async def _deliver(self, follower: Follower) -> bool:
        """Send what is next; False if there is nothing."""
        if not self._waiting:
            on_delay = partial(self._on_wait, self.progress.endpoint_id)
            self._waiting.extend(await follower.take(_MOST, waits=False, on_delay=on_delay))
            if not self._waiting:
                return False
        if self._waiting[0].number in self._ahead:
            self._arrived(0)
            return True
        if await self._holding.holds(self._waiting[0], partial(self._rest, follower)):
            return True
        if self._size < _MOST and self._waiting[0].number > self._refused_up_to and self.sender.makes_digests:
            self._size = _MOST  # doubling it with each message would cut the digests of the next days short
        offered, digest = self._batch(), None
        before = min(self._ahead, default=None)
        if offered[0].number <= self._withheld_up_to:
            # If the message could grow, a busy stopped alert would keep it from ever being sent.
            offered = [entry for entry in offered if entry.number <= self._withheld_up_to]
            before = min([self._withheld_up_to + 1, *self._ahead])
        # A notification that may be the cause of refusals is tried alone.
        if self.sender.makes_digests and self._size > 1:
            most_shown = self._size if self._size < _MOST else None
            last, digest = await self._holding.next_message(offered[0], before, most_shown)
            offered = [each for each in offered if each.number <= last]
        if await self._withholds(follower, offered[-1].number if digest is None else digest.last):
            return True
        attempt = await self._send("notifications", notifications=offered, digest=digest)
        self.progress.tried_up_to = None
        count, is_refusal = len(offered[: attempt.outcome.count]), attempt.outcome.verdict == "refused"
        if attempt.is_taken:
            self._given_up = None
            if attempt.last > offered[-1].number:
                self.progress.cursor = attempt.last
                self._waiting.clear()
                follower.skip_to(attempt.last)
            self._arrived(count)
        elif is_refusal and attempt.last > attempt.first:
            # Perhaps because of one of them.
            self._size, self._refused_up_to = max(count // 2, 1), attempt.last
        elif not (is_refusal and await self._goes_on_without(follower, attempt)):
            await self._failed(attempt)
        return True

    async def _withholds(self, follower: Follower, up_to: int) -> bool:
        """Whether the backlog up to a number had matches of stopped alerts. It is then read again without them."""
        if not (self.sender.row.has_stops and await self._holding.withhold_stopped(up_to)):
            return False
        self._withheld_up_to = up_to
        self._rest(follower)
        return True

    def _batch(self) -> list[Entry]:
        """What is sent together. What failed is sent again as it was, so that the endpoint knows it again."""
        if len(self._waiting) == 1:
            return [*self._waiting]
        tried = self.progress.tried_up_to
        batch: list[Entry] = []
        size, most_bytes = 0, self.sender.batch_bytes
        sends_documents = self.sender.sends_documents
        for entry in self._waiting:
            size += 0 if most_bytes is None else entry.size if sends_documents else len(entry.json)
            is_full = len(batch) == self._size or size > (most_bytes or 0)
            if batch and (entry.number in self._ahead or (is_full if tried is None else entry.number > tried)):
                break
            batch.append(entry)
        return batch

    async def _send(self, kind: str, **content: Any) -> Attempt:
        async with self._sending:
            attempt = await self.sender.send(kind, **content)
        self._on_wait(self.progress.endpoint_id)
        self._journal.record(self.progress.endpoint_id, attempt)
        if attempt.is_taken:
            self._health.succeeded(self.progress.endpoint_id)
            unanswered = self._unanswered
            self._unanswered = None
            if unanswered is not None and not attempt.outcome.is_only_copy:
                await self._tell("endpoint-repeat", self.progress.endpoint_id, unanswered.started, str(unanswered))
        elif attempt.status is None and not attempt.outcome.is_unsent and self.sender.makes_digests:
            self._unanswered = attempt  # a program can recognise a repeat by its id, but a person cannot
        return attempt

    def _arrived(self, count: int) -> None:
        progress = self.progress
        while self._waiting and (count > 0 or self._waiting[0].number in self._ahead):
            progress.cursor = self._waiting.pop(0).number
            self._ahead.discard(progress.cursor)
            count -= 1
        self._size = min(2 * self._size, _MOST)
        self._refused_probes.clear()
        progress.attempts, progress.failing_since, progress.due_at = 0, None, None
        self._journal.note(progress)

    async def _goes_on_without(self, follower: Follower, attempt: Attempt) -> bool:
        """Give up a notification that was refused for good; or often, if the endpoint takes one of another document."""
        refused = self._waiting[0]
        is_hopeless = attempt.outcome.is_final or _document(refused) == self._given_up
        if not is_hopeless and not await self._takes_another(follower, refused):
            return False
        self._journal.give_up(self.progress.endpoint_id, refused, attempt)
        self._given_up, self._refused_up_to = _document(refused), 0
        self._arrived(1)
        return True

    async def _takes_another(self, follower: Follower, refused: Entry | None = None) -> bool:
        """After many refusals: whether the endpoint takes a later notification, of another document."""
        if self.progress.attempts + 1 < _REFUSALS:
            return False
        after, document = (follower.position, None) if refused is None else (refused.number, _document(refused))
        # Only refused documents are skipped, so that the accepted ones keep their order.
        entry = await follower.another(after, document, self._ahead, self._refused_probes)
        if entry is None or await self._withholds(follower, entry.number):
            return False
        attempt = await self._send("notifications", notifications=[entry])
        if attempt.is_taken:
            self._ahead.add(entry.number)
        elif attempt.outcome.verdict == "refused":
            self._refused_probes[entry.number] = self._refused_probes.get(entry.number, 0) + 1
        return attempt.is_taken

    async def _failed(self, attempt: Attempt) -> None:
        """Try again later; tell the owner after an hour, and pause after days, unless the channel is at fault."""
        progress, now = self.progress, self._clock.now()
        progress.tried_up_to = attempt.last
        progress.attempts += 1
        begins = progress.failing_since is None or progress.failing_since > now
        if begins or now - (progress.due_at or now) > _IMPLAUSIBLE:
            progress.failing_since = now
        progress.due_at = now + timedelta(seconds=_BACKOFF.seconds(progress.attempts, attempt.outcome.wait))
        since = progress.failing_since or now
        lasted = now - since
        if attempt.outcome.verdict == "gone" or (lasted >= _PAUSED_AFTER and not attempt.outcome.is_channel_fault):
            _log.warning("the endpoint %s is paused: %s", progress.endpoint_id, attempt)
            await self._tell("endpoint-paused", progress.endpoint_id, since, str(attempt))
            progress.paused_at, progress.paused_reason, progress.due_at = now, str(attempt), None
        else:
            self._health.failed(progress.endpoint_id, attempt)
            if lasted >= TOLD_AFTER:
                await self._tell("endpoint-failing", progress.endpoint_id, since, str(attempt))
        self._journal.note(progress)


def _document(entry: Entry) -> tuple[int | None, str]:
    """What a notification is about."""
    return entry.notification.document, entry.notification.document_id
