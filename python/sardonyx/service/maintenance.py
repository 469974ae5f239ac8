"""`Maintenance`: the work that a service repeats in the background."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from datetime import datetime
from functools import partial

from sardonyx.service.contracts.backoff import Backoff
from sardonyx.service.watching import Watch
from sardonyx.service.wiring import Stages
from sardonyx.store import notifications
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.reading.history import last_document
from sardonyx.store.service.maintenance import retention
from sardonyx.store.service.maintenance.counting import count_matches, mark_reported, silent

__all__ = ["Maintenance"]

_LONGEST_PAUSE_SECONDS = 30.0
_SHORT_BYTES = 200 * 2**20
"""With less room, retention does not wait for its interval. Publishing stops at half of this."""
_SHORT_SECONDS = 30.0
"""The interval of retention while room is short."""
_logger = logging.getLogger("sardonyx")


class Maintenance:
    """For the event loop."""

    def __init__(self, stages: Stages) -> None:
        self._stages, self._store, self._log, self._publishing = stages, stages.store, stages.log, stages.publishing
        self._watch, self._counting = Watch(stages), asyncio.Lock()
        self._was_stuck = False
        self._deleting = asyncio.Lock()
        self._not_before = 0.0
        self._started_at: datetime | None = None
        """The service's start, until retention has run for that time."""

    async def run(
        self, started_at: datetime, keep_claim: Callable[[], Awaitable[None]],
        retry_confirmations: Callable[[], Awaitable[None]],
    ) -> None:  # fmt: skip
        """Repeat each job at its interval, until this is cancelled."""
        self._started_at = started_at
        await asyncio.gather(
            # Retried often: after an outage the stall must end before a standby tries the lock.
            _every(0.2, "writing queued notifications", self.write_batches, longest_pause=1),
            _every(1, "reporting stalls", self._log_stalls),
            _every(1, "the checkpoint", lambda: asyncio.to_thread(self._store.checkpoint)),
            _every(1, "following subscriptions", lambda: asyncio.to_thread(self._publishing.follow)),
            _every(1, "reporting suspensions", self._publishing.notices.report_suspensions),
            _every(1, "reporting the warnings of joins", self.report_join_warnings),
            _every(2, "reporting conditions", self.report_conditions, longest_pause=10),
            _every(5, "matching delayed subscriptions", self.match_waiting),
            _every(1, "firing deadlines", self.fire_deadlines, longest_pause=5),
            _every(1, "checking the lock", keep_claim),
            _every(15, "retrying confirmation requests", retry_confirmations),
            _every(60, "counting matches", self.watch),
            _every(1, "retention", self.make_room),
            _every(600, "retention and saving state", self.tidy),
            return_exceptions=True,  # so that a cancelled run ends only when all jobs have
        )

    async def _log_stalls(self) -> None:
        reason = self._log.stalls.reason()
        if reason is not None and not self._was_stuck:
            _logger.error("not ready: %s", reason)
        elif reason is None and self._was_stuck:
            _logger.warning("delivery is no longer stuck")
        self._was_stuck = reason is not None

    async def write_batches(self) -> None:
        """Make rows of the notifications of documents that very many subscriptions match."""
        while await self._log.stalls.run("writing queued notifications", notifications.flush_next, self._store):
            self._log.look()

    async def match_waiting(self) -> None:
        """Make the notifications of subscriptions that accept a delay, when it is over."""
        async with self._log.releasing:
            await asyncio.to_thread(self._publishing.delayed.match_waiting)
        self._log.look()

    async def fire_deadlines(self) -> None:
        """Make the notifications of joins that are due because time has passed."""
        if not self._stages.is_displaced:
            await self._publishing.pass_time(partial(asyncio.get_running_loop().call_soon_threadsafe, self._log.look))

    async def report_join_warnings(self) -> None:
        """Tell the owners of joins of the warnings about these joins."""
        if not self._stages.is_displaced:
            await self._publishing.report_warnings()

    async def report_conditions(self) -> None:
        """Look for faults, and publish the notices that are due."""
        if not self._stages.is_displaced:
            try:
                await self._watch.look()
            finally:
                await self._publishing.report_conditions()

    async def close(self) -> None:
        """Record that the service has stopped in order."""
        await asyncio.to_thread(self._watch.close)

    async def watch(self, *, learnt: bool = False) -> None:
        """Count matches, and tell the owners of subscriptions that nothing matches any more."""
        if self._stages.is_displaced:
            return
        # A second count would take the first for one that was interrupted, and add the same matches again.
        async with self._counting:
            while await asyncio.to_thread(count_matches, self._store, self._log.end, can_wait=not learnt):
                pass
        now = self._stages.clock.now()
        for silence in await asyncio.to_thread(silent, self._store, now, learnt=learnt):
            await self._publishing.notices.about_silence(silence)
            await asyncio.to_thread(mark_reported, self._store, silence, now)

    async def tidy(self) -> None:
        """Delete what is too old, look for unusual silence, and save the index."""
        await self._delete_old(self._stages.clock.now())
        await self.watch(learnt=True)
        await asyncio.to_thread(self._publishing.save)
        self._stages.tenants.strikes.expire()

    async def make_room(self) -> None:
        """Run retention ahead of its interval: at the start, and while room is short."""
        if self._stages.is_displaced:
            return
        if (started_at := self._started_at) is not None:
            self._started_at = None
            # What has expired while the service was down gets the time until the next run to be delivered.
            await self._delete_old(started_at, is_start=True)
        if time.monotonic() >= self._not_before and await asyncio.to_thread(self._is_room_short):
            await self._delete_old(self._stages.clock.now())
            self._not_before = time.monotonic() + _SHORT_SECONDS

    def _is_room_short(self) -> bool:
        free = self._publishing.free_bytes()
        return free < _SHORT_BYTES and free + self._store.reusable_bytes() < _SHORT_BYTES

    async def _delete_old(self, now: datetime, *, is_start: bool = False) -> None:
        stages = self._stages
        gaps: dict[str, int] = {}
        try:
            async with self._deleting:
                up_to, keep_days = await asyncio.to_thread(self._deletable), self._publishing.population.keep_days
                await asyncio.to_thread(
                    retention.delete_old, self._store, keep_days, now, gaps, up_to,
                    is_start=is_start, is_disk_full=self._publishing.free_bytes() < _SHORT_BYTES,
                )  # fmt: skip
        finally:
            for name in gaps:
                _logger.warning(
                    "retention deleted notifications that the endpoint %s had not received; it is sent a gap", name
                )
                await stages.delivery.change(name)

    def _deletable(self) -> int | None:
        """The number of the last document that retention may delete; None for all.

        After a crash, joins are given the documents since their snapshot again, and a deleted one would seem absent.
        """
        exported = self._stages.exported_up_to
        if not self._publishing.deadlines.is_used:
            return exported
        last = last_document(self._store)
        try:
            self._publishing.save_joins()
        except (OSError, *DATABASE_ERRORS) as error:  # on a full disk, only retention makes room
            _logger.error("the state of joins cannot be saved before retention: %s", getattr(error, "orig", error))
            return exported
        return last if exported is None else min(last, exported)


async def _every(
    seconds: float, name: str, work: Callable[[], Awaitable[object]], longest_pause: float = _LONGEST_PAUSE_SECONDS
) -> None:
    """Do something again and again; an error is logged, and the next time comes, later after each further error."""
    backoff, failures, wait = Backoff(2 * seconds, max(seconds, longest_pause)), 0, seconds
    while True:
        await asyncio.sleep(wait)
        try:
            await work()
        except DisplacedError:
            return
        except Exception as error:
            failures += 1
            wait = backoff.seconds(failures)
            # A database may be away for a night: only the first time says where it happened.
            _logger.error("maintenance failed (%s); retrying in %g s: %s", name, wait, error, exc_info=failures == 1)
        else:
            failures, wait = 0, seconds
