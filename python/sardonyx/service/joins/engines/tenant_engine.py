"""The joins of one tenant, with their own state, watermarks, budgets and derived streams."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import QuietBroker
from sardonyx.joins.output import Joined, sharing
from sardonyx.model import DeadLetter, Subscription
from sardonyx.service.tenants.admission import Extent, extent_of
from sardonyx.service.tenants.registry import Owner
from sardonyx.store.matching import Matches
from sardonyx.store.tenants import Registration
from sardonyx.subscriptions import tabular

__all__ = ["Pattern", "TenantEngine"]


@dataclass(slots=True)
class Pattern:
    """A filter on one shared stream that matches every document which the listed `joins` can use."""

    row: dict[str, Any]
    """The filter's fields as a subscription, without the id."""
    joins: list[str] = field(default_factory=list)
    matched_bytes: int = 0
    since: float = field(default_factory=time.monotonic)


class TenantEngine:
    """A private `Broker` for one tenant's joins and for the subscriptions to their derived streams.

    `TenantJoins` keeps it equal to the tenant's stored subscriptions through `update`, and gives it the documents that
    match its `patterns`. Ids and streams are passed in their stored form, with the tenant's prefix. Use it on the
    publishing thread; other threads may only read its attributes and call `measure`.
    """

    def __init__(self, owner: Owner) -> None:
        assert owner.scope.tenant is not None
        self.owner = owner
        self.tenant = owner.scope.tenant
        self.broker = QuietBroker(owner.budget())
        self.subscriptions: dict[str, Subscription | None] = {}
        """The subscriptions by stored id; None for a subscription that is withheld."""
        self.extents: dict[str, Extent] = {}
        self.patterns: dict[str, Pattern] = {}
        """By an id that has the tenant's prefix."""
        self.state_bytes = 0

    def measure(self) -> None:
        """Update `state_bytes`."""
        self.state_bytes = self.broker.joins.stats()["join_state_bytes"]

    def update(self, rows: Sequence[Registration], report: Callable[[DeadLetter], None]) -> bool:
        """Replace the subscriptions by `rows`, and return whether any changed. `report` is called for each refusal.

        Joins that are already registered keep their state, unless their meaning has changed.
        """
        registered = self.subscriptions
        wanted: dict[str, Subscription | None] = {row.subscription.subscription_id: row.subscription for row in rows}
        if wanted == registered:
            return False
        self.broker.unregister(
            name for name, subscription in registered.items() if subscription is None or name not in wanted
        )
        new = (row.subscription for row in rows if not self.holds(row))
        shown = [
            replace(subscription, stream=subscription.stream and self.owner.scope.shown(subscription.stream))
            for subscription in new
        ]
        if refused := self.broker.register_many(shown, stored=True, keep_state=True).refused:
            # Remove their former queries and retry: another former query, now gone, may have closed a cycle.
            self.broker.unregister(names := {str(letter.subscription_id) for letter in refused})
            retried = [subscription for subscription in shown if subscription.subscription_id in names]
            refused = self.broker.register_many(retried, stored=True).refused
        for letter in refused:
            report(replace(letter, message=f"the subscription is not matched any more: {letter.message}"))
        self.subscriptions = wanted
        self.extents = {name: extent for name in wanted if (extent := extent_of(self.broker, name))}
        self.patterns = self._patterns(rows)
        return True

    def holds(self, row: Registration) -> bool:
        """Whether this subscription is registered with the same query, namespaces and stream."""
        return self.subscriptions.get(row.subscription.subscription_id) == row.subscription

    def withhold(self, subscription_id: str) -> None:
        """Remove a subscription ahead of the next `update`."""
        if subscription_id in self.subscriptions:
            self.broker.unregister(subscription_id)
            self.subscriptions = {**self.subscriptions, subscription_id: None}
            self.extents = {name: extent for name, extent in self.extents.items() if name != subscription_id}

    def _patterns(self, rows: Sequence[Registration]) -> dict[str, Pattern]:
        joins = [
            registration.subscription
            for registration in rows
            if registration.subscription.subscription_id in self.extents
        ]
        table = pa.Table.from_pylist(list(map(tabular.row_of, joins)), tabular.SCHEMA)
        former = {str(pattern.row): pattern for pattern in self.patterns.values()}
        found: dict[str, Pattern] = {}
        for join, condition in zip(joins, pa.record_batch(_core.conditions(table)).to_pylist(), strict=True):
            fields = {name: condition[name] for name in ("namespaces", "ignore_namespaces")}
            for stream in set(self.extents[join.subscription_id].reads).intersection(self.tenant.streams):
                row = {"query": condition["query"] or "/*", "stream": stream, **fields}
                if (key := str(row)) not in found:
                    found[key] = replace(former[key], joins=[]) if key in former else Pattern(row)
                found[key].joins.append(join.subscription_id)
        return {f"{self.owner.scope.prefix}{number}": pattern for number, pattern in enumerate(found.values())}

    def largest(self) -> list[str]:
        """The joins with the most state, estimated by the bytes that their patterns match within their window.

        Joins share state, so there are several if they have the same patterns and window.
        """
        held = dict.fromkeys(self.extents, 0.0)
        now = time.monotonic()
        for pattern in self.patterns.values():
            for name in held.keys() & pattern.joins:
                share = min(1, self.extents[name].window_seconds / max(now - pattern.since, 1e-6))
                held[name] += pattern.matched_bytes * share
        ranks = {name: (size, self.extents[name].window_seconds) for name, size in held.items()}
        most = max(ranks.values(), default=None)
        return [name for name, rank in ranks.items() if rank == most]

    def complete(self, joined: Joined) -> Matches | None:
        """The results of the joins, together with the matches of their derived documents; None if there are none.

        Faults of a document itself are not reported.
        """
        broker = self.broker
        if not len(joined):
            return None
        notifications = list(joined.notifications)
        letters = list(joined.dead_letters)
        for shares, start, end in sharing(joined.budgets):
            documents = joined.derived[start:end]
            report = broker.match_batch(documents, threads=1, shares=shares)
            names = [document.document_id for document in documents]
            notifications += report.notifications(
                names, [document.stream for document in documents], broker.notification_ids
            )
            letters += (letter for letter in report.dead_letters(names) if letter.subscription_id is not None)
        derived = [
            replace(document, stream=f"{self.owner.scope.prefix}{document.stream}") for document in joined.derived
        ]
        return Matches(notifications=notifications, letters=letters, derived=derived)
