"""`Joins`: the one way in which the rest of the service runs joins."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial

from sardonyx.joins.output import TIME_WARNINGS, JoinWarning
from sardonyx.model import Document
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.publishing.transactions import PublishSession
from sardonyx.service.clock import Clock
from sardonyx.service.joins.admission import Admission
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.engines.operator_joins import OperatorJoins
from sardonyx.service.joins.engines.tenant_joins import TenantJoins
from sardonyx.service.joins.hooks import Hooks
from sardonyx.service.joins.rebuilds import Rebuilds
from sardonyx.service.joins.stamping import Stamped, Stamper
from sardonyx.service.joins.status import JoinStatus
from sardonyx.service.joins.stored import StoredDocuments
from sardonyx.service.joins.time.input_reports import BatchProgress
from sardonyx.service.joins.time.outages import Outages, SourceProgress
from sardonyx.service.joins.time.pacing import Pacing
from sardonyx.service.joins.time.read_order import ReadOrder
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.joins.timers import Timers
from sardonyx.service.notices.notices import Notices
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError, fence_of
from sardonyx.store.details import Outage
from sardonyx.store.joins import join_periods, join_rebuilds
from sardonyx.store.refusals import around_refusals
from sardonyx.store.service.pipelines import Unjoined
from sardonyx.system.serial_thread import SerialThread

__all__ = ["Joins"]

_REBUILD_SECONDS = 0.5
"""How long a registration waits for replays, so that a small one is finished when the caller gets its answer."""


class Joins:
    """Runs the joins of the operator and of all tenants.

    New documents pass through `stamp` on the event loop. For each transaction that publishes them, `admit` gives the
    publisher an `Admission`, through which the documents open and close deadlines. Background jobs call `pass_time`,
    which writes a notification for each deadline that is due. They also call `rebuild`, `save` and the two `report_`
    methods. `status` answers questions.

    All states change on the publishing thread, and therefore in the order of the log. Call the coroutines on the event
    loop, and `admit` on the publishing thread. The other methods are thread-safe, and may block.
    """

    def __init__(
        self,
        population: LiveSubscriptions,
        tenants: Tenants,
        session: PublishSession,
        notices: Notices,
        thread: SerialThread,
        clock: Clock,
        hooks: Hooks,
    ) -> None:
        """Load the joins, and restore their states from the last snapshots and the documents after them."""
        store = population.store
        settings = tenants.settings
        broker_settings = population.broker.settings
        conditions = notices.conditions
        self._population = population
        self._tenants = tenants
        self._notices = notices
        self._thread = thread
        self._clock = clock
        self._hooks = hooks

        self._tenant_joins = TenantJoins(store, tenants, clock, self._is_excused)
        session.suspender.include(self._tenant_joins)
        folder = settings.data / "joins"
        self._operator_joins = OperatorJoins(store, population.index, folder, clock.now)
        self._operator_joins.restore()
        self._deadlines = deadlines = Deadlines(self._operator_joins, self._tenant_joins, broker_settings)

        outages = Outages(self._source_progress, lambda: hooks.sources().progress_of_tenants())
        retry_seconds = settings.publisher_retry_seconds
        self._timekeeper = Timekeeper(store, deadlines, outages, broker_settings.joins, clock, retry_seconds)
        self._pacing: Pacing = Pacing(store, settings, deadlines, self._timekeeper, conditions)
        self._read_order = ReadOrder(population, tenants, deadlines, self._timekeeper, conditions, clock)
        self._stamper = Stamper(settings.broker.joins, clock, self._read_order.notes)

        self._commits = JoinCommits(
            population, session, deadlines, self._timekeeper, self._read_order, clock, hooks.count_notifications
        )
        self._timers = Timers(self._commits)
        self._stored = StoredDocuments(self._commits, self._timers, self._pacing)
        self._rebuilds = Rebuilds(tenants, self._commits, self._stored, conditions)
        self.status = JoinStatus(settings, deadlines, self._timekeeper, self._read_order)

        self._passing_time = asyncio.Lock()
        self._has_due = False
        self._stalled: Sequence[Outage] = ()
        self._unreported: set[JoinWarning] = set()
        self._following = threading.Lock()
        self._followed_version = population.index.version

    def _source_progress(self) -> Sequence[SourceProgress]:
        return self._hooks.sources().progress(self._tenant_joins.owners())

    def _is_excused(self, owner: str) -> bool:
        return self._pacing.is_excused(owner)

    def take_over(self) -> None:
        """Load the states and the tenants that another process has left in a PostgreSQL store."""
        self._thread.call(self._operator_joins.restore)
        self._thread.call(self._commits.sample_copies.invalidate)
        self._follow_tenants(self._tenants.load(self._population.store))
        self._thread.call(lambda: self._tenant_joins.reload(()))

    def start(self) -> None:
        """Start counting time, once this process has claimed the store. The time since its last run was downtime."""
        self._save_tenant_joins()
        self._note_paused_joins()
        with suppress(DisplacedError):  # a displaced service joins no further document
            join_periods.begin(self._population.store, self._population.broker.settings.joins)
        self._read_order.notes.resume()
        undated = dict.fromkeys(self._population.streams.by_arrival, False)  # the last run may have had other clocks
        self._thread.call(partial(self._timekeeper.pauses.note_documents, undated))
        self._thread.call(self._timekeeper.start)
        self._thread.call(partial(self._pacing.start, self._clock.now()))

    async def close(self) -> None:
        """Save the states and the uptime, after the last document has been written."""
        await asyncio.to_thread(self._thread.call, self._operator_joins.save)
        engine = self._population.store.engine
        # Without the claim, this process's state may lack documents that the active service has published.
        if engine.dialect.name != "postgresql" or fence_of(engine) is not None:
            for prefixes in self._tenant_joins.unsaved():
                await asyncio.to_thread(self._thread.call, partial(self._tenant_joins.save, prefixes))
        if self._deadlines.needs_outages:
            await asyncio.to_thread(self._thread.call, self._timers.catch_up)
            await asyncio.to_thread(self._thread.call, partial(self._timekeeper.heartbeat, is_last=True))

    async def stamp(self, documents: Sequence[Document], progress: BatchProgress | None = None) -> Stamped:
        """Give undated documents the time of their arrival. `progress` is for the documents of a source.

        Queue the result for publishing at once, so that the documents reach the joins in the order of their stamps.
        """
        if not self._deadlines.has_joins:
            return Stamped(documents, progress=progress)
        return await self._stamper.stamp(documents, progress)

    def admit(self, requests: Sequence[Stamped]) -> Admission:
        """The part that the joins play in one attempt to publish these requests."""
        return Admission(self._commits, self._timers, self._pacing, requests)

    async def join_stored(self, page: Unjoined, backlog_since: datetime | None = None) -> None:
        """Join documents that a pipeline has stored and matched. `backlog_since` is as in `BatchProgress`."""
        page = await self._stamper.stamp_stored(page, backlog_since)
        await self._hooks.run_in_turn(partial(self._stored.join_page, page))

    def reread_progress(self) -> None:
        """Ask the sources for their progress again before the next document is joined. It does not block."""
        self._timekeeper.frontiers.expire()

    async def pass_time(self, wake_delivery: Callable[[], object]) -> None:
        """Fire the deadlines that are due, and join the documents whose wait is over. Call it about once a second.

        `wake_delivery` is called on the publishing thread, after each transaction that may have logged notifications.
        """
        async with self._passing_time:
            is_waiting = self._deadlines.needs_outages or self._timekeeper.queues.owners()
            if not (is_waiting or (self._deadlines.has_joins and self._source_progress())):
                self._timekeeper.rest()
                return
            self._has_due = True
            try:
                while self._has_due:
                    # The time is read before the wait, so the joins get every reply that was accepted by that time.
                    step = partial(self._step, self._clock.now(), self._source_progress(), wake_delivery)
                    await self._hooks.wait_for_accepted()
                    await asyncio.to_thread(self._thread.call, step)
            except Exception:
                self._timekeeper.interrupt()
                raise
            await self._notices.about_stalled_sources(self._stalled)

    def _step(self, now: datetime, progress: Sequence[SourceProgress], wake_delivery: Callable[[], object]) -> None:
        """Advance the time, fire one transaction of due deadlines, and join queued documents."""
        self._hooks.check_room()
        _ = self._population.store.version  # raises while the database is unreachable, which counts as downtime
        self._commits.repair()
        self._timekeeper.tick(now, progress)
        self._stalled = self._timekeeper.stalled(progress)
        self._pacing.tick(now)
        self._timers.report_pauses(now)
        due = self._timekeeper.due(now, progress)
        has_written, self._has_due = around_refusals(partial(self._timers.fire, due))
        if has_written:
            wake_delivery()
        if self._stored.join_queued():
            self._has_due = True
            wake_delivery()
        self._timekeeper.note_overdue()
        self._timekeeper.heartbeat()

    def follow(self, changed_tenants: Iterable[str] = ()) -> None:
        """Apply the subscriptions that the index has loaded, and the new quotas of the tenants with these prefixes.

        New joins see earlier documents only through `rebuild`.
        """
        if self._operator_joins.is_outdated:
            self._thread.call(self._operator_joins.save)
        self._follow_tenants(changed_tenants)

    def _follow_tenants(self, prefixes: Iterable[str]) -> None:
        with self._following:
            version = self._population.index.version
            changed = set(prefixes)
            if self._tenants and version != self._followed_version:
                changed.update(self._tenant_joins.changed(self._followed_version))
            if changed:
                self._thread.call(lambda: self._tenant_joins.reload(changed))
            if version != self._followed_version:
                self._note_paused_joins()
            self._followed_version = version

    def _note_paused_joins(self) -> None:
        with self._population.store.reading() as connection:
            self._deadlines.has_paused_joins = join_rebuilds.has_paused(connection)

    def rebuild(self, *, after_registration: bool = False) -> bool:
        """Continue the replays of joins for one turn, and return whether more can be done.

        `after_registration`, they get a moment longer unless a long replay is under way. Errors of the store and the
        merging of states are then left to the background job.
        """
        if not after_registration:
            return self._rebuild_for(0, merges=True)
        if self._deadlines.has_joins and _REBUILD_SECONDS and not self._rebuilds.is_busy:
            with suppress(OSError, *DATABASE_ERRORS):
                return self._rebuild_for(_REBUILD_SECONDS, merges=False)
        return self._deadlines.has_joins

    def _rebuild_for(self, seconds: float, *, merges: bool) -> bool:
        until = time.monotonic() + seconds
        has_more = self._timekeeper.is_started

        def take_turn() -> None:
            nonlocal has_more
            has_more = self._rebuilds.take_turn(self._followed_version, merges=merges)

        while has_more:
            self._thread.call(take_turn)
            if time.monotonic() >= until:
                break
        return has_more

    def save(self) -> None:
        """Write the states of all joins, so that the next start has little to replay."""
        self._thread.call(self._operator_joins.save)
        self._save_tenant_joins()

    def _save_tenant_joins(self) -> None:
        for prefixes in self._tenant_joins.unsaved():  # documents are published in between
            self._thread.call(partial(self._tenant_joins.save, prefixes))
        self._thread.call(self._tenant_joins.advance)

    async def report_warnings(self) -> None:
        """Tell the operator and the owners of joins what the engines have warned of."""
        for _, engine in self._deadlines.engines():
            while engine.for_operator:
                kind, subject = engine.for_operator.popitem()
                text = TIME_WARNINGS[kind] % subject
                self._notices.conditions.about().event("stream-warning", text, cause=kind, logs=False)
        self._unreported.update(self._deadlines.take_warnings())
        for warning in sorted(self._unreported):
            await self._notices.about_join(warning)
            self._unreported.discard(warning)

    def report_backlogs(self, *, is_last: bool = False) -> None:
        """Tell the owners of joins when a backlog of undated documents may have cost results. Call it often."""
        self._read_order.report(is_last=is_last)
