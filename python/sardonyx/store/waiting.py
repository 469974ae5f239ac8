"""Notifications that may wait: many documents are matched at once, some time after they came."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx.broker import Broker
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import PublishReport
from sardonyx.settings import BrokerSettings
from sardonyx.store import tables
from sardonyx.store.changes import as_tables, load
from sardonyx.store.database import Database, version_of
from sardonyx.store.documents import write_letters
from sardonyx.store.matching import Select
from sardonyx.store.notifications import append
from sardonyx.subscriptions.tabular import SCHEMA

__all__ = ["let_wait", "match_waiting"]

_DOCUMENTS = 1000
"""Documents that are matched in one transaction."""
_KEPT = timedelta(days=1)
"""So long former subscriptions stay: somebody may be matching a document right now that will wait for them."""
_NEVER = 2**62
_DELAYED = pa.schema([*SCHEMA, ("version", pa.int64()), ("until_version", pa.int64()), ("endpoint", pa.string())])
_SHORTEST = """
SELECT min(delay) FROM (
    SELECT min(delay_seconds) AS delay FROM subscription WHERE delay_seconds IS NOT NULL
    UNION ALL SELECT min(delay_seconds) FROM former_subscription
) AS delays
"""


class _Delayed(NamedTuple):
    """A subscription with a delay, and when it was in force."""

    subscription_id: str
    version: int
    until_version: int
    endpoint: str | None


class _Waiting(NamedTuple):
    """A row of `waiting_document`."""

    document: int
    first_version: int
    last_version: int


def let_wait(connection: sa.Connection, numbers: Collection[int], first_version: int) -> None:
    """Keep new documents for delayed subscriptions, if there are any; the others matched as of a version or later."""
    if numbers and (delay := connection.exec_driver_sql(_SHORTEST).scalar()) is not None:
        due_at = datetime.now(UTC) + timedelta(seconds=delay)
        row = {"due_at": due_at, "first_version": first_version, "last_version": version_of(connection)}
        connection.execute(sa.insert(tables.waiting_document), [{"document": number, **row} for number in numbers])


def match_waiting(
    store: Database, select: Select | None = None, settings: BrokerSettings | None = None
) -> PublishReport:
    """Make the notifications of subscriptions with a delay, for all documents since the last time.

    Does nothing while no document has waited for the shortest delay yet, so it may be called often, and by several
    processes. The notifications are those that the subscriptions would have had without a delay: of a subscription that
    was changed or removed meanwhile, the documents before count as well. If it is interrupted, the next call goes on.
    With `select` only the subscriptions that it chooses are notified. `settings` are those of the broker that matches.

    >>> from sardonyx.store import Store
    >>> with Store() as store:
    ...     _ = store.register_many([("big", "/order[@total > 100]")], delay=timedelta(microseconds=1))
    ...     at_once = store.publish([Document("m1", "<order total='250'/>")], store.broker())
    ...     len(at_once), [found.subscription_id for found in match_waiting(store)]
    (0, ['big'])
    """
    waiting = tables.waiting_document.c
    with store.reading() as connection:
        if connection.scalar(sa.select(waiting.document).where(_is_due(connection)).limit(1)) is None:
            return PublishReport((), (), 0)
        columns = (waiting.document, waiting.first_version, waiting.last_version)
        rows = [_Waiting(*row) for row in connection.execute(sa.select(*columns).order_by(waiting.document))]
        broker, delayed = _subscriptions(connection, min(row.first_version for row in rows), settings)
    notifications: list[Notification] = []
    letters: list[DeadLetter] = []
    documents = 0
    for start in range(0, len(rows), _DOCUMENTS):
        report = _match(store, rows[start : start + _DOCUMENTS], broker, delayed, select)
        notifications += report.notifications
        letters += report.dead_letters
        documents += report.documents
    former = tables.former_subscription
    oldest = sa.select(sa.func.coalesce(sa.func.min(waiting.first_version), _NEVER)).scalar_subquery()
    with store.writing() as connection:
        is_old = former.c.changed_at < datetime.now(UTC) - _KEPT
        connection.execute(sa.delete(former).where(is_old, former.c.until_version <= oldest))
    return PublishReport(tuple(notifications), tuple(letters), documents)


def _is_due(connection: sa.Connection) -> sa.ColumnElement[bool]:
    """Whether a document has waited long enough.

    None waits longer than the longest delay: where more is left, the clock was ahead when the document came.
    """
    now, due_at = datetime.now(UTC), tables.waiting_document.c.due_at
    longest = 0.0
    for table in (tables.subscription, tables.former_subscription):
        delay = table.c.delay_seconds
        longest = max(longest, connection.scalar(sa.select(sa.func.max(delay)).where(delay.is_not(None))) or 0)
    return sa.or_(due_at <= now, due_at > now + timedelta(seconds=longest))


def _subscriptions(
    connection: sa.Connection, since: int, settings: BrokerSettings | None
) -> tuple[Broker, list[_Delayed]]:
    """All subscriptions with a delay that were in force since a version; in the broker they have their place as id."""
    known, former = tables.subscription.c, tables.former_subscription.c
    asked = sa.union_all(
        sa.select(
            *(known[name] for name in SCHEMA.names), known.version, sa.literal(_NEVER, sa.BigInteger), known.endpoint
        ).where(known.delay_seconds.is_not(None)),
        sa.select(
            *(former[name] for name in SCHEMA.names), former.version, former.until_version, former.endpoint
        ).where(former.until_version > since),
    )
    broker, delayed = Broker(settings), list[_Delayed]()
    for table in as_tables(connection, asked, _DELAYED):
        places = pa.array(range(len(delayed), len(delayed) + table.num_rows)).cast(pa.string())
        delayed.extend(map(_Delayed, *(table[name].to_pylist() for name in _Delayed._fields)))
        load(broker, [table.set_column(0, "subscription_id", places)], lambda place: delayed[int(place)][0])
    return broker, delayed


def _match(
    store: Database, rows: Sequence[_Waiting], broker: Broker, delayed: Sequence[_Delayed], select: Select | None
) -> PublishReport:
    """Match some documents, and write what is found while they cease to wait: both or neither."""
    waits = {row.document: row for row in rows}
    document, told, faults = tables.document.c, tables.notification.c, tables.dead_letter.c
    asked = sa.select(document.number, document.payload, document.stream, document.document_id)
    with store.reading() as connection:
        found = connection.execute(asked.where(document.number.in_(waits))).all()
    names = {number: name for number, _, _, name in found}
    report = broker.publish_many(Document(str(number), payload, stream or None) for number, payload, stream, _ in found)
    table = tables.waiting_document
    news: list[tuple[int, Notification]] = []
    letters: list[tuple[int, DeadLetter]] = []
    endpoints: dict[tuple[int, str], str | None] = {}
    with store.writing() as connection:
        # Those that somebody is about to delete stay: he and we would wait for each other.
        here = sa.select(document.number).where(document.number.in_(waits))
        free = connection.scalars(here.with_for_update(read=True, key_share=True, skip_locked=True)).all()
        # Another process may have been faster with some of them.
        taken = sa.delete(table).where(table.c.document.in_(free)).returning(table.c.document)
        own = set(connection.scalars(taken))
        # A subscription may have been matched at once, shortly before it got its delay.
        pairs = sa.select(told.document, told.subscription_id).where(told.document.in_(own))
        known = {(number, name) for number, name in connection.execute(pairs)}
        unreadable = sa.select(faults.document).where(faults.document.in_(own), faults.subscription_id.is_(None))
        refused = set(connection.scalars(unreadable))
        for each in report.notifications:
            number, subscription = int(each.document_id), delayed[int(each.subscription_id)]
            pair = (number, subscription.subscription_id)
            if number in own and pair not in known and _was_in_force(subscription, waits[number]):
                known.add(pair)
                endpoints[pair] = subscription.endpoint
                news.append((number, Notification.of(names[number], subscription.subscription_id, each.result)))
        if select is not None:
            documents = {row.number: Document(row.document_id, row.payload, row.stream or None) for row in found}
            news = _chosen(news, documents, select)
        for letter in report.dead_letters:
            number = int(letter.document_id or 0)
            if letter.subscription_id is None:
                if number in own - refused:
                    letters.append((number, replace(letter, document_id=names[number])))
                continue
            subscription = delayed[int(letter.subscription_id)]
            if number in own and _was_in_force(subscription, waits[number]):
                given = replace(letter, document_id=names[number], subscription_id=subscription.subscription_id)
                letters.append((number, given))
        written = [(at, each.document_id, each.subscription_id, each.result, each.notification_id) for at, each in news]
        append(connection, written, [endpoints[number, each.subscription_id] for number, each in news])
        write_letters(connection, letters)
    return PublishReport(tuple(each for _, each in news), tuple(each for _, each in letters), len(own))


def _chosen(
    news: Sequence[tuple[int, Notification]], documents: Mapping[int, Document], select: Select
) -> list[tuple[int, Notification]]:
    names: dict[int, list[str]] = {}
    for number, each in news:
        names.setdefault(number, []).append(each.subscription_id)
    wanted = {number: set(select(documents[number], own)) for number, own in names.items()}
    return [(number, each) for number, each in news if each.subscription_id in wanted[number]]


def _was_in_force(subscription: _Delayed, row: _Waiting) -> bool:
    return subscription.version <= row.last_version and subscription.until_version > row.first_version
