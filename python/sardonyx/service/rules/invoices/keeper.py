"""`LedgerKeeper`: keeps the ledgers of all rules for missing payments current, and fires their deadlines."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from sardonyx.errors import InvalidFieldError, QuotaError, SardonyxError, SubscriptionError, UnknownSubscriptionError
from sardonyx.model import Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.joins import OpenDeadlines, Pending, SourceProgress
from sardonyx.service.rules.invoices.ledger import Ledger
from sardonyx.service.rules.invoices.opening import include, left_out, opening
from sardonyx.service.rules.invoices.preview import preview
from sardonyx.service.rules.invoices.quota import LedgerSizes
from sardonyx.service.rules.invoices.reports import report
from sardonyx.service.rules.invoices.upgrade import former_second_alerts, without_join
from sardonyx.service.rules.queries import payment_rule_in
from sardonyx.service.tenants.registry import Owner
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.details import Outage
from sardonyx.store.interests import checksum_of
from sardonyx.store.joins import uptime
from sardonyx.store.records import Backtest, StoredSubscription
from sardonyx.store.scope import Scope
from sardonyx.store.service.following import SettledEnd, counted_documents
from sardonyx.store.service.ledgers import balances, heads
from sardonyx.store.service.ledgers.heads import Head, SavedRule
from sardonyx.store.subscriptions import next_version

__all__ = ["LedgerKeeper"]

_PAGE_SECONDS = 1.0
"""How long a page or a request waits for its ledgers to catch up."""


class LedgerKeeper:
    """Implements `wiring.Ledgers`. Its methods block, and are thread-safe.

    A deadline fires once its ledger has read all documents that had arrived by then. It also waits for the sources of
    the rule's streams, and after downtime for the retries of publishers.
    """

    def __init__(self, operator: Account) -> None:
        self._operator = operator
        self._store = operator.store
        self._stages = operator.stages
        self._refreshing = threading.Lock()
        self._ledgers: dict[int, Ledger] = {}
        self._rules: dict[int, SavedRule] = {}
        """It includes the rules that cannot run."""
        self._owners: dict[int, Owner] = {}
        """The owner of each rule, as it was when the rule was loaded."""
        self._by_prefix: dict[str, list[int]] = {}
        """The numbers of each account's rules."""
        self._sizes = LedgerSizes(self._store)
        self._version: int | None = None
        self._joins: dict[int, SavedRule] = {}
        """The rules that an earlier release has written as joins, until they are saved again."""
        self._settling = threading.Lock()
        self._end = SettledEnd(self._store)
        self._mark: tuple[datetime, int] | None = None
        """A moment, and the newest document then, while that document is not settled."""
        self._settled: tuple[datetime | None, int] = (None, 0)
        """A moment and a number up to which all documents are committed, including all that had arrived by then."""
        self._failing_since: datetime | None = None
        """Since when the store has been unavailable or full."""
        self._downtime: Outage | None = None
        self._retried_at: datetime | None = None
        """When the wait for the retries of publishers ends; None before `start`."""

    def start(self) -> None:
        """Note the downtime, and take over the rules that ran as joins. Call it before the joins start."""
        self._note_downtime(uptime.load(self._store).running_at)
        self._version = None
        self._refresh()
        self._replace_joins()

    def _note_downtime(self, since: datetime | None) -> None:
        """Publishers get as much time for their retries as the downtime has lasted, up to a limit."""
        now = self._stages.clock.now()
        since = min(since or now, now)
        self._downtime = Outage("down", since, now)
        self._retried_at = now + min(now - since, timedelta(seconds=self._stages.settings.publisher_retry_seconds))

    # Rules

    def opening(
        self,
        scope: Scope,
        known: StoredSubscription | None,
        rule: Subscription,
        replay: bool | None,
        with_samples: bool,
    ) -> Callable[[Any], None] | None:
        """See `wiring.Ledgers`."""
        account = self._operator.account_of(scope.stored(rule.subscription_id))
        if rule.language == "xscl" or (found := payment_rule_in(account, rule)) is None:
            return None
        name = account.scope.shown(scope.stored(rule.subscription_id))
        saved = replace(rule, subscription_id=name)
        return opening(account, known and account.subscription(name), saved, found, replay, with_samples)

    def backtest(self, scope: Scope, draft: Subscription, documents: int, *, with_samples: bool) -> Backtest | None:
        """See `wiring.Ledgers`."""
        account = Account(self._stages, self._stages.tenants.owner_of(scope.prefix), scope)
        rule = None if draft.language == "xscl" else payment_rule_in(account, draft)
        return None if rule is None else preview(account, rule, documents, with_samples=with_samples)

    def left_out(self, subscription: int) -> tuple[bool, Sequence[int]] | None:
        """See `wiring.Ledgers`."""
        self._refresh()
        return None if (ledger := self._ledgers.get(subscription)) is None else left_out(ledger)

    def include(self, subscription: int) -> bool:
        """See `wiring.Ledgers`."""
        if (ledger := self._ledgers.get(subscription)) is not None:
            include(ledger)
        return ledger is not None

    def _refresh(self) -> None:
        """Follow the changes of subscriptions and tenants."""
        with self._refreshing:
            version = self._stages.publishing.population.index.version
            owner_of = self._stages.tenants.owner_of
            outdated = {
                number
                for number, saved in self._rules.items()
                if self._owners.get(number) is not owner_of(saved.subscription_id)
            }
            if version == self._version and not outdated:
                return
            with self._store.reading() as connection:
                rules = {rule.number: rule for rule in heads.saved_rules(connection, self._version or 0, self._rules)}
                stored = heads.heads(connection)
            owners = {number: owner_of(saved.subscription_id) for number, saved in rules.items()}
            by_prefix: dict[str, list[int]] = {}
            for number, owner in owners.items():
                by_prefix.setdefault(owner.scope.prefix, []).append(number)
            self._by_prefix = by_prefix
            ledgers = {}
            for number, saved in rules.items():
                ledger = self._ledgers.get(number)
                if ledger is not None and ledger.saved == saved and number not in outdated:
                    with ledger.lock:
                        ledger.follow(stored.get(number))
                elif (ledger := self._load(saved, stored.get(number))) is None:
                    if number in stored and stored[number].last_document != heads.STOPPED:
                        with self._store.writing() as connection:
                            heads.read_again(connection, [number], last_document=heads.STOPPED)
                    continue
                ledgers[number] = ledger
            for number in stored.keys() - rules.keys():
                with self._store.writing() as connection:
                    heads.delete(connection, number, version)
                self._sizes.forget(number)
            self._ledgers = ledgers
            self._owners = owners
            self._rules = rules
            self._version = version

    def _load(self, saved: SavedRule, head: Head | None) -> Ledger | None:
        """The ledger of a rule; None if it is no rule, or cannot run, which its owner is told."""
        account = self._operator.account_of(saved.subscription_id)
        name = account.scope.shown(saved.subscription_id)
        reporter = self._stages.publishing.conditions.about(saved.subscription_id)
        known = account.subscription(name)
        if known is None or (rule := payment_rule_in(account, known.subscription)) is None:
            return None
        if known.subscription.language == "xscl":
            self._joins[saved.number] = saved
            return None
        try:
            readable = account.scope.streams
            for stream in filter(None, (side.stream for side in rule.selections)):
                if readable is not None and stream not in readable:
                    raise InvalidFieldError(f"you may not read the stream {stream!r}")
            for second in former_second_alerts(account, name):
                account.unregister(second.subscription.subscription_id)
            if head is None or head.query_checksum != checksum_of(known.subscription.query):
                # It was imported, or another program has registered it.
                begin = opening(account, None, known.subscription, rule, None, with_samples=False)
                with self._store.writing() as connection:
                    next_version(connection)  # so that prefilters read its streams
                    begin(connection)
                    head = heads.head_of(connection, saved.number)
            self._require_room(account)
            reporter.end("subscription-warning", cause="ledger")
            return None if head is None else Ledger(account, saved, known, rule, head, self._sizes)
        except DisplacedError:
            raise
        except SardonyxError as error:
            self._report_failure(saved, error)
        return None

    def _require_room(self, account: Account) -> None:
        self._sizes.require_room(self._by_prefix.get(account.scope.prefix, ()), account.quotas)

    def _report_failure(self, saved: SavedRule, error: SardonyxError) -> None:
        text = f"It keeps no balances of invoices: {error}"
        reporter = self._stages.publishing.conditions.about(saved.subscription_id)
        reporter.begin("subscription-warning", text, cause="ledger", after=timedelta())

    def _replace_joins(self) -> None:
        """An edit waits for its tenant's requests, which may wait for `_refreshing`, so call it without that lock."""
        for saved in list(self._joins.values()):
            account = self._operator.account_of(saved.subscription_id)
            try:
                account.edit(account.scope.shown(saved.subscription_id), partial(without_join, account))
            except ThrottledError:
                continue
            except UnknownSubscriptionError:
                pass
            except SubscriptionError as error:
                self._report_failure(saved, error)
            self._joins.pop(saved.number, None)
        self._refresh()

    # Documents and deadlines

    def _settle(self) -> tuple[datetime | None, int]:
        """Update `_settled`. On PostgreSQL, a document may commit after documents with greater numbers."""
        with self._settling:
            if self._mark is None:
                now = self._stages.clock.now()
                with self._store.reading() as connection:
                    self._mark = (now, heads.newest_published(connection))
            moment, number = self._settled
            if number < self._mark[1]:
                number = self._end.advance(number or counted_documents(self._store))
            if number >= self._mark[1]:
                moment = self._mark[0]
                self._mark = None
            self._settled = (moment, number)
            return self._settled

    def step(self) -> bool:
        """See `wiring.Ledgers`. An error of one ledger is raised after the other ledgers have had their turns."""
        try:
            return self._step()
        except (OSError, *DATABASE_ERRORS):
            self._failing_since = self._failing_since or self._stages.clock.now()
            raise

    def _step(self) -> bool:
        self._refresh()
        if self._joins and self._retried_at is not None:
            self._replace_joins()
        if not self._ledgers:
            return False
        moment, up_to = self._settle()
        self._stages.publishing.check_room()
        if self._failing_since is not None and self._retried_at is not None:
            self._note_downtime(self._failing_since)
        self._failing_since = None
        has_more = False
        errors = []
        for ledger in self._ledgers.values():
            try:
                self._require_room(ledger.account)
            except QuotaError:
                with self._refreshing:  # `_load` stops it, and tells its owner
                    self._owners.pop(ledger.saved.number, None)
                has_more = True
                continue
            try:
                with _charged(ledger.account), ledger.lock:
                    has_more |= ledger.advance(up_to) or self._fire(ledger, moment)
            except ThrottledError:
                continue
            except SardonyxError as error:
                errors.append(error)
        if errors and not has_more:
            raise errors[0]
        return has_more

    def _fire(self, ledger: Ledger, moment: datetime | None) -> bool:
        due = ledger.next_deadline
        if self._retried_at is None or moment is None or due is None or not ledger.known.is_active:
            return False
        moment -= self._stages.settings.broker.joins.grace
        if due > moment:
            return False
        sources = self._sources(ledger)
        moment = min([moment, *(outage.since for outage in self._holds(ledger))])
        moment = min([moment, *filter(None, (source.read_up_to for source in sources))])
        if due > moment or any(source.read_up_to is None and source.outage is None for source in sources):
            return False
        count = report(ledger, moment, [_shown(ledger, source.loss) for source in sources if source.loss is not None])
        self._stages.metrics.notified(count)
        return count > 0

    def _sources(self, ledger: Ledger) -> list[SourceProgress]:
        scope = ledger.account.scope
        streams = {side.stream for side in ledger.rule.selections}
        readable = scope.streams if None in streams else streams
        return [
            source
            for source in self._stages.supervisor.progress([scope.prefix])
            if source.stream is None or readable is None or source.stream in readable
        ]

    def _holds(self, ledger: Ledger) -> list[Outage]:
        """The outages in which a payment may have been sent that has not arrived yet."""
        holds = [_shown(ledger, source.outage) for source in self._sources(ledger) if source.outage and source.holds]
        if self._downtime and self._retried_at and self._stages.clock.now() < self._retried_at:
            holds.append(self._downtime)
        return holds

    def tidy(self) -> None:
        """See `wiring.Ledgers`."""
        for ledger in self._ledgers.values():
            after: int | None = -1
            while after is not None and not ledger.is_rebuilding:
                with ledger.lock:
                    after = ledger.tidy(after, self._stages.clock.now())
            with ledger.lock:
                ledger.save_progress()

    # For pages

    def current(self, scope: Scope) -> list[Ledger]:
        """The ledgers of the owner of a scope, after they have had a moment to read the newest documents."""
        until = time.monotonic() + _PAGE_SECONDS
        with suppress(SardonyxError, OSError, *DATABASE_ERRORS):  # the background job reports these
            self._refresh()
            up_to = self._settle()[1] if (own := self._own(scope)) else 0
            for ledger in own:
                while not (ledger.has_read(up_to) or ledger.is_outdated) and (seconds := until - time.monotonic()) > 0:
                    with ledger.account.metered():
                        if ledger.lock.acquire(timeout=seconds):
                            try:
                                ledger.advance(up_to)
                            finally:
                                ledger.lock.release()
        return self._own(scope)

    def _own(self, scope: Scope) -> list[Ledger]:
        return [ledger for ledger in self._ledgers.values() if ledger.account.scope.prefix == scope.prefix]

    def open_deadlines(self, scope: Scope, subscription_id: str | None, limit: int) -> OpenDeadlines | None:
        """See `wiring.Ledgers`."""
        stored_id = None if subscription_id is None else scope.stored(subscription_id)
        self.current(scope if stored_id is None else self._stages.tenants.owner_of(stored_id).scope)
        ledgers = {
            number: ledger
            for number, ledger in self._ledgers.items()
            if ledger.known.is_active and scope.has(name := ledger.saved.subscription_id) and stored_id in (None, name)
        }
        if not ledgers:
            return None
        with self._store.reading() as connection:
            counts = balances.count_pending(connection, ledgers)
            firsts = {number: balances.next_deadline(connection, number) for number in counts}
            pending = balances.pending(connection, next(iter(ledgers)), limit) if stored_id and limit else ()
        now = self._stages.clock.now()
        overdue = (ledgers[number] for number, first in firsts.items() if first is not None and first <= now)
        return OpenDeadlines(
            sum(counts.values()),
            min(filter(None, firsts.values()), default=None),
            tuple(dict.fromkeys(outage for ledger in overdue for outage in self._holds(ledger))),
            tuple(Pending((name,), due) for name, due in pending),
            {ledger.saved.subscription_id: counts.get(number, 0) for number, ledger in ledgers.items()},
            is_rebuilding=any(ledger.is_rebuilding for ledger in ledgers.values()),
        )


def _shown(ledger: Ledger, outage: Outage) -> Outage:
    """Tenants do not see the names of sources."""
    return outage if ledger.account.tenant_id is None else replace(outage, source=None)


@contextmanager
def _charged(account: Account) -> Iterator[None]:
    """As `Account.metered`, but without waiting for the tenant's requests, which would hold up all ledgers."""
    if account.throttle is not None:
        account.throttle.require_cpu()
    started = time.thread_time()
    try:
        yield
    finally:
        account.owner.charge(time.thread_time() - started)
