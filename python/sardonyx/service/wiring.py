"""`Stages`: builds the parts of a service, and connects each to the next."""

from __future__ import annotations

import asyncio
from collections import ChainMap, defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Protocol

from sardonyx.model import Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.clocks import with_clocks
from sardonyx.publishing.remarks import Remarks
from sardonyx.publishing.settings import StreamRules
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.apprise.stored import open_stored
from sardonyx.service.connectors.kafka.cluster import InForce, clusters_of, site_of
from sardonyx.service.connectors.webhook.transport import WebhookTransport
from sardonyx.service.delivery.channels import Channels
from sardonyx.service.delivery.dispatcher import Dispatcher
from sardonyx.service.delivery.facts import FactsReader
from sardonyx.service.delivery.log import Log
from sardonyx.service.delivery.reader_links import LinkSigner
from sardonyx.service.delivery.stops import Stops
from sardonyx.service.intake.intake import Intake
from sardonyx.service.intake.stage import PublishingStage
from sardonyx.service.joins import OpenDeadlines
from sardonyx.service.metrics import Metrics
from sardonyx.service.settings import STORE_FILE, ServiceSettings
from sardonyx.service.sources.added import AddedFeeds
from sardonyx.service.sources.supervisor import Supervisor
from sardonyx.service.tenants.keys import Keys, read_key_file
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import feeds, suspension
from sardonyx.store.columns import has_notified
from sardonyx.store.reading import search
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Backtest, Published, StoredSubscription
from sardonyx.store.scope import EVERYTHING, Scope
from sardonyx.store.service.delivery.claim import Claim
from sardonyx.store.service.delivery.lock import ServiceLock
from sardonyx.store.service.maintenance.opening import open_store

__all__ = ["Ledgers", "Stages", "check_before_opening"]


class Ledgers(Protocol):
    """The ledgers of the rules for missing payments, which are built on the accounts. The methods block."""

    def opening(
        self,
        scope: Scope,
        known: StoredSubscription | None,
        rule: Subscription,
        replay: bool | None,
        with_samples: bool,
    ) -> Callable[[Any], None] | None:
        """The function that begins a rule's ledger in the transaction that saves it; None for other subscriptions."""

    def backtest(self, scope: Scope, draft: Subscription, documents: int, *, with_samples: bool) -> Backtest | None:
        """As `Account.backtest`; None for other drafts."""

    def open_deadlines(self, scope: Scope, subscription_id: str | None, limit: int) -> OpenDeadlines | None:
        """The deadlines of one running rule, or of all in a scope; None if there is no such rule."""

    def left_out(self, subscription: int) -> tuple[bool, Sequence[int]] | None:
        """The fields of `inclusion.LeftOut` for the rule with a number; None for other subscriptions."""

    def include(self, subscription: int) -> bool:
        """Let the rule with a number count the documents that it has `left_out`; False for other subscriptions."""

    def step(self) -> bool:
        """Let each ledger read some documents, or report some invoices. Returns whether more may remain."""

    def tidy(self) -> None:
        """Delete the facts that no stored document needs."""


def check_before_opening(settings: ServiceSettings) -> None:
    """Raise `SettingsError` for a wrong profile, cluster, site or key file, before the store is made or migrated."""
    read_key_file(settings.data / "key")
    for stream in settings.streams.values():
        if stream.profile is not None:
            Profile.load(stream.profile)
    clusters_of(settings)
    site_of(settings)


