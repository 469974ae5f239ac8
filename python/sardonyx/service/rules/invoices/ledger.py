"""`Ledger`: the stored facts and balances of one rule for missing payments."""

from __future__ import annotations

import threading
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import accumulate
from typing import Any

from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.model import to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.invoices import links
from sardonyx.service.rules.invoices.balances import settle
from sardonyx.service.rules.invoices.bookings import Place
from sardonyx.service.rules.invoices.facts import Claim, Fact, fact_of, json_of
from sardonyx.service.rules.invoices.outcome import Balance
from sardonyx.service.rules.invoices.quota import LedgerSizes
from sardonyx.service.rules.invoices.reading import Reader, terms_of
from sardonyx.service.rules.rule import Rule
from sardonyx.store import completeness
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.ledgers import balances, entries, heads
from sardonyx.store.service.ledgers.balances import State
from sardonyx.store.service.ledgers.entries import Entry
from sardonyx.store.service.ledgers.heads import Head, SavedRule

__all__ = ["Ledger", "stored_streams", "unseen_before"]

_BATCH_DOCUMENTS = 200
_BATCH_BYTES = 2**20
_TIDIED_ENTRIES = 500
_FOREVER = datetime(8000, 1, 1, tzinfo=UTC)


class Ledger:
    """Reads the documents of one version of a rule in the order of their numbers. Its methods block.

    Each step computes without a lock on the store, and then writes its facts, balances and cursor in one transaction,
    unless the ledger has changed meanwhile. So a crash or a second process can only repeat a step that had no effect.
    Hold `lock` for each call.
    """

    def __init__(
        self, account: Account, saved: SavedRule, known: StoredSubscription, rule: Rule, head: Head, sizes: LedgerSizes
    ) -> None:
        """`account` is the rule's owner. Raises `SubscriptionError`."""
        assert rule.replies
        self.account = account
        self.saved = saved
        self.known = known
        self.rule = rule
        self.head = head
        self.terms = terms_of(account, rule)
        self.reader = Reader(account, rule)
        self.lock = threading.Lock()
        self.read_up_to: int | None = None
        """The number up to which it has read all documents; None until it has caught up with its last change."""
        self.next_deadline: datetime | None = None
        """It is known whenever `read_up_to` is."""
        self.is_outdated = False
        """Whether its rule has changed, so that another object takes its place."""
        self._store = account.store
        self._sizes = sizes
        self._streams = stored_streams(account, rule)
        cost_limit = account.owner.budget().limits.cost_limit  # with a higher limit, it can read more documents
        meaning = (known.subscription.query, self.reader.queries, account.scope.streams, self.terms.zone, cost_limit)
        self._meaning = zlib.crc32(repr(meaning).encode()) + 1

    @property
    def is_rebuilding(self) -> bool:
        """Whether it has yet to read documents that were stored before its last change."""
        head = self.head
        is_behind = head.last_document < head.rebuilt_at_document and self.read_up_to is None
        return head.meaning != self._meaning or is_behind

    def follow(self, head: Head | None) -> None:
        """Take the row that the store has now."""
        if head is not None and head.revision > self.head.revision:
            self.head = head
            self.read_up_to = None

    def has_read(self, up_to: int) -> bool:
        """Whether it is known to have read its samples, and its documents up to a number."""
        return self.read_up_to is not None and self.read_up_to >= up_to

    def advance(self, up_to: int) -> bool:
        """Read one batch of the documents up to a number, and return whether more may remain."""
        if self.has_read(up_to) or self.is_outdated:
            return False
        if self.head.meaning != self._meaning:
            self._start_again()
            return True
        head = self.head._replace(last_document=max(self.head.last_document, self.read_up_to or 0))
        with self._store.reading() as connection:
            rows = heads.unread(connection, head, self.account.scope, up_to, _BATCH_DOCUMENTS)
            if not rows:
                self.next_deadline = balances.next_deadline(connection, self.saved.number)
                self.read_up_to = up_to
                return False
        sizes = accumulate((row.size for row in rows), initial=0)
        self._add([row for row, before in zip(rows, sizes, strict=False) if before < _BATCH_BYTES])
        return True

    def save_progress(self) -> None:
        """Retention waits in all streams for a rule that names no stream, even if the rule may not read them."""
        if None in self._streams and (self.read_up_to or 0) > self.head.last_document:
            with self._store.writing() as connection:
                head = self.change(connection, last_document=self.read_up_to)
            self.follow(head)

    def change(self, connection: Any, **columns: Any) -> Head | None:
        """Begin to write, and return the row to keep after the commit; None if the ledger or its rule has changed."""
        self.is_outdated = not heads.is_unchanged(connection, self.saved)
        if self.is_outdated:
            return None
        if (head := heads.change(connection, self.head, **columns)) is None:
            self.follow(heads.head_of(connection, self.saved.number))
        return head

    def _start_again(self) -> None:
        """The facts of deleted documents cannot be read again, so they stay if the rule still reads their streams."""
        kept = self.account.scope.streams if None in self._streams else list(filter(None, self._streams))
        has_gap = self.head.last_document == heads.STOPPED
        unseen = unseen_before(self.account, self.rule) if has_gap else self.head.unseen_before
        with self._store.writing() as connection:
            head = self.change(
                connection,
                meaning=self._meaning,
                last_document=0,
                last_sample=0,
                rebuilt_at_document=heads.newest_document(connection),
                direction=self.rule.direction,
                unreadable_at=None,
                unseen_before=unseen,
            )
            if head is not None:
                entries.clear(connection, head.subscription, kept if self.head.direction == head.direction else ())
        self.follow(head)

    def _add(self, rows: Sequence[Any]) -> None:
        number = self.saved.number
        new: dict[int, Fact] = {}
        streams = {row.number: row.stream for row in rows}
        columns: dict[str, Any] = {"last_sample" if rows[-1].is_sample else "last_document": rows[-1].number}
        for row in rows:
            try:
                new |= {_entry_of(fact): fact for fact in self.reader.facts(row)}
            except (DocumentError, EvaluationError) as error:
                columns["unreadable_at"] = row.received_at
                self._report_unreadable(row.document_id, error.message)
        keys = {entry: links.keys_of(fact) for entry, fact in new.items()}
        stored = self._candidates(new, keys)
        facts = {entry.entry: fact_of(entry.fact) for entry in stored.values()} | new
        new_links = {(topic, entry) for entry, fact in new.items() for topic in links.own_topics(fact)}
        for topics_of in (links.naming_topics, links.supplier_topics):
            new_links |= {(topic, _entry_of(fact)) for fact, topic in topics_of(facts.values(), new.values())}

        with self._store.reading() as connection:
            seeds = {entry for _, entry in new_links} - new.keys()
            affected = entries.linked(connection, number, seeds, {topic for topic, _ in new_links})
            stored |= {entry.entry: entry for entry in entries.read(connection, number, affected - stored.keys())}
            affected &= stored.keys()
            facts = {entry: facts.get(entry) or fact_of(stored[entry].fact) for entry in affected} | new
            invoices = {fact.document for fact in facts.values() if isinstance(fact, Claim)}
            former = balances.read(connection, number, invoices)
        states = []
        needed = set[Place]()
        for balance in settle(facts.values(), self.terms._replace(unseen_before=self.head.unseen_before)):
            states += (own := list(self._states(balance, former)))
            needed |= balance.evidence if own[-1].report_at or own[-1].overdue_since else set()
        needed_until = {
            entry: self._needed_until(fact) if (fact.document, fact.position) in needed else None
            for entry, fact in facts.items()
        }

        added = [
            Entry(entry, fact.document, streams[fact.document], json_of(fact), needed_until[entry])
            for entry, fact in new.items()
        ]
        changed = {
            entry: needed_until[entry] for entry in affected if stored[entry].needed_until != needed_until[entry]
        }
        key_rows = list(_key_rows(new, keys))
        states = [state for state in states if state != former.get(state.document)]
        with self._store.writing() as connection:
            if (head := self.change(connection, **columns)) is not None:
                entries.add(connection, number, added, new_links, key_rows)
                entries.set_needed(connection, number, changed)
                balances.write(connection, number, states)
        self.follow(head)
        texts = [*(entry.fact for entry in added), *(state.balance or "" for state in states)]
        row_count = len(texts) + len(new_links) + len(key_rows)
        self._sizes.note_write(number, heads.ROW_BYTES * row_count + sum(len(text.encode()) for text in texts))

    def _candidates(self, new: Mapping[int, Fact], keys: Mapping[int, links.Keys]) -> dict[int, Entry]:
        """The stored facts that new facts may be linked with. Only recent bookings can pay a new invoice."""
        claims = {entry: fact for entry, fact in new.items() if isinstance(fact, Claim)}
        for_claims = {key for entry in claims for key in keys[entry].sought}
        of_any_time = {key for entry in new.keys() - claims.keys() for key in keys[entry].sought}
        of_any_time |= {key for entry in claims for key in keys[entry].sought_of_supplier}
        since_us = min((to_microseconds(claim.time) for claim in claims.values()), default=0)
        since_us -= self.terms.earlier // timedelta(microseconds=1)
        with self._store.reading() as connection:
            found = entries.with_keys(connection, self.saved.number, for_claims, since_us)
            found |= entries.with_keys(connection, self.saved.number, of_any_time)
            return {entry.entry: entry for entry in entries.read(connection, self.saved.number, found)}

    def _states(self, balance: Balance, former: Mapping[int, State]) -> Iterator[State]:
        """The states of a debt's versions, of which the latest comes last.

        An invoice is reported once, and again for each later return of a payment. An invoice from before the rule is
        watched if its deadline was open when it was included, or if its payment has come back since.
        """
        head = self.head
        known = [former[document] for document in balance.documents if document in former]
        reported = max((state.reported_return for state in known if state.reported_return is not None), default=None)
        is_watched = any(state.is_watched for state in known) or max(balance.documents) >= head.first_document
        if head.included_at is not None:
            is_watched |= balance.deadline > head.included_at or balance.last_return >= head.first_document
        *earlier, latest = balance.documents
        yield from (State(document, is_watched, latest, reported) for document in earlier)
        is_open = is_watched and balance.is_selected and balance.is_open
        is_pending = is_open and (reported is None or balance.last_return > reported)
        yield State(
            latest,
            is_watched,
            latest,
            reported,
            report_at=balance.deadline if is_pending else None,
            overdue_since=balance.deadline if is_open and reported is not None else None,
            balance=balance.json() if balance.is_selected else None,
        )

    def _needed_until(self, fact: Fact) -> datetime:
        """A tenant keeps the operator's documents no longer than its joins could."""
        seconds = None if self.account.quotas is None else self.account.quotas.join_window_seconds
        longest = _FOREVER - fact.time
        return (
            _FOREVER if seconds is None or seconds > longest.total_seconds() else fact.time + timedelta(seconds=seconds)
        )

    def _report_unreadable(self, document_id: str, cause: str) -> None:
        conditions = self.account.stages.publishing.conditions
        text = f"It has left out “{document_id[:200]}”, because it cannot be read: {cause}"
        conditions.about(self.saved.subscription_id).event("subscription-incomplete", text)
        conditions.save()

    def tidy(self, after: int, now: datetime) -> int | None:
        """Delete linked facts once all their documents are deleted, and none can matter to a later invoice.

        It looks at some entries `after` a number, and returns where to continue; None at the end.
        """
        number = self.saved.number
        deleted: dict[int, Fact] = {}
        seen = set[int]()
        with self._store.reading() as connection:
            abandoned = entries.abandoned(connection, number, after, _TIDIED_ENTRIES)
            for first in (entry for entry in abandoned if entry not in seen):
                seen |= (group := entries.linked(connection, number, {first}, set()))
                documents = set(map(entries.document_of, group))
                if entries.stored_documents(connection, documents):
                    continue
                facts = {entry.entry: fact_of(entry.fact) for entry in entries.read(connection, number, group)}
                is_pending = any(state.report_at for state in balances.read(connection, number, documents).values())
                if not is_pending and all(now - fact.time > self.terms.earlier for fact in facts.values()):
                    deleted |= facts
        if deleted:
            keys = _key_rows(deleted, {entry: links.keys_of(fact) for entry, fact in deleted.items()})
            with self._store.writing() as connection:
                if (head := self.change(connection)) is not None:
                    entries.delete(connection, number, set(deleted), keys)
            self.follow(head)
            self._sizes.note_write(number, 0)
        return abandoned[-1] if len(abandoned) == _TIDIED_ENTRIES else None


def stored_streams(account: Account, rule: Rule) -> list[str | None]:
    """The stored names of the streams of a rule's invoices and bank messages; None for any stream."""
    return [side.stream and account.scope.stored_stream(side.stream) for side in rule.selections]


def unseen_before(account: Account, rule: Rule) -> datetime | None:
    """The time before which retention has deleted the bank messages of a rule."""
    stream = rule.selections[-1].stream
    streams = account.scope.streams if stream is None else [stream]
    return max(completeness.complete_since(account.store, streams).values(), default=None)


def _entry_of(fact: Fact) -> int:
    return entries.entry_number(fact.document, fact.position)


def _key_rows(facts: Mapping[int, Fact], keys: Mapping[int, links.Keys]) -> Iterable[tuple[int, int, int]]:
    return ((key, to_microseconds(fact.time), entry) for entry, fact in facts.items() for key in keys[entry].own)
