"""`Maintenance`: the work that a service repeats in the background."""

from __future__ import annotations

import asyncio
import logging
import math
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from datetime import datetime, timedelta
from functools import partial
from zoneinfo import ZoneInfo

from sardonyx.service.delivery.failure_log import FailureLog
from sardonyx.service.notices.quiet_streams import QuietStreams
from sardonyx.service.notices.retention import report_holders, report_shortened
from sardonyx.service.watching import Watch
from sardonyx.service.wiring import Stages
from sardonyx.store import notifications
from sardonyx.store.db.failures import DATABASE_ERRORS, failure_of
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.joins.join_windows import JoinWindows
from sardonyx.store.joins.late_joins import LateJoins
from sardonyx.store.service.counters import periods
from sardonyx.store.service.counters.writing import CounterWriter
from sardonyx.store.service.maintenance import retention
from sardonyx.store.service.maintenance.counting import count_matches, mark_reported, silent
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.service.maintenance.owed import Owed
from sardonyx.store.service.maintenance.window_quotas import WindowQuotas
from sardonyx.system.backoff import Backoff

__all__ = ["Maintenance"]

_LONGEST_PAUSE_SECONDS = 30.0
_SHORT_BYTES = 200 * 2**20
"""With less room, retention does not wait for its interval. Publishing stops at half of this."""
_SHORT_SECONDS = 30.0
"""The interval of retention while room is short."""
_RUN_SECONDS = 120.0
"""A longer run of retention is resumed with a new time, so that one stream's backlog delays no other work."""
_BEHIND_SECONDS = 1800
"""The operator is told when retention has not finished for so long."""
_SLOW = "Look for locks and load on the database. On PostgreSQL, raise retention_connections or run fewer Spark tasks"
_UNSAVED = "The join state cannot be saved, so the documents since its last snapshot are kept. The log has the cause"
_INDEX_SECONDS = 10
_UNCOUNTED_ROWS = 1000
"""A page counts so many rows itself. Fewer are added to the counters of the charts only before retention."""
_LISTED_STREAMS = 5
_logger = logging.getLogger("sardonyx")


