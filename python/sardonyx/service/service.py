"""`Service`: publish, register, explain and deliver, over one store."""

from __future__ import annotations

import asyncio
import errno
import logging
import shutil
import threading
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import cache, partial
from typing import Any

from sardonyx.broker import Broker
from sardonyx.model import Document
from sardonyx.service.accounts.account import Account
from sardonyx.service.areas.parts import PartSelector
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.apprise.items import item_of
from sardonyx.service.connectors.apprise.sender import Channels
from sardonyx.service.connectors.kafka.cluster import clusters_of, site_of
from sardonyx.service.connectors.kafka.transport import TopicWriters
from sardonyx.service.delivery.dispatcher import Dispatcher
from sardonyx.service.delivery.log import Log
from sardonyx.service.intake.intake import Intake
from sardonyx.service.metrics import Metrics
from sardonyx.service.publishing.notices import Notices
from sardonyx.service.publishing.publisher import Publisher
from sardonyx.service.publishing.recipients import Recipients
from sardonyx.service.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.publishing.tenant_joins import TenantJoins
from sardonyx.service.publishing.upgrade import adopt_stored
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.tenants.budgets import FairMatcher
from sardonyx.service.tenants.keys import Keys, read_key_file
from sardonyx.service.tenants.registry import Tenants
from sardonyx.service.tenants.storage import StorageQuota
from sardonyx.store import match_waiting, notifications, suspension
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.delivery.claim import Claim
from sardonyx.store.delivery.lock import ServiceLock
from sardonyx.store.join_state import JoinMemory
from sardonyx.store.lookup import Lookup
from sardonyx.store.maintenance import retention
from sardonyx.store.maintenance.counting import count_matches, mark_reported, silent
from sardonyx.store.maintenance.opening import open_store, start_id_rule
from sardonyx.store.matching import Matcher, Matches
from sardonyx.store.outbox import Outbox
from sardonyx.store.reading import search
from sardonyx.store.records import Published
from sardonyx.store.waiting import catch_up

__all__ = ["Service"]

_ROOM_BYTES = 100 * 1024 * 1024
"""With less room on the disk nothing is published."""
_RESULT_COPIES_BYTES = 64 * 1024 * 1024
_TICK = timedelta(microseconds=1)
_LONGEST_PAUSE_SECONDS = 30.0
_logger = logging.getLogger("sardonyx")


