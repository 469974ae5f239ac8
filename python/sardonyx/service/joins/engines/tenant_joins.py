"""Tenants' joins. Each tenant has a `TenantEngine` of its own.

One shared index of the joins' patterns says which tenants a document concerns, so the others cost nothing.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime

import pyarrow as pa

from sardonyx.broker import Broker
from sardonyx.joins.engine import join_in_step
from sardonyx.joins.output import Joined
from sardonyx.joins.reception import Reception
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.quotas import within
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.tenant_engine import TenantEngine
from sardonyx.service.tenants.admission import Extent
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import Store
from sardonyx.store.matching import BrokerMatcher, Matches
from sardonyx.store.scope import prefix_in
from sardonyx.store.service import join_snapshots
from sardonyx.store.service.join_state import AddJoins, JoinMemory
from sardonyx.store.tenants import Holdings, Registration
from sardonyx.subscriptions import tabular

__all__ = ["Routes", "TenantJoins"]

Routes = Mapping[str, Sequence[int]]
"""By owner, the ascending positions of the documents for its joins."""


class TenantJoins(JoinMemory):
    """The joins of all tenants, each within its quotas. Their snapshots are in the store.

    What changes or saves state must run where documents are published; the rest is thread-safe.
    """

    def __init__(self, store: Store, tenants: Tenants, clock: Clock, keep_days: Mapping[str, float | None]) -> None:
        self._tenants, settings = tenants, tenants.settings
        super().__init__(store, settings.broker.joins, keep_days, clock.now)
        self._patterns = Broker(within(settings.broker, settings.quotas))
        self._match_patterns = BrokerMatcher(self._patterns)
        self._reception = Reception(settings.broker.joins)
        self._engines: dict[str, TenantEngine] = {}
        self.is_excused: Callable[[str], bool] = lambda _prefix: False
        """Whether a tenant gets no strike for a full state, because a backlog or an outage may be the cause."""
        self._unmeasured: set[str] = set()
        self._advanced = self._covered
        """The last document that all snapshots are known to cover."""
        by_prefix: dict[str, list[Registration]] = {}
        for each in Holdings(self._store).isolated():
            by_prefix.setdefault(prefix_in(each.subscription.subscription_id), []).append(each)
        for prefix, rows in by_prefix.items():
            self._update(prefix, rows)
        self._uncommitted.update(self._engines)
        self.repair()

    @property
    def is_used(self) -> bool:
        """Whether any tenant has a join."""
        return bool(self._engines)

    @property
    def subscriptions(self) -> int:
        """How many subscriptions are matched here."""
        return sum(len(each.subscriptions) for each in list(self._engines.values()))

    def state_bytes(self, prefix: str | None = None) -> int:
        """The size of a tenant's state, or of all tenants', as last measured."""
        engines = self._engines.values() if prefix is None else [self._engines.get(prefix)]
        return sum(each.state_bytes for each in list(engines) if each)

    def extents(self, prefix: str) -> Mapping[str, Extent]:
        """A tenant's running joins, by stored id."""
        engine = self._engines.get(prefix)
        return {} if engine is None else engine.extents

    def changed(self, since: int) -> list[str]:
        """The prefixes of the tenants whose joins may have changed after a version."""
        found = Holdings(self._store).changed(since)
        return [prefix for prefix, is_isolated in found.items() if is_isolated or prefix in self._engines]

    def reload(self, prefixes: Collection[str]) -> None:
        """Apply the stored subscriptions and quotas of some tenants. New joins have met no earlier document."""
        self._catch_up()
        started = time.perf_counter()
        for prefix in prefixes:
            self._update(prefix, Holdings(self._store).isolated(prefix))
        self.save(prefixes)
        # Everybody's documents have waited for this.
        for throttle in filter(None, (self._tenants.owner_of(prefix).throttle for prefix in prefixes)):
            throttle.charge((time.perf_counter() - started) / len(prefixes))

    def owners(self) -> list[str]:
        """The prefixes of the tenants that have joins."""
        return list(self._engines)

    def _update(self, prefix: str, rows: Sequence[Registration]) -> None:
        owner, former = self._tenants.owner_of(prefix), self._engines.get(prefix)
        rows = [each for each in rows if not each.is_suspended and owner.scope.tenant is not None]
        if not any(each.subscription.language == "xscl" for each in rows):
            if former is not None:
                self._patterns.unregister(former.patterns)
                del self._engines[prefix]
                self._unsaved.add(prefix)
            return
        outdated = list(former.patterns) if former else []
        engine = former if former is not None and former.owner is owner else TenantEngine(owner)
        if former is not None and engine is not former:
            # The state moves to the new quotas with the joins that it belongs to.
            held = [each for each in rows if former.subscriptions.get(each.subscription.subscription_id)]
            engine.update(held, self._report)
            engine.broker.joins.restore(former.broker.joins.save())
        if engine.update(rows, self._report) or engine is not former:
            self._patterns.unregister(outdated)
            self._register_patterns([{"subscription_id": name, **each.row} for name, each in engine.patterns.items()])
            self._engines[prefix] = engine
            self._unsaved.add(prefix)
            self._unmeasured.add(prefix)

    def _register_patterns(self, rows: list[dict[str, object]]) -> None:
        index = self._patterns.index
        if refused := index.register(pa.Table.from_pylist(rows, tabular.SCHEMA)):  # larger than a query may be
            index.register(pa.Table.from_pylist([rows[at] | {"query": "/*"} for at, _, _ in refused], tabular.SCHEMA))

    def _route(self, documents: Sequence[Document]) -> dict[str, list[int]]:
        """By prefix, the positions of the documents that a tenant's joins may have a use for."""
        places = {each.document_id: at for at, each in enumerate(documents)}
        if len(places) < len(documents):  # replayed documents of different streams
            return self._route([replace(each, document_id=str(at)) for at, each in enumerate(documents)])
        matches, by_pattern = self._match_patterns(documents), defaultdict[str, list[int]](list)
        for document_id, names in matches.ids.items():
            at = places[document_id]
            for name in names:
                by_pattern[name].append(at)
        for letter in matches.letters:
            if letter.subscription_id:
                by_pattern[letter.subscription_id].append(places[str(letter.document_id)])
        sizes, found = [len(each.payload or b"") for each in documents], defaultdict[str, set[int]](set)
        for name, positions in by_pattern.items():
            found[prefix := prefix_in(name)].update(positions)
            self._engines[prefix].patterns[name].matched_bytes += sum(map(sizes.__getitem__, positions))
        return {prefix: sorted(found[prefix]) for prefix in sorted(found)}

    def joiner(
        self, documents: Sequence[Document], withhold: Callable[[dict[str, str]], None],
        admit: Callable[[Sequence[Document], Routes], Routes],
    ) -> Callable[[int, int, int, int], tuple[int, Matches]]:  # fmt: skip
        """A function that joins some new documents, from one position up to another; call it for consecutive ranges.

        The function also takes the two limits of `join_in_step`, and returns how many documents it has joined. Routing
        and converting to Arrow cost mostly per call, so they are done here for all documents. `commit` or `repair` must
        follow. `withhold` is that of `FairMatcher`. `admit` gets the documents with their routes, and returns the
        routes of those to join.
        """
        routes = admit(documents, self._route(documents))
        prefixes, readers = list(routes), [list[int]() for _ in documents]
        for number, positions in enumerate(routes.values()):
            for at in positions:
                readers[at].append(number)
        engines = [self._engines[prefix] for prefix in prefixes]
        joins = [each.broker.joins for each in engines]
        arrived = self._reception.receive(documents, datetime.now(UTC)) if routes else None
        places = {each.document_id: at for at, each in enumerate(documents)}

        def join(start: int, end: int, size_limit: int, follow_up_limit: int) -> tuple[int, Matches]:
            found, own = Matches(), readers[start:end]
            if arrived is None or not any(own):
                return end - start, found
            self._uncommitted.update(prefixes[number] for number in set().union(*own))
            some = arrived.slice(start, end)
            count, outputs = join_in_step(joins, own, some, size_limit, follow_up_limit)
            for number, output in outputs.items():
                engine = engines[number]
                if (matches := engine.complete(output.objects(some))) is not None:
                    named = (places.get(each.document_id, end) for each in matches.notifications)
                    matches.mark_earlier(engine.broker, [documents[at] for at in named if at < start + count])
                    due: dict[str, str] = {}
                    matches.letters = [self._strike(engine, each, due) for each in matches.letters]
                    withhold(due)
                    found.extend(matches)
            return count, found

        return join

    def complete(self, prefix: str, joined: Joined, withhold: Callable[[dict[str, str]], None]) -> Matches:
        """What a tenant's deadlines have fired, and what the published results match. See `joiner` for `withhold`."""
        engine, due = self._engines[prefix], dict[str, str]()
        matches = engine.complete(joined) or Matches()
        matches.letters = [self._strike(engine, each, due) for each in matches.letters]
        withhold(due)
        return matches

    def withhold(self, subscription_ids: Iterable[str]) -> None:
        """Stop matching those of some subscriptions that are here, until their tenant's `reload`."""
        for name in subscription_ids:
            if (engine := self._engines.get(prefix_in(name))) is not None:
                engine.withhold(name)

    def repair(self) -> None:
        """As `JoinMemory.repair`. A join that the failed transaction has withheld gets its state back too."""
        for prefix in self._uncommitted:
            if (engine := self._engines.get(prefix)) is not None and None in engine.subscriptions.values():
                self._update(prefix, Holdings(self._store).isolated(prefix))
        super().repair()

    def _strike(self, engine: TenantEngine, letter: DeadLetter, due: dict[str, str]) -> DeadLetter:
        """The letter as the tenant's. One that is about no single join has the bare prefix as its subscription."""
        quota = {"cost_limit": "cost_limit", "state_limit": "join_state_bytes"}.get(letter.kind)
        if letter.kind == "state_limit" and self.is_excused(engine.owner.scope.prefix):
            cause = f"your joins exceed quotas.{quota} after a source's backlog or outage"
            letter = replace(letter, message=f"{cause}; {letter.message}")
        elif quota is not None:
            is_named = letter.subscription_id is not None and letter.kind == "cost_limit"
            names = [str(letter.subscription_id)] if is_named else engine.largest()
            due |= self._tenants.strikes.add(names, letter.document_id, quota, getattr(engine.owner.quotas, quota))
            letter = replace(letter, message=f"your joins together exceed quotas.{quota}; {letter.message}")
        return replace(letter, subscription_id=letter.subscription_id or engine.owner.scope.prefix)

    def commit(self, last_document: int, last_advance: int = 0) -> None:
        """As `JoinMemory.commit`; the next `measure` looks at the states that changed."""
        self._unmeasured |= self._uncommitted
        super().commit(last_document, last_advance)

    def _broker_of(self, owner: str) -> Broker | None:
        engine = self._engines.get(owner)
        return None if engine is None else engine.broker

    def _streams(self, owners: Collection[str]) -> Collection[str]:
        engines = map(self._engines.get, owners)  # another thread may have removed an owner's last join
        return {stream for engine in engines if engine is not None for stream in engine.tenant.streams}

    def _registrations(self, owner: str) -> Sequence[Registration]:
        rows = Holdings(self._store).isolated(owner)
        return [each for each in rows if each.subscription.language == "xscl" and not each.is_suspended]

    @contextmanager
    def _emptied(self, owners: Collection[str]) -> Iterator[AddJoins]:
        held: dict[str, list[Registration]] = {prefix: [] for prefix in owners}

        def add(prefix: str, joins: Sequence[Registration]) -> None:
            held[prefix] += joins
            self._update(prefix, held[prefix])

        for prefix in owners:
            self._patterns.unregister(self._engines[prefix].patterns)
            self._engines[prefix] = TenantEngine(self._engines[prefix].owner)
        yield add
        for prefix in owners:
            self._update(prefix, Holdings(self._store).isolated(prefix))

    def save(self, prefixes: Iterable[str]) -> None:
        """Write the snapshots of some tenants, if they are outdated."""
        self._catch_up()
        self._save(prefixes)

    def advance(self) -> None:
        """Record that unchanged snapshots cover all documents so far, so that a restart replays fewer."""
        if self._covered > self._advanced and self._engines:
            stale = [prefix[1:-1] for prefix in self._unsaved | self._uncommitted]
            join_snapshots.advance(self._store, self._covered, self._last_advance, stale)
            self._advanced = self._covered
            self._note_saved(self._saved.keys() - self._unsaved - self._uncommitted)

    def measure(self) -> dict[str, str]:
        """Measure the state. If all tenants' together exceeds `broker.joins.state_bytes`, returns whom to suspend."""
        while self._unmeasured:
            if (engine := self._engines.get(self._unmeasured.pop())) is not None:
                engine.measure()
        limit = self._tenants.settings.broker.joins.state_bytes
        if self.state_bytes() <= limit:
            return {}
        largest = max(list(self._engines.values()), key=lambda each: each.state_bytes)
        reason = f"the service's memory for joins is full, and yours hold the most ({largest.state_bytes:,} bytes)"
        return dict.fromkeys(largest.largest(), reason)