class Maintenance:
    """For the event loop."""

    def __init__(self, stages: Stages) -> None:
        self._stages, self._store, self._log, self._publishing = stages, stages.store, stages.log, stages.publishing
        self._joins = stages.joins
        self._watch, self._counting = Watch(stages), asyncio.Lock()
        self._zone = ZoneInfo(stages.settings.time_zone)
        self._quiet_streams = QuietStreams(stages.store, stages.publishing.conditions, stages.clock, self._zone)
        self._counters = CounterWriter(stages.store)
        self._writing_counters = asyncio.Lock()
        self._was_stuck = False
        self._deleting = asyncio.Lock()
        self._owed = Owed()
        self._join_windows = JoinWindows(stages.store, stages.settings.broker.joins)
        self._window_quotas = WindowQuotas(stages.store)
        self._not_before = 0.0
        self._started_at: datetime | None = None
        """The service's start, until retention has run for that time."""
        self._behind_since: float | None = None
        """The monotonic time of the first run of retention since the last one that finished."""
        self._why_behind, self._must_resume = _SLOW, False
        self._reporter = stages.publishing.conditions.about()
        description = "For how long retention has been running or failing without finishing."
        stages.metrics.gauge("sardonyx_retention_behind_seconds", description, self._behind_seconds)

    async def run(
        self, started_at: datetime, keep_claim: Callable[[], Awaitable[None]],
        retry_confirmations: Callable[[], Awaitable[None]], watch_rules: Callable[[], Awaitable[None]],
    ) -> None:  # fmt: skip
        """Repeat each job at its interval, until this is cancelled."""
        self._started_at = started_at
        every = partial(_every, failure_log=self._log.failures)
        await asyncio.gather(
            # Retried often: after an outage the stall must end before a standby tries the lock.
            every(0.2, "writing queued notifications", self.write_batches, longest_pause=1),
            every(1, "reporting stalls", self._log_stalls),
            every(1, "checking the database", self._log.failures.check_recovery, longest_pause=2),
            every(1, "the checkpoint", lambda: asyncio.to_thread(self._store.checkpoint)),
            every(1, "following subscriptions", lambda: asyncio.to_thread(self._publishing.follow)),
            every(1, "reporting suspensions", self._publishing.notices.report_suspensions),
            every(1, "reporting the warnings of joins", self.report_join_warnings),
            every(2, "reporting conditions", self.report_conditions, longest_pause=10),
            every(5, "matching delayed subscriptions", self.match_waiting),
            every(1, "firing deadlines", self.fire_deadlines, longest_pause=5),
            every(1, "firing deadlines", self.keep_ledgers, longest_pause=5),
            every(1, "rebuilding joins", self.rebuild_joins),
            every(1, "checking the lock", keep_claim),
            every(15, "retrying confirmation requests", retry_confirmations),
            every(15, "watching rules", watch_rules),
            every(_INDEX_SECONDS, "indexing documents", self.index_documents),
            every(2, "counting for the charts", partial(self.update_counters, _UNCOUNTED_ROWS)),
            every(60, "merging the counters of the charts", self.merge_counters),
            every(60, "counting matches", self.watch),
            every(1, "retention", self.make_room),
            every(600, "retention and saving state", partial(self.tidy, _RUN_SECONDS)),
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
            await self._joins.pass_time(partial(asyncio.get_running_loop().call_soon_threadsafe, self._log.look))

    async def keep_ledgers(self) -> None:
        """Let the rules for missing payments read the new documents, and report the invoices that are due."""
        while not self._stages.is_displaced and await asyncio.to_thread(self._stages.ledgers.step):
            self._log.look()

    async def rebuild_joins(self) -> None:
        """Rebuild the state of edited joins, as far as their tenants' CPU time allows."""
        has_more = True
        while has_more and self._joins.status.has_joins and not self._stages.is_displaced:
            has_more = await asyncio.to_thread(self._joins.rebuild)

    async def index_documents(self) -> None:
        """Extend the index of the page Documents, unless the room that is left is needed for publishing."""
        if not self._stages.is_displaced and not await asyncio.to_thread(self._is_room_short):
            await self._stages.document_index.catch_up()

    async def update_counters(self, min_rows: int = 1) -> None:
        """Add to the counters of the charts from each table in which at least so many rows wait."""
        if not self._stages.is_displaced:
            async with self._writing_counters:
                await _run_steps(self._counters.steps(periods.first_kept_minute(self._stages.clock.now()), min_rows))

    async def merge_counters(self) -> None:
        """Merge the older counters of the charts into hours, and delete those that have expired."""
        if not self._stages.is_displaced:
            await _run_steps(periods.tidy_steps(self._store, self._stages.clock.now(), self._zone))

    async def report_join_warnings(self) -> None:
        """Tell the owners of joins of the warnings about these joins."""
        if not self._stages.is_displaced:
            await self._joins.report_warnings()

    async def report_conditions(self) -> None:
        """Look for faults, and publish the notices that are due."""
        if not self._stages.is_displaced:
            if self._behind_seconds() > _BEHIND_SECONDS:
                text = f"Expired documents are not deleted in time, so the store grows. {self._why_behind}"
                self._reporter.begin("retention-behind", text, after=timedelta())
            try:
                await self._watch.look()
            finally:
                await self._publishing.report_conditions()

    async def close(self) -> None:
        """Record that the service has stopped in order."""
        await asyncio.to_thread(self._watch.close)

    async def watch(self, *, learnt: bool = False) -> None:
        """See `Service.watch`."""
        if self._stages.is_displaced:
            return
        await self._count_matches(can_wait=not learnt)
        now = self._stages.clock.now()
        for silence in await asyncio.to_thread(silent, self._store, now, learnt=learnt):
            await self._publishing.notices.about_silence(silence)
            await asyncio.to_thread(mark_reported, self._store, silence, now)
        await asyncio.to_thread(self._quiet_streams.check)
        await self._stages.stops.tidy()

    async def _count_matches(self, *, can_wait: bool) -> None:
        if self._stages.is_displaced:
            return
        # A second count would take the first for one that was interrupted, and add the same matches again.
        async with self._counting:
            while await asyncio.to_thread(count_matches, self._store, self._log.end, can_wait=can_wait):
                pass

    async def tidy(self, seconds: float = math.inf) -> None:
        """Delete what is too old, for about `seconds` at most, look for unusual silence, and save the index."""
        await self._delete_old(self._stages.clock.now(), seconds)
        await self._count_matches(can_wait=False)
        await self.watch()
        await asyncio.to_thread(self._publishing.save)
        await asyncio.to_thread(self._stages.ledgers.tidy)
        self._stages.tenants.strikes.expire()

    async def make_room(self) -> None:
        """Run retention ahead of its interval: at the start, while it has a backlog, and while room is short."""
        if self._stages.is_displaced:
            return
        if (started_at := self._started_at) is not None:
            self._started_at = None
            # Readers may poll until the next run for notifications that have expired while the service was down.
            await self._delete_old(started_at, _RUN_SECONDS, is_start=True)
        if self._must_resume:
            await self._delete_old(self._stages.clock.now(), _RUN_SECONDS, is_resumed=True)
        if time.monotonic() >= self._not_before and await asyncio.to_thread(self._is_room_short):
            await self._delete_old(self._stages.clock.now(), _RUN_SECONDS)
            self._not_before = time.monotonic() + _SHORT_SECONDS

    def _is_room_short(self) -> bool:
        free = self._publishing.free_bytes()
        return free < _SHORT_BYTES and free + self._store.reusable_bytes() < _SHORT_BYTES

    def _behind_seconds(self) -> float:
        since = self._behind_since
        return 0.0 if since is None else time.monotonic() - since

    async def _delete_old(
        self, now: datetime, seconds: float, *, is_start: bool = False, is_resumed: bool = False
    ) -> None:
        """Run retention, and note whether it has caught up."""
        async with self._deleting:
            began = time.monotonic()
            self._behind_since = self._behind_since or began
            try:
                unfinished = await self._run_retention(now, seconds, is_start, is_resumed)
            except Exception as error:
                cause = str(getattr(error, "orig", error)).partition("\n")[0]
                self._why_behind = f"Retention fails: {cause}"
                # The streams that have not failed may have a backlog.
                self._must_resume = not is_start and time.monotonic() - began >= seconds
                raise
            self._must_resume = bool(unfinished) and not is_start
            if unfinished:
                self._why_behind = f"Streams with a backlog include {', '.join(unfinished[:_LISTED_STREAMS])}. {_SLOW}"
            else:
                self._behind_since, self._why_behind = None, _SLOW
                if not is_start:  # that run leaves the documents that readers may ask for
                    self._reporter.end("retention-behind", cause="")

    async def _run_retention(self, now: datetime, seconds: float, is_start: bool, is_resumed: bool) -> list[str]:
        stages, stop = self._stages, threading.Event()
        gaps: dict[str, int] = {}
        try:
            is_counted = await self._count_before_retention()
            late_joins = await asyncio.to_thread(LateJoins, self._store)
            up_to = await asyncio.to_thread(self._deletable, late_joins)
            keep_days = dict(self._publishing.population.keep_days)  # another thread may add a stream
            quotas = self._backlog_bytes()
            limits = await asyncio.to_thread(self._limits, keep_days, now, quotas)
            unfinished = await asyncio.to_thread(
                retention.delete_old, self._store, keep_days, now, gaps, up_to, spared=late_joins.documents,
                is_start=is_start, is_disk_full=self._publishing.free_bytes() < _SHORT_BYTES, is_resumed=is_resumed,
                connections=stages.settings.retention_connections, seconds=seconds, stop=stop,
                keeps_uncounted=is_counted, joins=limits.joins, backlog_bytes=quotas, owed=self._owed,
            )  # fmt: skip
            if not unfinished:
                await asyncio.to_thread(
                    report_holders, self._store, self._publishing.conditions, limits, self._owed, stages.exported_up_to
                )
            return unfinished
        finally:
            stop.set()  # after a cancellation, the thread would hold up the end of the process
            for name, last in gaps.copy().items():
                self._watch.report_loss(name, last)
            for name in list(gaps):
                await stages.delivery.change(name)

    def _limits(self, keep_days: dict[str, float | None], now: datetime, quotas: dict[str, int]) -> Limits:
        joins = self._join_windows.read(now, self._joins.status.stream_sets()) if any(keep_days.values()) else []
        limits, losers = self._window_quotas.shorten(Limits(keep_days, now, joins), quotas)
        report_shortened(self._publishing.conditions, losers)
        return limits

    def _backlog_bytes(self) -> dict[str, int]:
        owners = map(self._stages.tenants.get, self._stages.tenants)
        return {owner.scope.prefix: owner.quotas.backlog_bytes for owner in owners if owner and owner.quotas}

    async def _count_before_retention(self) -> bool:
        """Update the counters of the charts. Returns False on a full disk, where only retention makes room."""
        try:
            await self.update_counters()
        except DATABASE_ERRORS as error:
            if failure_of(error) != "disk_full":
                raise
            _logger.error("the disk is full, so the charts may lack documents that retention deletes now")
            return False
        return True

    def _deletable(self, late_joins: LateJoins) -> int | None:
        """The number of the last document that retention may delete; None for all.

        After a crash, joins are given the documents since their snapshot again, and a deleted one would seem absent.
        Joins without deadlines need a new snapshot too if a queue may have given them expired documents.
        """
        exported = self._stages.exported_up_to
        status = self._joins.status
        if not (status.has_deadlines or (status.has_joins and late_joins.has_queued_documents)):
            self._reporter.end("retention-behind", cause="snapshot")
            return exported
        try:
            self._joins.save()
        except (OSError, *DATABASE_ERRORS) as error:  # on a full disk, only retention makes room
            _logger.error("the state of joins cannot be saved before retention: %s", getattr(error, "orig", error))
            late_joins.fall_back_to(status.saved_positions())
            self._reporter.begin(
                "retention-behind", _UNSAVED, cause="snapshot", after=timedelta(seconds=_BEHIND_SECONDS)
            )
        else:
            self._reporter.end("retention-behind", cause="snapshot")
        return late_joins.last_document if exported is None else min(late_joins.last_document, exported)


async def _run_steps(steps: Iterator[bool]) -> None:
    """Take each step on a thread, so that a cancellation waits for one step at most."""
    while await asyncio.to_thread(next, steps, False):
        pass


async def _every(
    seconds: float, name: str, work: Callable[[], Awaitable[object]], longest_pause: float = _LONGEST_PAUSE_SECONDS,
    *, failure_log: FailureLog,
) -> None:  # fmt: skip
    """Do something again and again; an error is logged, and the next time comes, later after each further error."""
    backoff, failures, wait = Backoff(2 * seconds, max(seconds, longest_pause)), 0, seconds
    while True:
        await asyncio.sleep(wait)
        try:
            await work()
        except DisplacedError:
            return
        except Exception as error:  # noqa: BLE001  it is logged
            failures += 1
            wait = backoff.seconds(failures)
            message = f"maintenance failed ({name}); retrying in {wait:g} s"
            failure_log.report(error, message, with_traceback=failures == 1)
        else:
            failures, wait = 0, seconds
