"""`DelayedMatching`: matches stored documents with the subscriptions that accept a delay."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from sardonyx.broker import Broker
from sardonyx.model import Document
from sardonyx.service.areas.parts import PartSelector
from sardonyx.service.clock import Clock
from sardonyx.service.publishing.notices import Notices
from sardonyx.service.publishing.once import KeyReader
from sardonyx.service.publishing.recipients import Recipients
from sardonyx.service.publishing.references import References
from sardonyx.service.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.tenants.budgets import FairMatcher
from sardonyx.service.tenants.registry import Tenants
from sardonyx.service.tenants.storage import StorageQuota
from sardonyx.settings import BrokerSettings
from sardonyx.store import suspension, waiting
from sardonyx.store.lookup import Lookup
from sardonyx.store.matching import Matcher
from sardonyx.store.reading.queries import Queries

__all__ = ["DelayedMatching"]


class DelayedMatching:
    """Applies the areas, references, `once_per` and quotas of immediate matching. Thread-safe; its methods block."""

    def __init__(
        self, population: LiveSubscriptions, tenants: Tenants, notices: Notices, clock: Clock, settings: BrokerSettings,
        result_copies_bytes: int | None,
    ) -> None:  # fmt: skip
        self._population, self._tenants, self._notices, self._clock = population, tenants, notices, clock
        self._settings, self._copies_bytes = settings, result_copies_bytes

    def match_waiting(self) -> None:
        """Make the notifications of the subscriptions whose delay is over."""
        self._run(waiting.match_waiting)

    def catch_up(self) -> None:
        """Match all documents that wait now, and hold their notifications until the delay is over."""
        self._run(waiting.catch_up)

    def _run(self, match: Callable[..., object]) -> None:
        store = self._population.store
        delayed = cache(Queries(store).all_delayed)  # most calls need none
        selector = PartSelector(lambda name: delayed().get(name), self._tenants.budget)
        references, rules = References(self._population.streams, Lookup(store)), self._population.once.by_id
        keys_of = KeyReader(rules, references, self._tenants.budget, cache(references.lookup.former_rules))
        recipients = Recipients(references, self._population.areas, selector, keys_of)
        version = self._population.index.version

        def matcher_of(
            broker: Broker, stored_id: Callable[[str], str], counts: Callable[[str, Document], bool]
        ) -> Matcher:
            def withhold(due: dict[str, str]) -> None:
                self._notices.suspend({stored_id(name): reason for name, reason in due.items()}, version)
                broker.unregister(due)

            return FairMatcher(broker, self._tenants, withhold, stored_id, counts)

        def suspend(transaction: Any, due: dict[str, str]) -> None:
            suspension.suspend(transaction, due, self._clock.now(), version)

        quota = StorageQuota(self._tenants, self._copies_bytes, suspend, is_backlog=True) if self._tenants else None
        match(
            store,
            self._tenants.confined(recipients.select),
            self._settings,
            result_copies_bytes=self._copies_bytes,
            before_commit=lambda transaction, last: recipients.forward(Lookup(transaction), last),
            matcher_of=matcher_of if self._tenants else None,
            allowance=quota,
            keys_of=keys_of,
        )
        if quota is not None and quota.suspended:
            self._notices.has_suspensions = True
