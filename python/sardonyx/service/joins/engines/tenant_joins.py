"""Routes documents to the join engines of tenants, and enforces their quotas."""

from __future__ import annotations

import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from itertools import accumulate

import pyarrow as pa

from sardonyx.broker import Broker, QuietBroker
from sardonyx.inputs.batch import as_batch
from sardonyx.joins.engine import JoinEngine, join_in_step
from sardonyx.joins.output import Joined
from sardonyx.joins.rebuilt import RebuiltState
from sardonyx.joins.reception import Reception
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.quotas import within
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.join_state import AddJoins, JoinMemory
from sardonyx.service.joins.engines.tenant_engine import TenantEngine
from sardonyx.service.tenants.admission import Extent
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import Store
from sardonyx.store.joins import join_snapshots
from sardonyx.store.matching import BrokerMatcher, Matches
from sardonyx.store.scope import prefix_in
from sardonyx.store.tenants import Holdings, Registration
from sardonyx.subscriptions import tabular

__all__ = ["Routes", "TenantJoins", "joined_together"]

_CONSEQUENCES = ("the subscription is undecided at its deadline", "the total that this document takes past")
"""How the core reports the consequences of an earlier document's excess. That document has already had its strike."""

_JOINED_BYTES = 1024 * 1024
"""The bytes of payloads that are converted to Arrow together."""

Routes = Mapping[str, Sequence[int]]
"""By owner, the ascending positions of the documents for its joins."""


def joined_together(documents: Sequence[Document]) -> int:
    """The most of the first documents to give to one `TenantJoins.joiner`."""
    return bisect_left(list(accumulate(as_batch(documents).payload_sizes())), _JOINED_BYTES) + 1