class Service(Account):
    """One store with its subscriptions in memory, and the operator's account. Its synchronous methods are thread-safe.

    >>> import tempfile
    >>> from sardonyx import Subscription
    >>> async def example(folder):
    ...     service = Service(ServiceSettings(data=folder))
    ...     _ = service.register(Subscription("big", "/order[@total > 100]"))
    ...     published = await service.publish(Document("m1", "<order total='250'/>", "orders"))
    ...     await service.close()
    ...     return published.subscriptions
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     asyncio.run(example(folder))
    ('big',)
    """

    def __init__(
        self, settings: ServiceSettings | None = None, clock: Clock | None = None, *, lock: ServiceLock | None = None
    ) -> None:
        """Open the store, or make it; with its `lock`, claim it before anything is loaded. Raises `SettingsError`."""
        self.settings = settings or ServiceSettings()
        self.clock = clock or Clock()
        read_key_file(self.settings.data / "key")  # refuses the user's own file before the first write
        self.clusters, self.site = clusters_of(self.settings), site_of(self.settings)
        self.disconnected: set[object] = set()
        """The Kafka sources and parts of the site's link that do not work at present."""
        self.exported_up_to: int | None = None
        """With a site, the number of the last document that retention may delete."""
        self.channels = Channels(self.settings, partial(item_of, self.account_of))
        self.settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        url, schema = self.settings.store_url, self.settings.schema_name
        is_own, limit = self.settings.store is None, self.settings.result_copies_bytes
        store = open_store(
            url, schema, is_in_data_folder=is_own, notification_ids=self.settings.broker.notification_ids
        )
        self.store = store
        self.identity = store.identity[:12]
        """Tells it from other services on one Kafka; a standby has the same."""
        self._claim = None if lock is None else Claim(store, self.settings.data, lock)
        # Recorded once it delivers or publishes: another process may be serving, with another rule.
        self._has_new_rule = start_id_rule(store, records=lock is not None)
        self._copies_bytes = _RESULT_COPIES_BYTES if limit is None and is_own else limit
        self._last_arrival = self.clock.now() - _TICK
        search.prepare(self.store)
        self.population = LiveSubscriptions(self.store, self.settings)
        self.tenants = Tenants(store, self.settings, self.clock)
        super().__init__(self, self.tenants.operator)
        self.intake = Intake(self, self.population, self.settings, self._match_envelope)
        self._following, self._followed = threading.Lock(), self.population.index.version
        self.tenant_joins = TenantJoins(store, self.tenants)
        self.notices = Notices(store, self.tenants, self.clock, self._enqueue)
        self.keys = Keys(self.store, self.settings, self.clock)
        self.log = Log(self.store, self.tenants.buffers_of)
        self.metrics = Metrics(self, self.settings.streams, lambda: self.broker, self.log.stalls)
        self.metrics.gauge("sardonyx_event_streams", "Open event streams.", lambda: self.open_streams)
        self.metrics.gauge("sardonyx_disk_free_bytes", "Free space on the disk of the data folder.", self.free_bytes)
        self.metrics.gauge("sardonyx_tenants", "Tenants.", lambda: len(self.tenants))
        self.metrics.gauge(
            "sardonyx_tenant_join_state_bytes", "The state of all tenants' joins.", self.tenant_joins.state_bytes
        )
        suspended = partial(suspension.suspended, store)
        self.metrics.gauge(
            "sardonyx_subscriptions_suspended", "Subscriptions that are suspended.", suspended, reads_store=True
        )
        with_lookups = partial(len, self.population.with_lookups)
        self.metrics.gauge("sardonyx_subscriptions_with_lookups", "Subscriptions with look-ups.", with_lookups)
        held_back = "For how long an open PostgreSQL transaction has held notifications back."
        self.metrics.gauge("sardonyx_log_held_back_seconds", held_back, self.log.held_seconds)
        self.delivery = Dispatcher(
            self.store,
            self.log,
            self.clock,
            self.settings,
            self.notices.about_endpoint,
            self.metrics.answered,
            self.channels,
            TopicWriters(self.clusters, self.identity),
        )
        self.joins = JoinMemory(self.store, self.population.index, self.settings.data / "joins")
        self.joins.restore()
        self._publisher: Publisher = Publisher(self, self._committed, self._copies_bytes)
        self.open_streams: int = 0
        self._free, self._free_until = 0, 0.0
        self.changing_endpoints: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """By tenant's prefix: one's slow name server holds up no other."""
        self._counting = asyncio.Lock()
        self.stood_down = asyncio.Event()
        """Set when delivery stops because another process has taken over."""
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def broker(self) -> Broker:
        """The subscriptions as they are now."""
        return self.population.broker

    @property
    def is_displaced(self) -> bool:
        """Whether another process has taken over. From then on every write raises `SettingsError`."""
        return self._claim is not None and self._claim.is_lost

    def account(self, tenant_id: str | None) -> Account | None:
        """The service as a tenant has it now; for None the service itself. None if there is no such tenant."""
        owner = self.tenants.get(tenant_id)
        return None if owner is None else self if owner is self.owner else Account(self, owner)

    def account_of(self, stored_id: str) -> Account:
        """The account that a subscription or endpoint belongs to."""
        return self.account(self.tenants.owner_of(stored_id).tenant_id) or self

    def claim(self) -> None:
        """Keep other processes from delivering what this one will. Raises `SettingsError` if one does so already."""
        if self._claim is None:
            self._claim = Claim(self.store, self.settings.data)
            self._has_new_rule = start_id_rule(self.store, records=True)
            if self.settings.is_postgresql:
                # Another process may have served since they were loaded.
                self.population.refresh()
                self._publisher.between(self.joins.restore)
                self._follow_tenants(self.tenants.load(self.store))
                self._publisher.between(lambda: self.tenant_joins.reload(()))

    async def keep_claim(self) -> None:
        """Stop delivering if another process took over, as it can after a restart of the database."""
        if self._claim is not None and not self.stood_down.is_set() and not await asyncio.to_thread(self._claim.holds):
            self.stood_down.set()
            _logger.error("another process serves this store now; this one publishes and delivers nothing any more")
            self.log.close()
            with suppress(DisplacedError):
                await self.delivery.stop()

    async def start(self) -> None:
        """Begin to deliver. Raises `SettingsError` as `claim` does."""
        await asyncio.to_thread(self.claim)
        await asyncio.to_thread(adopt_stored, self.references)
        await asyncio.to_thread(self._save_tenant_joins)
        if self.site is not None:  # before the first document, since the first cursor is at the end
            self.exported_up_to = (await asyncio.to_thread(Outbox, self.store)).cursor
        await self.log.start()
        await self.delivery.start()
        assert self._claim is not None
        self._claim.yield_while(self.log.stalls.reason)
        self._tasks = [
            asyncio.create_task(self._log_stalls()),
            asyncio.create_task(self.log.run()),
            # Retried often: after an outage the stall must end before a standby tries the lock.
            asyncio.create_task(_every(0.2, "writing queued notifications", self.write_batches, longest_pause=1)),
            asyncio.create_task(_every(1, "the checkpoint", lambda: asyncio.to_thread(self.store.checkpoint))),
            asyncio.create_task(_every(1, "following subscriptions", lambda: asyncio.to_thread(self._follow))),
            asyncio.create_task(_every(1, "reporting suspensions", self.notices.report_suspensions)),
            asyncio.create_task(_every(5, "matching delayed subscriptions", self.match_waiting)),
            asyncio.create_task(_every(1, "checking the lock", self.keep_claim)),
            asyncio.create_task(_every(60, "counting matches", self.watch)),
            asyncio.create_task(_every(600, "retention and saving state", self.tidy)),
        ]

    async def _log_stalls(self) -> None:
        was_stuck = False
        while True:
            await asyncio.sleep(1)
            reason = self.log.stalls.reason()
            if reason is not None and not was_stuck:
                _logger.error("not ready: %s", reason)
            elif reason is None and was_stuck:
                _logger.warning("delivery is no longer stuck")
            was_stuck = reason is not None

    async def close(self) -> None:
        """Finish what is being written, and save the index for the next start."""
        self.log.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for end in (self._publisher.close, self.delivery.stop, lambda: asyncio.to_thread(self.population.save)):
            try:
                with suppress(DisplacedError):
                    await end()
            except Exception:
                _logger.exception("shutdown could not save everything; the next start recovers it")
        if self._claim is not None:
            self._claim.release()
        self.store.close()

    async def accept(self, documents: Sequence[Document]) -> list[Published]:
        """As `publish_many`, for an account that has checked its right to the streams."""
        if self.free_bytes() < _ROOM_BYTES:
            await asyncio.to_thread(self._check_room)
        if self._has_new_rule:
            self._has_new_rule = start_id_rule(self.store, records=True)
        return await self._enqueue(documents)

    async def _enqueue(
        self, documents: Sequence[Document], also: Mapping[str, Sequence[str]] | None = None
    ) -> list[Published]:
        has_joins = self.joins.is_used or self.tenant_joins.is_used
        return await self._publisher.publish(self._dated(documents) if has_joins else documents, also)

    def _match_envelope(self, documents: Sequence[Document]) -> Matches:
        """Only the envelope, the first, counts against a subscription: its contents do when they are published."""
        version = self.population.index.version

        def withhold(due: dict[str, str]) -> None:
            self.suspend(due, version)
            self.population.refresh()

        fair = FairMatcher(
            self.broker, self.tenants, withhold, counts=lambda _, each: each is documents[0], only_filters=True
        )
        return fair(documents)

    def _committed(self, published: Sequence[Published]) -> None:
        self.log.look()
        self.metrics.published(published)
        self.intake.count(published)

    def _dated(self, documents: Sequence[Document]) -> list[Document]:
        """Documents with the time of their arrival, if they say none: after a restart joins need it again."""
        said, now = self.settings.broker.joins.timestamps or {}, self.clock.now()
        if self._last_arrival - now > self.settings.broker.joins.ahead:
            self._last_arrival = now - _TICK  # the clock was wrong, and has been set back
        dated = list(documents)
        for place, each in enumerate(dated):
            if each.timestamp is None and each.stream not in said:
                # FOLLOWED BY needs a strictly later time.
                self._last_arrival = max(now, self._last_arrival + _TICK)
                dated[place] = replace(each, timestamp=self._last_arrival)
        return dated

    def check(self) -> None:
        """Raise an error if no document can be published, or another process delivers."""
        if self.is_displaced:
            raise DisplacedError
        _ = self.store.version
        self._check_room()

    def _check_room(self) -> None:
        # What is left is for those who wait for their notifications. The file of SQLite never becomes smaller: where
        # old documents were deleted, new ones have room.
        free = self.free_bytes()
        if free < _ROOM_BYTES and free + self.store.reusable_bytes() < _ROOM_BYTES:
            raise OSError(errno.ENOSPC, f"the disk of {self.settings.data} is nearly full")

    def free_bytes(self) -> int:
        """Free space on the disk of the data folder, at most 20 ms old: every publish request asks."""
        if (now := time.monotonic()) >= self._free_until:
            self._free, self._free_until = shutil.disk_usage(self.settings.data).free, now + 0.02
        return self._free

    def refresh(self, prefixes: Iterable[str] = ()) -> None:
        """Match with the subscriptions as they are now, and with the new quotas of some tenants.

        Joins that are new have met no earlier document.
        """
        self.population.refresh()
        self._save_changed_joins()
        self._follow_tenants(prefixes)

    def _follow(self) -> None:
        self.population.follow()
        self._save_changed_joins()
        self._follow_tenants()
        if overdrawn := self.tenant_joins.measure():
            self.suspend(overdrawn, None)
            self.refresh()

    def _follow_tenants(self, prefixes: Iterable[str] = ()) -> None:
        with self._following:
            version, changed = self.population.index.version, set(prefixes)
            if self.tenants and version != self._followed:
                changed.update(self.tenant_joins.changed(self._followed))
            if changed:
                self._publisher.between(lambda: self.tenant_joins.reload(changed))
            self._followed = version

    def _save_tenant_joins(self) -> None:
        for prefixes in self.tenant_joins.unsaved():  # documents are published in between
            self._publisher.between(partial(self.tenant_joins.save, prefixes))
        self._publisher.between(self.tenant_joins.advance)

    def suspend(self, reasons: Mapping[str, str], up_to_version: int | None) -> None:
        """Suspend subscriptions, by stored id, unless they changed after a version. Their tenants get a notice.

        It takes effect at the next `refresh`, which the publishing thread cannot wait for.
        """
        with self.store.writing() as connection:
            suspension.suspend(connection, reasons, self.clock.now(), up_to_version)
        self.notices.has_suspensions = True

    def _save_changed_joins(self) -> None:
        if self.joins.is_outdated:
            self._publisher.between(self.joins.save)

    async def write_batches(self) -> None:
        """Make rows of the notifications of documents that very many subscriptions match."""
        while await self.log.stalls.run("writing queued notifications", notifications.flush_next, self.store):
            self.log.look()

    async def match_waiting(self) -> None:
        """Make the notifications of subscriptions that accept a delay, when it is over."""
        await asyncio.to_thread(self._delayed, match_waiting)
        self.log.look()

    def catch_up(self) -> None:
        """Match the documents that wait for delayed subscriptions now, and hold their notifications."""
        self._delayed(catch_up)

    def _delayed(self, match: Callable[..., object]) -> None:
        """Call `match_waiting` or `catch_up` with this service's rules."""
        delayed = cache(self.all_delayed)  # most calls need none
        selector = PartSelector(lambda name: delayed().get(name), self.tenants.budget)
        recipients = Recipients(self.references, self.population.areas, selector)
        version = self.population.index.version

        def matcher_of(
            broker: Broker, stored_id: Callable[[str], str], counts: Callable[[str, Document], bool]
        ) -> Matcher:
            def withhold(due: dict[str, str]) -> None:
                self.suspend({stored_id(name): reason for name, reason in due.items()}, version)
                broker.unregister(due)

            return FairMatcher(broker, self.tenants, withhold, stored_id, counts)

        def suspend(transaction: Any, due: dict[str, str]) -> None:
            suspension.suspend(transaction, due, self.clock.now(), version)

        quota = StorageQuota(self.tenants, self._copies_bytes, suspend, is_backlog=True) if self.tenants else None
        match(
            self.store,
            self.tenants.confined(recipients.select),
            self.settings.broker,
            result_copies_bytes=self._copies_bytes,
            before_commit=lambda transaction, last: recipients.forward(Lookup(transaction), last),
            matcher_of=matcher_of if self.tenants else None,
            allowance=quota,
        )
        if quota is not None and quota.suspended:
            self.notices.has_suspensions = True

    async def watch(self, *, learnt: bool = False) -> None:
        """Count matches, and tell the owners of subscriptions that nothing matches any more."""
        if self.is_displaced:
            return
        # A second count would take the first for one that was interrupted, and add the same matches again.
        async with self._counting:
            while await asyncio.to_thread(count_matches, self.store, self.log.end, can_wait=not learnt):
                pass
        now = self.clock.now()
        for silence in await asyncio.to_thread(silent, self.store, now, learnt=learnt):
            await self.notices.about_silence(silence)
            await asyncio.to_thread(mark_reported, self.store, silence, now)

    async def tidy(self) -> None:
        """Delete what is too old, look for unusual silence, and save the index."""
        gaps: dict[str, int] = {}
        keep_days = {name: stream.keep_days for name, stream in self.settings.streams.items()}
        try:
            await asyncio.to_thread(
                retention.delete_old, self.store, keep_days, self.clock.now(), gaps, self.exported_up_to
            )
        finally:
            for name in gaps:
                _logger.warning(
                    "retention deleted notifications that the endpoint %s had not received; it is sent a gap", name
                )
                await self.delivery.change(name)
        await self.watch(learnt=True)
        await asyncio.to_thread(self.population.save)
        await asyncio.to_thread(self._publisher.between, self.joins.save)
        await asyncio.to_thread(self._save_tenant_joins)
        self.tenants.strikes.expire()


async def _every(
    seconds: float, name: str, work: Callable[[], Awaitable[object]], longest_pause: float = _LONGEST_PAUSE_SECONDS
) -> None:
    """Do something again and again; an error is logged, and the next time comes, later after each further error."""
    wait, is_first = seconds, True
    while True:
        await asyncio.sleep(wait)
        try:
            await work()
        except DisplacedError:
            return
        except Exception as error:
            wait = max(seconds, min(2 * wait, longest_pause))
            # A database may be away for a night: only the first time says where it happened.
            _logger.error("maintenance failed (%s); retrying in %g s: %s", name, wait, error, exc_info=is_first)
            is_first = False
        else:
            wait, is_first = seconds, True
