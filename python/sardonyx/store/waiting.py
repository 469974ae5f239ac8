"""Notifications that may wait: many documents are matched at once, some time after they came.

A document is matched once, for all delays, when the shortest is over. The notifications of a longer delay are held
until the oldest of them is due. Matching once for each delay would let subscribers multiply the work.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property, partial
from types import SimpleNamespace
from typing import Any, NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx.broker import Broker, QuietBroker
from sardonyx.model import DeadLetter, Document, Notification, Subscription
from sardonyx.reports import PublishReport
from sardonyx.settings import BrokerSettings
from sardonyx.store import tables
from sardonyx.store.changes import as_tables, load
from sardonyx.store.contents import Allowance, as_notifications, share_results
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.database import Database, may_drain, may_read_extras, version_of
from sardonyx.store.documents import write_letters
from sardonyx.store.matching import Matcher, Matches, Select
from sardonyx.store.migrations.installed_functions import check_installed_functions
from sardonyx.store.notifications import COLUMNS, Backlog, Row, accepted_rows, flush, release, release_unread
from sardonyx.store.once import KeysOf, Ledger
from sardonyx.store.refusals import around_refusals
from sardonyx.store.scope import Scope
from sardonyx.store.status import IS_IN_FORCE
from sardonyx.store.unstorable import storable_rows
from sardonyx.subscriptions.restrictions import unapplied
from sardonyx.subscriptions.tabular import SCHEMA

__all__ = ["Delayed", "among", "catch_up", "is_overtaken", "let_wait", "match_waiting", "notify_overtaken"]

_DOCUMENTS = 1000
_BYTES = 32 * 1024 * 1024
"""Documents that are matched in one transaction, and their size."""
_FEW_DOCUMENTS, _ROWS = 3, 50_000
_SUBSCRIPTIONS = 200
"""Subscriptions whose held notifications are logged in one transaction; fewer if these are more than `_ROWS`."""
_KEPT = timedelta(days=1)
"""So long former subscriptions stay: somebody may be matching a document right now that will wait for them."""
_NEVER = 2**62
_NEEDS_SERVICE = "only the service can compare areas; publish the document there"
_TERMS = {"version": pa.int64(), "until_version": pa.int64(), "endpoint": pa.string(), "delay_seconds": pa.float64()}
_DELAYED = pa.schema([*SCHEMA, *_TERMS.items(), ("area", pa.string()), ("once_per", pa.string())])

_waiting, _held, _document = tables.waiting_document.c, tables.held_notification.c, tables.document.c


class _Delayed(NamedTuple):
    """A subscription with a delay, and when it was in force."""

    subscription_id: str
    version: int
    until_version: int
    endpoint: str | None
    delay_seconds: float
    language: str
    area: str | None
    """None for a current subscription if the pass has a `select`, since that knows the current areas."""
    once_per: str | None


class Former(NamedTuple):
    """A delayed subscription as it was before it was changed or removed."""

    subscription: Subscription
    area: str | None
    version: int


@dataclass(frozen=True, slots=True)
class Delayed(Document):
    """A document whose delayed recipients are being selected."""

    former: Mapping[str, Former] = field(default_factory=dict)
    """By id, those of its matches that were changed or removed since it came."""


_Recipient = tuple[_Delayed, str | None]
"""A subscription with its result."""
BeforeCommit = Callable[[sa.Connection, int], None]
MatcherOf = Callable[[Broker, Callable[[str], str], Callable[[str, Document], bool]], Matcher]


def let_wait(connection: sa.Connection, numbers: Collection[int], first_version: int, delay: float | None) -> None:
    """Keep new documents for delayed subscriptions, if there are any; the others matched as of a version or later."""
    if numbers and delay is not None:
        due_at = datetime.now(UTC) + timedelta(seconds=delay)
        row = {"due_at": due_at, "first_version": first_version, "last_version": version_of(connection)}
        connection.execute(sa.insert(tables.waiting_document), [{"document": number, **row} for number in numbers])


def among(store: Database, scope: Scope, numbers: Collection[int]) -> set[int]:
    """Of some documents, the numbers that wait for a subscription of a scope."""
    known = tables.subscription.c
    is_reader = known.delay_seconds.is_not(None) & (known.stream.is_(None) | (known.stream == _document.stream))
    query = sa.select(_waiting.document).where(_waiting.document.in_(numbers), _document.number == _waiting.document)
    query = query.where(sa.exists().where(is_reader, IS_IN_FORCE, scope.owns_row(known.subscription_id)))
    with store.reading() as connection:
        return set(connection.scalars(query))


def match_waiting(
    store: Database,
    select: Select | None = None,
    settings: BrokerSettings | None = None,
    *,
    result_copies_bytes: int | None = None,
    before_commit: BeforeCommit | None = None,
    matcher_of: MatcherOf | None = None,
    allowance: Allowance | None = None,
    keys_of: KeysOf | None = None,
) -> PublishReport:
    """Create the delayed notifications that are due, for all documents since each subscription's last run.

    Does nothing while none is due, so it may be called often, by several threads and processes. The notifications are
    those that the subscriptions would have had without a delay: one that was changed or removed meanwhile still applies
    to earlier documents. After an interruption, the next call resumes. `select` is called for each document in turn,
    and names the delayed subscriptions to notify. Without `select`, a match of a subscription that has an area is a
    dead letter of kind `unsupported`. `settings` are those of the broker that matches, and `result_copies_bytes` is
    the service's setting. `before_commit` is called in each transaction that has matched documents, with its
    connection and the highest of their numbers. `matcher_of` replaces the matching: it gets the broker of one pass,
    a function from that broker's ids to those of the store, and one that says whether such a subscription was in
    force for a document. An `allowance` decides what is written for each owner; the report then has only the number
    of documents. `keys_of` reads the keys of `once_per`; without both, such a match is a dead letter too.

    Raises `SettingsError`, and leaves the documents waiting, if in-database matching must be installed again.

    >>> from sardonyx.store import Store
    >>> with Store() as store:
    ...     _ = store.register_many([("big", "/order[@total > 100]")], delay=timedelta(microseconds=1))
    ...     at_once = store.publish([Document("m1", "<order total='250'/>")], store.broker())
    ...     len(at_once), [found.subscription_id for found in match_waiting(store)]
    (0, ['big'])
    """
    with store.reading() as connection:
        due = _due_delays(connection)
        if connection.scalar(sa.select(sa.exists().where(_is_due(connection, _waiting.due_at)))):
            due.add(Backlog.read(connection).shortest_delay or 0)
    if not due:
        return PublishReport((), (), 0)
    matching = _Round(store, due, select, settings, result_copies_bytes, before_commit, matcher_of, allowance, keys_of)
    matching.match_all()
    matching.release_due()
    former = tables.former_subscription
    oldest = sa.select(sa.func.coalesce(sa.func.min(_waiting.first_version), _NEVER)).scalar_subquery()
    with store.writing() as connection:
        is_old = former.c.changed_at < datetime.now(UTC) - _KEPT
        connection.execute(sa.delete(former).where(is_old, former.c.until_version <= oldest))
    return PublishReport(tuple(matching.notifications), tuple(matching.letters), matching.documents)


def is_overtaken(source: Database | sa.Connection, since: int = 0) -> bool:
    """Whether documents wait for a subscription that lost its delay after a version: `catch_up` before publishing."""
    oldest = sa.select(sa.func.min(_waiting.first_version)).scalar_subquery()
    found = sa.exists().where(tables.former_subscription.c.until_version > oldest, _is_immediate_now(since))
    with source.reading() if isinstance(source, Database) else nullcontext(source) as connection:
        return bool(connection.scalar(sa.select(found)))


def _is_immediate_now(since: int = 0) -> sa.Exists:
    known, former = tables.subscription.c, tables.former_subscription.c
    same = known.subscription_id == former.subscription_id
    return sa.exists().where(same, known.delay_seconds.is_(None), known.version > since)


def notify_overtaken(store: Database, settings: BrokerSettings | None) -> None:
    """Notify only the subscriptions that have lost their delay; the documents keep waiting for the others.

    In place of `catch_up`, for a publisher that does not know the `select` and the settings of delayed matching.
    """
    _Round(store, set(), None, settings, None, only_overtaken=True).match_all()


def catch_up(
    store: Database,
    select: Select | None = None,
    settings: BrokerSettings | None = None,
    *,
    result_copies_bytes: int | None = None,
    before_commit: BeforeCommit | None = None,
    matcher_of: MatcherOf | None = None,
    allowance: Allowance | None = None,
    keys_of: KeysOf | None = None,
) -> None:
    """Match all waiting documents now, and hold their notifications; otherwise as `match_waiting`."""
    given = (select, settings, result_copies_bytes, before_commit, matcher_of, allowance, keys_of)
    _Round(store, set(), *given).match_all()


def _due_delays(connection: sa.Connection) -> set[float]:
    due = sa.select(_held.delay_seconds).where(_is_due(connection, _held.due_at)).distinct()
    return set(connection.scalars(due)) if may_read_extras(connection) else set()


def _is_due(connection: sa.Connection, due_at: sa.ColumnElement[datetime]) -> sa.ColumnElement[bool]:
    """Whether a row has waited long enough.

    None waits longer than the longest delay: where more is left, the clock was ahead when the document came.
    """
    now = datetime.now(UTC)
    longest = 0.0
    for table in (tables.subscription, tables.former_subscription):
        delay = table.c.delay_seconds
        longest = max(longest, connection.scalar(sa.select(sa.func.max(delay)).where(delay.is_not(None))) or 0)
    return sa.or_(due_at <= now, due_at > now + timedelta(seconds=longest))


def _subscriptions(
    connection: sa.Connection, since: int, settings: BrokerSettings | None, only_overtaken: bool, with_areas: bool
) -> tuple[Broker, list[_Delayed]]:
    """All subscriptions with a delay that were in force since a version; in the broker they have their place as id."""
    known, former = tables.subscription.c, tables.former_subscription.c
    never = sa.literal(_NEVER, sa.BigInteger)
    names = _DELAYED.names[:-2]
    area = known.area if with_areas else sa.cast(sa.null(), sa.Text)
    current = sa.select(*(known.get(name, never) for name in names), area, known.once_per)
    current = current.where(known.delay_seconds.is_not(None), IS_IN_FORCE)
    earlier = sa.select(*(former[name] for name in names), former.area, former.once_per)
    earlier = earlier.where(former.until_version > since)
    asked = earlier.where(_is_immediate_now()) if only_overtaken else sa.union_all(current, earlier)
    broker, delayed = QuietBroker(settings), list[_Delayed]()
    for table in as_tables(connection, asked, _DELAYED):
        places = pa.array(range(len(delayed), len(delayed) + table.num_rows)).cast(pa.string())
        delayed.extend(map(_Delayed, *(table[name].to_pylist() for name in _Delayed._fields), strict=False))
        load(broker, [table.set_column(0, "subscription_id", places)], lambda place: delayed[int(place)][0])
    return broker, delayed


class _Round:
    """One pass over the waiting documents. Notifications of the `due` delays are logged, and the others held."""

    def __init__(
        self,
        store: Database,
        due: set[float],
        select: Select | None,
        settings: BrokerSettings | None,
        result_copies_bytes: int | None,
        before_commit: BeforeCommit | None = None,
        matcher_of: MatcherOf | None = None,
        allowance: Allowance | None = None,
        keys_of: KeysOf | None = None,
        only_overtaken: bool = False,
    ) -> None:
        self._allowance, self._keys_of = allowance, keys_of
        self._before_commit, self._only_overtaken = before_commit, only_overtaken
        self._store, self._due, self._select, self._copies_bytes = store, due, select, result_copies_bytes
        self.notifications: list[Notification] = []
        self.letters: list[DeadLetter] = []
        self.documents = 0
        self._current: Sequence[Any] = ()
        with store.reading() as connection:
            sizes = sa.select(_document.number, sa.func.length(_document.payload)).join(tables.waiting_document)
            waiting = connection.execute(sizes.order_by(_waiting.document)).all()
            if waiting and not only_overtaken:
                check_installed_functions(Catalog.of(connection, store.namespace))
            since = connection.scalar(sa.select(sa.func.min(_waiting.first_version)))
            self._broker, self._delayed = (
                _subscriptions(connection, since or 0, settings, only_overtaken, with_areas=select is None)
                if waiting
                else (QuietBroker(settings), [])
            )
        self._parts = list(_parts(waiting, self._at_a_time()))
        self._matcher = matcher_of and matcher_of(self._broker, self._stored_id, self._applies)
        self._ids = store.notification_ids if store.notification_ids.is_chosen else self._broker.notification_ids

    def _at_a_time(self) -> int:
        """So few documents that what tenants' subscriptions make of them fits into memory before it is charged."""
        tenants = sum(each.subscription_id.startswith("@") for each in self._delayed) if self._allowance else 0
        if tenants and self._broker.index.stats().get("transformations"):
            return _FEW_DOCUMENTS
        return min(_DOCUMENTS, max(_FEW_DOCUMENTS, _ROWS // max(tenants, 1)))

    def _stored_id(self, place: str) -> str:
        """A replaced subscription has its version appended, so that it is not taken for its successor."""
        each = self._delayed[int(place)]
        return each.subscription_id + ("" if each.until_version == _NEVER else f"\n{each.version}")

    def _applies(self, place: str, document: Document) -> bool:
        return _was_in_force(self._delayed[int(place)], self._current[int(document.document_id)])

    @cached_property
    def _by_id(self) -> dict[str, list[_Delayed]]:
        found: dict[str, list[_Delayed]] = {}
        for each in self._delayed:
            found.setdefault(each.subscription_id, []).append(each)
        return found

    def match_all(self) -> None:
        """Match the documents in their order, some in each transaction."""
        for numbers in self._parts:
            if self._allowance is None and self._before_commit is None:
                around_refusals(partial(self._match, numbers))
            else:  # their state would outlast a rollback, so the caller has to repeat the round
                self._match(numbers)

    def release_due(self) -> None:
        """Log what is still held of the delays that are due; all of one endpoint in one transaction."""
        with self._store.reading() as connection:
            due = self._due | _due_delays(connection)
            kinds = (_held.subscription_id, _held.endpoint, _held.delay_seconds)
            held = sa.select(*kinds, sa.func.count()).group_by(*kinds)
            rows = connection.execute(held).all() if may_read_extras(connection) else []
        for names in _together(sorted((end or "", name, count) for name, end, delay, count in rows if delay in due)):
            around_refusals(partial(self._release, names))

    def _release(self, names: Collection[str]) -> None:
        with self._store.writing() as connection:
            self._log(connection, names)

    def _match(self, numbers: Sequence[int]) -> None:
        """Match some documents, and write what is found while they cease to wait: both or neither."""
        asked = sa.select(tables.document, _waiting.first_version, _waiting.last_version).join(tables.waiting_document)
        with self._store.reading() as connection:
            documents = connection.execute(asked.where(_document.number.in_(numbers)).order_by(_document.number)).all()
        self._current = documents
        given = [
            Document(str(at), each.payload, each.stream or None, arrival=each.received_at)
            for at, each in enumerate(documents)
        ]
        matches = self._matcher(given) if self._matcher else Matches.of_batch(self._broker, given)
        logged, faults = tables.notification.c, tables.dead_letter.c
        with self._store.writing() as connection:
            own = _lock(connection, numbers) if self._only_overtaken else _take(connection, numbers)
            if may_drain(connection, tables.notification_batch):
                flush(connection)
            # A subscription may have been matched at once, shortly before it got its delay.
            pairs = sa.select(logged.document, logged.subscription_id).where(logged.document.in_(own))
            known = {(number, name) for number, name in connection.execute(pairs)}
            selected = []
            refused: list[tuple[int, DeadLetter]] = []
            for at, row in enumerate(documents):
                if row.number in own:
                    document, recipients = self._recipients(row, matches.ids[str(at)], matches.results[str(at)])
                    new = {name: each for name, each in recipients.items() if (row.number, name) not in known}
                    if self._select is None and not self._only_overtaken:
                        refused += _refuse_restricted(row, new, applies_once_per=self._keys_of is not None)
                    selected.append((row, document, new))
            found = self._all_rows(connection, selected, refused)
            can_hold = not self._only_overtaken and may_read_extras(connection)
            # Those of an endpoint wait for `release_due`, so that no crash leaves a part of its digest in the log.
            early = (row for row in found if row["delay_seconds"] in self._due and row["endpoint"] is None)
            due = {row["subscription_id"] for row in (early if can_hold else found)}
            self._log(connection, due, [row for row in found if row["subscription_id"] in due])
            if held := [row for row in found if row["subscription_id"] not in due]:
                connection.execute(sa.insert(tables.held_notification), held)
            if self._only_overtaken:
                return
            unreadable = sa.select(faults.document).where(faults.document.in_(own), faults.subscription_id.is_(None))
            reported = set(connection.scalars(unreadable))
            letters = [each for each in self._letters(matches.letters, documents, reported) if each[0] in own]
            if self._allowance is not None:
                admit = self._allowance.admit_letters
                letters = [each for each in letters if admit(connection, [each[1]])]
            letters += refused
            write_letters(connection, letters)
            if own and self._before_commit is not None:
                self._before_commit(connection, max(own))
        if self._allowance is None:
            self.letters += (letter for _, letter in letters)
        else:
            self._allowance.committed()
        self.documents += len(own)

    def _all_rows(
        self, connection: sa.Connection, selected: Sequence[tuple[Any, Delayed, dict[str, _Recipient]]],
        refused: list[tuple[int, DeadLetter]],
    ) -> list[dict[str, Any]]:  # fmt: skip
        """As `_rows` for several documents, without repeats."""
        named = ((document, row.number, list(own)) for row, document, own in selected)
        ledger = self._keys_of and Ledger(connection, self._keys_of, named, self._allowance)
        found: list[dict[str, Any]] = []
        for position, (row, _, recipients) in enumerate(selected):
            repeats = ledger.repeats(position) if ledger else {}
            new = [each for name, each in recipients.items() if name not in repeats]
            found += (rows := list(self._rows(connection, row, new, refused)))
            if ledger:
                ledger.note(position, [each["subscription_id"] for each in rows])
        if ledger:
            ledger.write()
        return found

    def _recipients(
        self, document: Any, places: Sequence[str], results: Mapping[str, str]
    ) -> tuple[Delayed, dict[str, _Recipient]]:
        """A document, and by id the subscriptions to notify; `places` are the broker's ids of those that match."""
        matched: dict[str, _Recipient] = {}
        former: dict[str, Former] = {}
        for place in places:
            each = self._delayed[int(place)]
            if _was_in_force(each, document) and each.subscription_id not in matched:
                matched[each.subscription_id] = (each, results.get(place))
                if each.until_version != _NEVER and place in self._broker:
                    former[each.subscription_id] = Former(self._broker[place], each.area, each.version)
        stream, arrival = document.stream or None, document.received_at
        given = Delayed(document.document_id, document.payload, stream, former=former, arrival=arrival)
        if self._select is None:
            return given, matched
        chosen = self._select(given, list(matched))
        for name in set(chosen).difference(matched):
            for each in self._by_id.get(name, ()):
                if _was_in_force(each, document):
                    matched[name] = (each, "" if each.language == "xquery" else None)
        return given, {name: matched[name] for name in chosen if name in matched}

    def _rows(
        self, connection: sa.Connection, document: Any, recipients: Sequence[_Recipient],
        refused: list[tuple[int, DeadLetter]],
    ) -> Iterator[dict[str, Any]]:  # fmt: skip
        """Rows of `held_notification` for one document. Those that the allowance refuses are added to `refused`."""
        number, name, stream = document.number, document.document_id, document.stream
        rows: list[Row] = [
            (number, name, each.subscription_id, result, self._ids.make(name, each.subscription_id, stream))
            for each, result in recipients
        ]
        rows, unstorable = storable_rows(connection, rows)
        refused += ((number, letter) for letter in unstorable)
        received = min(document.received_at, datetime.now(UTC))
        if self._allowance is None:
            rows = share_results(connection, rows, self._copies_bytes)
        else:
            rows, letters = self._allowance.admit(connection, stream, rows)
            refused += ((number, letter) for letter in letters)
        rows, letters = accepted_rows(connection, rows)
        refused += ((number, letter) for letter in letters)
        by_id = {each.subscription_id: each for each, _ in recipients}
        for row in rows:
            each = by_id[row[2]]
            terms = {"delay_seconds": each.delay_seconds, "due_at": received + timedelta(seconds=each.delay_seconds)}
            yield dict(zip(COLUMNS, row, strict=True), endpoint=each.endpoint, **terms)

    def _letters(
        self, letters: Sequence[DeadLetter], documents: Sequence[Any], reported: set[int]
    ) -> Iterator[tuple[int, DeadLetter]]:
        for letter in letters:
            document = documents[int(letter.document_id or 0)]
            named = replace(letter, document_id=document.document_id)
            if letter.subscription_id is None:
                if document.number not in reported:
                    yield document.number, named
            elif _was_in_force(subscription := self._delayed[int(letter.subscription_id)], document):
                yield document.number, replace(named, subscription_id=subscription.subscription_id)

    def _log(self, connection: sa.Connection, names: Collection[str], later: Sequence[Mapping[str, Any]] = ()) -> None:
        rows = [{name: row[name] for name in (*COLUMNS, "endpoint")} for row in later]
        if self._allowance is not None:
            release_unread(connection, names)
            release(connection, (), rows)
            return
        rows = release(connection, names, rows)
        self.notifications += as_notifications(connection, self._ids, [SimpleNamespace(**row) for row in rows])


def _refuse_restricted(
    document: Any, recipients: dict[str, _Recipient], *, applies_once_per: bool
) -> list[tuple[int, DeadLetter]]:
    """Remove the recipients that have an area, or a `once_per` that is not applied; returns their dead letters."""
    letters = []
    for name, (each, _) in list(recipients.items()):
        if each.area is not None or (each.once_per is not None and not applies_once_per):
            del recipients[name]
            reason = unapplied("once_per") if each.area is None else _NEEDS_SERVICE
            letters.append((document.number, DeadLetter("unsupported", reason, document.document_id, name)))
    return letters


def _parts(sizes: Iterable[Sequence[Any]], most: int) -> Iterator[list[int]]:
    """Given numbers and sizes of documents, the numbers for each transaction."""
    numbers, total = [], 0
    for number, size in sizes:
        numbers.append(number)
        total += size
        if len(numbers) >= most or total >= _BYTES:
            yield numbers
            numbers, total = [], 0
    if numbers:
        yield numbers


def _together(held: Iterable[tuple[str, str, int]]) -> Iterator[set[str]]:
    """Given sorted endpoints, subscriptions and their numbers of rows, the subscriptions for each transaction."""
    names, total, last = set[str](), 0, ""
    for endpoint, name, count in held:
        is_full = len(names) >= _SUBSCRIPTIONS or total + count > _ROWS
        if names and is_full and (endpoint != last or not endpoint):
            yield names
            names, total = set(), 0
        names.add(name)
        total, last = total + count, endpoint
    if names:
        yield names


def _take(connection: sa.Connection, numbers: Sequence[int]) -> set[int]:
    """End the wait of documents; returns those with which no other process was faster."""
    # Those that somebody is about to delete stay, to avoid a deadlock.
    here = sa.select(_document.number).where(_document.number.in_(numbers))
    free = connection.scalars(here.with_for_update(read=True, key_share=True, skip_locked=True)).all()
    taken = sa.delete(tables.waiting_document).where(_waiting.document.in_(free)).returning(_waiting.document)
    return set(connection.scalars(taken))


def _lock(connection: sa.Connection, numbers: Sequence[int]) -> set[int]:
    """Those of some documents that still wait; no other process takes them during this transaction."""
    found = sa.select(_waiting.document).where(_waiting.document.in_(numbers)).order_by(_waiting.document)
    return set(connection.scalars(found.with_for_update()))


def _was_in_force(subscription: _Delayed, document: Any) -> bool:
    return bool(subscription.version <= document.last_version and subscription.until_version > document.first_version)