class TenantJoins(JoinMemory):
    """The joins of all tenants, with one `TenantEngine` for each tenant that has a running join.

    One shared index of the joins' patterns finds the tenants that a document concerns, so other tenants cost nothing. A
    join that exceeds a quota gets a strike, and repeated strikes suspend it. The engines' snapshots are in the store.

    Methods that change or save state must run on the publishing thread. The others are thread-safe.
    """

    def __init__(
        self,
        store: Store,
        tenants: Tenants,
        clock: Clock,
        is_excused: Callable[[str], bool],
    ) -> None:
        """`is_excused` says whether a backlog or an outage may have filled a tenant's state, which gets no strike."""
        self._tenants = tenants
        settings = tenants.settings
        super().__init__(store, settings.broker.joins, clock.now)
        self._patterns = QuietBroker(within(settings.broker, settings.quotas))
        self._match_patterns = BrokerMatcher(self._patterns)
        self._routed_streams: set[object] = set()
        """The streams that a tenant's join reads, or has read since the service started."""
        self._reception = Reception(settings.broker.joins)
        self._engines: dict[str, TenantEngine] = {}
        self._is_excused = is_excused
        self._unmeasured: set[str] = set()
        self._advanced = self._covered
        """The last document that all snapshots are known to cover."""
        by_prefix: dict[str, list[Registration]] = {}
        for row in Holdings(self._store).isolated():
            by_prefix.setdefault(prefix_in(row.subscription.subscription_id), []).append(row)
        for prefix, rows in by_prefix.items():
            self._update(prefix, rows)
        self._uncommitted.update(self._engines)
        self.repair()

    @property
    def is_used(self) -> bool:
        """Whether any tenant has a join."""
        return bool(self._engines)

    def may_read(self, streams: Iterable[str | None]) -> bool:
        """False if no tenant's join reads any of these streams."""
        return self.is_used and not self._routed_streams.isdisjoint(streams)

    @property
    def subscriptions(self) -> int:
        """The number of subscriptions in all tenants' engines."""
        return sum(len(engine.subscriptions) for engine in list(self._engines.values()))

    def state_bytes(self, prefix: str | None = None) -> int:
        """The size of a tenant's state, or of all tenants', as last measured."""
        engines = self._engines.values() if prefix is None else [self._engines.get(prefix)]
        return sum(engine.state_bytes for engine in list(engines) if engine)

    def extents(self, prefix: str) -> Mapping[str, Extent]:
        """A tenant's running joins, by stored id."""
        engine = self._engines.get(prefix)
        return {} if engine is None else engine.extents

    def changed(self, since: int) -> list[str]:
        """The prefixes of the tenants whose joins may have changed after a version."""
        found = Holdings(self._store).changed(since)
        return [prefix for prefix, is_isolated in found.items() if is_isolated or prefix in self._engines]

    def reload(self, prefixes: Collection[str]) -> None:
        """Apply the stored subscriptions and quotas of these tenants. New joins do not see earlier documents."""
        self._catch_up()
        started = time.perf_counter()
        for prefix in prefixes:
            self._update(prefix, Holdings(self._store).isolated(prefix))
        self.save(prefixes)
        # The reload has delayed the documents of all owners, so these tenants are charged for the time.
        for throttle in filter(None, (self._tenants.owner_of(prefix).throttle for prefix in prefixes)):
            throttle.charge((time.perf_counter() - started) / len(prefixes))

    def owners(self) -> list[str]:
        """The prefixes of the tenants that have joins."""
        return list(self._engines)

    def _update(self, prefix: str, rows: Sequence[Registration]) -> None:
        owner = self._tenants.owner_of(prefix)
        former = self._engines.get(prefix)
        rows = [row for row in rows if not row.is_suspended and owner.scope.tenant is not None]
        if not any(row.subscription.language == "xscl" for row in rows):
            if former is not None:
                self._patterns.unregister(former.patterns)
                del self._engines[prefix]
                self._unsaved.add(prefix)
            return
        outdated = list(former.patterns) if former else []
        engine = former if former is not None and former.owner is owner else TenantEngine(owner)
        if former is not None and engine is not former:
            # The state moves to the new quotas with the joins that it belongs to.
            held = [row for row in rows if former.subscriptions.get(row.subscription.subscription_id)]
            engine.update(held, self.report)
            engine.broker.joins.restore(former.broker.joins.save())
        if engine.update(rows, self.report) or engine is not former:
            self._patterns.unregister(outdated)
            self._register_patterns(
                [{"subscription_id": name, **pattern.row} for name, pattern in engine.patterns.items()]
            )
            self._engines[prefix] = engine
            self._unsaved.add(prefix)
            self._unmeasured.add(prefix)

    def _register_patterns(self, rows: list[dict[str, object]]) -> None:
        index = self._patterns.index
        self._routed_streams.update(row["stream"] for row in rows)
        if refused := index.register(pa.Table.from_pylist(rows, tabular.SCHEMA)):  # larger than a query may be
            index.register(
                pa.Table.from_pylist([rows[position] | {"query": "/*"} for position, _, _ in refused], tabular.SCHEMA)
            )

    def _route(self, documents: Sequence[Document]) -> dict[str, list[int]]:
        """By prefix, the positions of the documents that a tenant's joins may need."""
        documents = as_batch(documents)
        position_of = {name: position for position, name in enumerate(documents.document_ids())}
        if len(position_of) < len(documents):  # replayed documents of different streams
            return self._route(
                [replace(document, document_id=str(position)) for position, document in enumerate(documents)]
            )
        matches = self._match_patterns(documents)
        by_pattern = defaultdict[str, list[int]](list)
        for document_id, names in matches.ids.items():
            position = position_of[document_id]
            for name in names:
                by_pattern[name].append(position)
        for letter in matches.letters:
            if letter.subscription_id:
                by_pattern[letter.subscription_id].append(position_of[str(letter.document_id)])
        sizes = documents.payload_sizes()
        found = defaultdict[str, set[int]](set)
        for name, positions in by_pattern.items():
            found[prefix := prefix_in(name)].update(positions)
            self._engines[prefix].patterns[name].matched_bytes += sum(map(sizes.__getitem__, positions))
        return {prefix: sorted(found[prefix]) for prefix in sorted(found)}

    def joiner(
        self,
        documents: Sequence[Document],
        withhold: Callable[[dict[str, str]], None],
        admit: Callable[[Sequence[Document], Routes], Routes],
    ) -> Callable[[int, int, int, int], tuple[int, Matches]]:
        """Return a function that joins a range of these new documents. Call it for consecutive ranges.

        The function takes the range and the two limits of `join_in_step`, and returns how many documents it has joined,
        with their matches. Routing and converting to Arrow cost mostly per call, so they are done here for all
        documents. `commit` or `repair` must follow.

        `withhold` is called with the subscriptions to suspend, as in `FairMatcher`. `admit` is called with the
        documents and their routes, and returns the routes of the documents to join now.
        """
        routes: Routes = self._route(documents)
        # Taking one object out of columns costs several times as much as its share in making all of them.
        objects = list(documents) if sum(map(len, routes.values())) > len(documents) // 8 else documents
        routes = admit(objects, routes)
        prefixes = list(routes)
        readers = [list[int]() for _ in documents]
        for number, positions in enumerate(routes.values()):
            for position in positions:
                readers[position].append(number)
        engines = [self._engines[prefix] for prefix in prefixes]
        joins = [engine.broker.joins for engine in engines]
        arrived = self._reception.receive(documents, datetime.now(UTC)) if routes else None
        position_of = {name: position for position, name in enumerate(as_batch(documents).document_ids())}

        def join(start: int, end: int, size_limit: int, follow_up_limit: int) -> tuple[int, Matches]:
            found = Matches()
            batch_readers = readers[start:end]
            if arrived is None or not any(batch_readers):
                return end - start, found
            self._uncommitted.update(prefixes[number] for number in set().union(*batch_readers))
            batch = arrived.slice(start, end)
            count, outputs = join_in_step(joins, batch_readers, batch, size_limit, follow_up_limit)
            for number, output in outputs.items():
                engine = engines[number]
                if (matches := engine.complete(output.objects(batch))) is not None:
                    named = (position_of.get(notification.document_id, end) for notification in matches.notifications)
                    matches.mark_earlier(
                        engine.broker, [objects[position] for position in set(named) if position < start + count]
                    )
                    to_suspend: dict[str, str] = {}
                    matches.letters = [self._strike(engine, letter, to_suspend) for letter in matches.letters]
                    withhold(to_suspend)
                    found.extend(matches)
            return count, found

        return join

    def complete(self, prefix: str, joined: Joined, withhold: Callable[[dict[str, str]], None]) -> Matches:
        """The results of a tenant's deadlines, and the matches of derived documents. See `joiner` for `withhold`."""
        engine = self._engines[prefix]
        to_suspend = dict[str, str]()
        matches = engine.complete(joined) or Matches()
        matches.letters = [self._strike(engine, letter, to_suspend) for letter in matches.letters]
        withhold(to_suspend)
        return matches

    def withhold(self, subscription_ids: Iterable[str]) -> None:
        """Stop matching these subscriptions until their tenant's `reload`. Unknown ids are ignored."""
        for name in subscription_ids:
            if (engine := self._engines.get(prefix_in(name))) is not None:
                engine.withhold(name)

    def repair(self) -> None:
        """As `JoinMemory.repair`. A join that the failed transaction has withheld gets its state back too."""
        for prefix in self._uncommitted:
            if (engine := self._engines.get(prefix)) is not None and None in engine.subscriptions.values():
                self._update(prefix, Holdings(self._store).isolated(prefix))
        super().repair()

    def _strike(self, engine: TenantEngine, letter: DeadLetter, to_suspend: dict[str, str]) -> DeadLetter:
        """Count a strike if a dead letter reports an exceeded quota, and return the letter addressed to the tenant.

        A letter that concerns no single join gets the bare prefix as its subscription.
        """
        quota = {"cost_limit": "cost_limit", "state_limit": "join_state_bytes"}.get(letter.kind)
        if letter.kind == "state_limit" and self._is_excused(engine.owner.scope.prefix):
            cause = f"your joins exceed quotas.{quota} after a source's backlog or outage"
            letter = replace(letter, message=f"{cause}; {letter.message}")
        elif quota is not None:
            if not letter.message.startswith(_CONSEQUENCES):
                is_named = letter.subscription_id is not None and letter.kind == "cost_limit"
                names = [str(letter.subscription_id)] if is_named else engine.largest()
                limit = getattr(engine.owner.quotas, quota)
                to_suspend |= self._tenants.strikes.add(names, letter.document_id, quota, limit)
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
        return [row for row in rows if row.subscription.language == "xscl" and not row.is_suspended]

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

    def attach(self, owner: str, state: RebuiltState[JoinEngine]) -> None:
        """See `JoinMemory.attach`."""
        self._catch_up()
        self._engines[owner].broker.joins.attach(state)
        self._unsaved.add(owner)
        self._unmeasured.add(owner)
        self._save([owner])

    def advance(self) -> None:
        """Record that unchanged snapshots cover all documents so far, so that a restart replays fewer."""
        if self._covered > self._advanced and self._engines:
            stale = [prefix[1:-1] for prefix in self._unsaved | self._uncommitted]
            join_snapshots.advance(self._store, self._covered, self._last_advance, stale)
            self._advanced = self._covered
            self._note_saved(self._saved.keys() - self._unsaved - self._uncommitted)

    def measure(self) -> dict[str, str]:
        """Measure the states. If their sum exceeds `broker.joins.state_bytes`, return the joins to suspend, and why."""
        while self._unmeasured:
            if (engine := self._engines.get(self._unmeasured.pop())) is not None:
                engine.measure()
        limit = self._tenants.settings.broker.joins.state_bytes
        if self.state_bytes() <= limit:
            return {}
        largest = max(list(self._engines.values()), key=lambda engine: engine.state_bytes)
        reason = f"the service's memory for joins is full, and yours hold the most ({largest.state_bytes:,} bytes)"
        return dict.fromkeys(largest.largest(), reason)
