"""`Holding`: keeps an endpoint's messages back until its schedule allows them, and says which make up a digest."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial

from sardonyx.service.clock import Clock
from sardonyx.service.contracts.transports import Digest
from sardonyx.service.delivery.digests import read
from sardonyx.service.delivery.journal import Journal
from sardonyx.service.delivery.log import Entry, Log
from sardonyx.service.schedules import Schedule
from sardonyx.store import Store
from sardonyx.store.service.delivery import digests, readers
from sardonyx.store.service.delivery.endpoints import Progress

__all__ = ["Holding"]

_LONGEST_SLEEP = timedelta(minutes=5)
"""Timers stand still while the machine is suspended, and do not follow a clock that is set."""
_LONG_BACKLOG = 101
"""More than one message may have otherwise."""
_URGENT = 100
_STEP = "reading an endpoint's backlog"


class Holding:
    """Belongs to one worker, and owns `held_until` and `digest_up_to` of its progress.

    Held notifications stay in the log. When they are due follows from the time of the oldest, so a restart changes
    nothing, and a digest whose time passed during downtime is sent at once.
    """

    def __init__(
        self, schedule: Schedule, progress: Progress, store: Store, log: Log, clock: Clock, journal: Journal
    ) -> None:
        self._schedule, self._progress, self._store = schedule, progress, store
        self._log, self._clock, self._journal = log, clock, journal
        self._last_due = datetime.min.replace(tzinfo=UTC)
        """The time of the last digest. What was made before it, but committed after it, waits for the next."""

    async def holds(self, first: Entry | None, rest: Callable[[], None]) -> bool:
        """If the next notification, or for None a gap, may not be sent yet: call `rest`, wait, and return True."""
        progress, schedule = self._progress, self._schedule
        if not (schedule.digest_at or schedule.quiet_hours or progress.held_until):
            return False
        since = None
        if first is not None and not self._is_released(first):
            since = min(max(first.notification.notified_at, self._last_due), self._clock.now())
        del first  # it may be large
        has_waited = False
        while (until := schedule.next_delivery(since, now := self._clock.now())) > now:
            if not has_waited:
                has_waited = True
                rest()
            if until != progress.held_until:
                progress.held_until = until
                self._journal.note(progress)
            await self._clock.sleep_until(min(until, now + _LONGEST_SLEEP))
        if since is not None if schedule.digest_at else progress.held_until is not None:
            progress.digest_up_to = await self._log.settled_end()
            if since is not None:
                self._last_due = schedule.next_delivery(since, since)
        elif progress.held_until is None:
            return False
        progress.held_until = None
        self._journal.note(progress)
        return has_waited

    async def withhold_stopped(self, up_to: int) -> bool:
        """Take the matches of stopped alerts out of the backlog, up to a number; returns whether there were any."""
        backlog = (self._store, self._progress.endpoint_id, self._progress.cursor)
        return await self._log.stalls.run(_STEP, readers.withhold, *backlog, up_to)

    def _is_released(self, entry: Entry) -> bool:
        return entry.number <= (self._progress.digest_up_to or 0)

    async def next_message(self, first: Entry, before: int | None, most_shown: int | None) -> tuple[int, Digest | None]:
        """The highest number that the message beginning with a notification may cover, and its digest if it is one.

        Notifications that were held or delayed are a digest, and so is a long backlog. It ends `before` a number.
        """
        progress, after, run = self._progress, first.number - 1, self._log.stalls.run
        backlog = (self._store, progress.endpoint_id, after)
        # What failed is sent again as it was.
        limits = [each for each in (progress.tried_up_to, None if before is None else before - 1) if each is not None]
        end = max(first.number, min([self._log.end, *limits]))
        delayed = await run(_STEP, digests.numbers, *backlog, end, delayed=True, limit=1)
        is_delayed = delayed == [first.number]
        if is_delayed and not self._is_released(first):
            await self._log.settled_end()
            last = await run(_STEP, digests.last_delayed, *backlog)
            await self._log.reach(last)
            progress.digest_up_to = last
        if self._is_released(first):
            end, least = min([progress.digest_up_to or 0, *limits]), 2
        else:
            end, least = delayed[0] - 1 if delayed else end, _LONG_BACKLOG
        count, last = await run(_STEP, digests.extent, *backlog, end) if end - after >= least else (0, end)
        if count < least:
            return max(end, first.number), None
        # After a refusal the order is that of the log, in which the notification at fault is sought.
        has_urgent = is_delayed and most_shown is None
        urgent = await run(_STEP, digests.numbers, *backlog, last, delayed=False, limit=_URGENT) if has_urgent else []
        return last, Digest(count, last, partial(read, *backlog, last, urgent), most_shown, frozenset(urgent))