class Stages:
    """What all accounts of a service share: intake, publishing, the log and delivery, over one store.

    The stages work with stored ids, and check no rights.
    """

    ledgers: Ledgers
    """`Service` sets it."""

    def __init__(self, settings: ServiceSettings, clock: Clock, lock: ServiceLock | None) -> None:
        """Open the store, or make it; with its `lock`, claim it before anything is loaded. Raises `SettingsError`."""
        self.clock = clock
        check_before_opening(settings)
        self.site = site_of(settings)
        self.in_force = None if self.site is None else InForce()
        self.channels = Channels(settings, clock, WebhookTransport)

        settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        has_sources = any(each.sources for each in settings.streams.values())
        self.store = store = open_store(
            settings.store_url,
            settings.schema_name,
            is_in_data_folder=settings.store is None,
            notification_ids=settings.broker.notification_ids,
            former=settings.data / STORE_FILE if settings.is_postgresql and has_sources else None,
        )
        self.claim = None if lock is None else Claim(store, settings.data, lock)
        self.settings = settings = with_clocks(settings.with_stored(feeds.streams(store)), store)
        search.prepare(store)
        open_stored(store, self.channels)

        self.tenants = Tenants(store, settings, clock)
        self.keys = Keys(store, settings, clock)
        self.publishing = PublishingStage(
            store,
            self.tenants,
            clock,
            sources=lambda: self.supervisor,
            on_commit=self._committed,
            count_notifications=lambda count: self.metrics.notified(count),
            is_claimed=lock is not None,
        )
        self.joins = self.publishing.joins
        population = self.publishing.population
        self.intake = Intake(self.publishing)
        self.document_index = self.publishing.document_index
        self.remarks = Remarks(population.streams)
        self.supervisor: Supervisor = Supervisor(settings, store, clock, self.intake)
        self.feeds = AddedFeeds(self.supervisor, self.tenants)
        self.identity = self.supervisor.shared.service_id
        self.log = Log(store, self.tenants.buffers_of)
        streams = ChainMap[str, StreamRules](dict(settings.streams), population.streams.added)
        self.metrics: Metrics = Metrics(Queries(store), streams, lambda: population.broker, self.log.stalls)
        self.metrics.watch(lambda: self.supervisor.runners)
        self.facts = FactsReader(store, self.tenants, population)
        store._has_stated_ids = self.facts.has_known_format
        self.channels.context.identity = self.identity
        self.channels.context.facts_of = self.facts.facts_of
        self.channels.context.pair_of = self.facts.pair_of
        self.channels.context.searches_of = self.facts.searches_of
        self.channels.context.name_of = self.facts.name_of
        self.channels.context.hits_of = self.facts.hits_of
        self.channels.context.links_for = lambda endpoint: LinkSigner(
            store, self.channels.base_url, endpoint.row, clock.now()
        )
        tell = self.publishing.notices.about_endpoint
        self.delivery = Dispatcher(store, self.log, clock, self.channels, tell, self.metrics.answered)
        self.stops = Stops(store, self.delivery, self.publishing.conditions, clock)

        self.exported_up_to: int | None = None
        """With a site, the number of the last document that retention may delete."""
        self.open_streams = 0
        self.changing_endpoints: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """By tenant's prefix: one's slow name server holds up no other."""
        self._add_gauges()

    @property
    def is_displaced(self) -> bool:
        """Whether another process has taken over."""
        return self.claim is not None and self.claim.is_lost

    def _committed(self, published: Sequence[Published], seconds: float) -> None:
        # Reading the log costs more than publishing. Only joins notify of other documents than those in `published`.
        if has_notified(published) or self.joins.status.has_joins:
            self.log.look()
        self.metrics.published(published, seconds)
        self.remarks.note(published)

    def _add_gauges(self) -> None:
        gauge = self.metrics.gauge
        publishing = self.publishing
        joins = self.joins.status
        gauge("sardonyx_event_streams", "Open event streams.", lambda: self.open_streams)
        gauge("sardonyx_disk_free_bytes", "Free space on the disk of the data folder.", publishing.free_bytes)
        gauge(
            "sardonyx_sources_with_warnings",
            "Sources with a warning, such as a destination that is not durable.",
            lambda: sum(bool(self.supervisor.warnings_of(each)) for each in self.supervisor.runners),
        )
        gauge("sardonyx_tenants", "Tenants.", lambda: len(self.tenants))
        gauge("sardonyx_tenant_join_state_bytes", "The state of all tenants' joins.", joins.tenant_state_bytes)
        gauge("sardonyx_join_deadlines", "Open deadlines of all joins.", lambda: joins.open_deadlines(EVERYTHING).open)
        gauge(
            "sardonyx_join_queue_bytes", "The documents that wait in the store for a slower source.", joins.queued_bytes
        )
        held = "1 for each stream whose deadlines wait for a source."
        self.metrics.flags("sardonyx_join_time_held", held, ["stream", "cause"], joins.held_streams)
        suspended = partial(suspension.suspended, self.store)
        gauge("sardonyx_subscriptions_suspended", "Subscriptions that are suspended.", suspended, reads_store=True)
        with_lookups = partial(len, publishing.population.with_lookups)
        gauge("sardonyx_subscriptions_with_lookups", "Subscriptions with look-ups.", with_lookups)
        held_back = "For how long an open PostgreSQL transaction has held notifications back."
        gauge("sardonyx_log_held_back_seconds", held_back, self.log.held_seconds)
