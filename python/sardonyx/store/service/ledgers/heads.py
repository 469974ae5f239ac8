"""The one row of each ledger, which says which invoices its rule watches, and how far it has read."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Sequence
from datetime import datetime
from itertools import islice
from operator import attrgetter
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.store import samples, tables
from sardonyx.store.reading.history import INLINE_SAMPLE, PUBLISHED
from sardonyx.store.scope import Scope
from sardonyx.store.sizes import bytes_of

__all__ = [
    "ROW_BYTES",
    "STOPPED",
    "Head",
    "SavedRule",
    "change",
    "create",
    "delete",
    "first_document_since",
    "forget_samples",
    "head_of",
    "heads",
    "is_unchanged",
    "is_unread",
    "is_unread_sample",
    "newest_document",
    "newest_published",
    "number_of",
    "read_again",
    "samples_of",
    "saved_rules",
    "set_streams",
    "size_of",
    "unread",
]

STOPPED = 2**62
"""The `last_document` of a ledger whose rule cannot run, so that retention does not wait for it."""
ROW_BYTES = 40
"""The size of a row of a ledger without its JSON, for quotas."""
_ledger = tables.ledger.c
_subscription = tables.subscription.c
_document = tables.document.c
_sample = tables.sample.c
_included = tables.included_sample.c
_MAY_AWAIT_PAYMENTS = _subscription.query.like('%(: rule %"kind":"absence"%"direction":%')
_OWN_TABLES = (tables.ledger_key, tables.ledger_link, tables.ledger_entry, tables.invoice_balance, tables.ledger)


class Head(NamedTuple):
    """A row of `tables.ledger`."""

    subscription: int
    revision: int = 0
    meaning: int = 0
    first_document: int = 0
    last_document: int = 0
    last_sample: int = 0
    rebuilt_at_document: int = 0
    direction: str | None = None
    invoice_stream: str | None = None
    bank_stream: str | None = None
    included_at: datetime | None = None
    unseen_before: datetime | None = None
    unreadable_at: datetime | None = None
    query_checksum: int = 0


class SavedRule(NamedTuple):
    """A subscription that may be a rule for missing payments, as it is at one version."""

    number: int
    subscription_id: str
    version: int


def saved_rules(connection: sa.Connection, since: int, known: Collection[int]) -> list[SavedRule]:
    """The possible rules among the subscriptions that have `known` numbers or have changed after a version."""
    query = sa.select(*_subscription["number", "subscription_id", "version"]).where(_MAY_AWAIT_PAYMENTS)
    parts = (_subscription.number.in_(known), _subscription.version > since)
    return sorted({SavedRule(*row) for part in parts for row in connection.execute(query.where(part))})


def heads(connection: sa.Connection) -> dict[int, Head]:
    """The rows of all ledgers, by the numbers of their subscriptions."""
    return {row.subscription: Head(**row._asdict()) for row in connection.execute(tables.ledger.select())}


def head_of(connection: sa.Connection, subscription: int) -> Head | None:
    """The row of one ledger."""
    row = connection.execute(tables.ledger.select().filter_by(subscription=subscription)).first()
    return None if row is None else Head(**row._asdict())


def number_of(connection: sa.Connection, subscription_id: str) -> int | None:
    """The number of the subscription with a stored id."""
    number: int | None = connection.scalar(sa.select(_subscription.number).filter_by(subscription_id=subscription_id))
    return number


def create(connection: sa.Connection, head: Head) -> None:
    """Begin a ledger."""
    connection.execute(sa.insert(tables.ledger), head._asdict())


def set_streams(
    connection: sa.Connection, subscription: int, invoice_stream: str | None, bank_stream: str | None, checksum: int
) -> None:
    """Note the streams of the rule whose query has a checksum."""
    update = sa.update(tables.ledger).filter_by(subscription=subscription)
    connection.execute(update.values(invoice_stream=invoice_stream, bank_stream=bank_stream, query_checksum=checksum))


def change(connection: sa.Connection, head: Head, **columns: Any) -> Head | None:
    """Begin a change of a ledger, and return its new row; None if the ledger is no longer as in `head`."""
    columns["revision"] = head.revision + 1
    update = sa.update(tables.ledger).filter_by(subscription=head.subscription, revision=head.revision)
    return head._replace(**columns) if connection.execute(update.values(columns)).rowcount else None


def read_again(connection: sa.Connection, subscriptions: Collection[int], **columns: Any) -> None:
    """Ask for a rebuild of some ledgers. The store's version must change too, so that the service notices."""
    update = sa.update(tables.ledger).where(_ledger.subscription.in_(subscriptions))
    connection.execute(update.values(meaning=0, revision=_ledger.revision + 1, **columns))


def samples_of(connection: sa.Connection, subscription: int) -> set[int]:
    """The numbers of the samples that a ledger includes."""
    return set(connection.scalars(sa.select(_included.sample).filter_by(subscription=subscription)))


def forget_samples(connection: sa.Connection, numbers: Collection[int]) -> bool:
    """Let the ledgers that include some samples start again without these. Returns whether there are any."""
    including = sa.select(_ledger.subscription).where(_included.subscription == _ledger.subscription)
    if subscriptions := connection.scalars(including.where(_included.sample.in_(numbers)).distinct()).all():
        read_again(connection, subscriptions)
        entry = tables.ledger_entry.c
        is_theirs = entry.subscription.in_(subscriptions) & entry.document.in_(numbers)
        connection.execute(sa.delete(tables.ledger_entry).where(is_theirs))
    return bool(subscriptions)


def is_unchanged(connection: sa.Connection, rule: SavedRule) -> bool:
    """Whether a rule has not been edited, paused, suspended or removed since its version."""
    is_it = (_subscription.number == rule.number) & (_subscription.version == rule.version)
    return bool(connection.scalar(sa.select(sa.exists().where(is_it))))


def delete(connection: sa.Connection, subscription: int, version: int) -> None:
    """Delete a ledger, unless its subscription has changed after a version."""
    if not connection.scalar(
        sa.select(sa.exists().where(_subscription.number == subscription, _subscription.version > version))
    ):
        for table in _OWN_TABLES:
            connection.execute(sa.delete(table).filter_by(subscription=subscription))


def size_of(connection: sa.Connection, subscription: int) -> int:
    """The bytes of a ledger, for quotas."""
    size = 0
    for table in _OWN_TABLES:
        rows = sa.select(sa.func.count()).select_from(table).filter_by(subscription=subscription)
        size += ROW_BYTES * connection.execute(rows).scalar_one()
    for column in (tables.ledger_entry.c.fact, tables.invoice_balance.c.balance):
        texts = sa.select(sa.func.sum(bytes_of(column))).where(column.table.c.subscription == subscription)
        size += int(connection.scalar(texts) or 0)
    return size


def newest_document(connection: sa.Connection) -> int:
    """The greatest number of a document or sample; 0 if there is none."""
    return max(connection.scalar(sa.select(sa.func.max(column))) or 0 for column in (_document.number, _sample.number))


def newest_published(connection: sa.Connection) -> int:
    """As `newest_document`, without samples."""
    return connection.scalar(sa.select(sa.func.max(_document.number))) or 0


def first_document_since(connection: sa.Connection, moment: datetime) -> int:
    """The number of the first document that arrived from a moment on, or else a number above all documents."""
    first = connection.scalar(sa.select(sa.func.min(_document.number)).where(_document.received_at >= moment))
    return first or newest_document(connection) + 1


def unread(connection: sa.Connection, head: Head, scope: Scope, up_to: int, limit: int) -> Sequence[Any]:
    """The next unread rows, as in `history.newest_documents`: samples, or else documents up to a number."""
    streams = {head.invoice_stream, head.bank_stream}
    included = sa.select(*samples.COLUMNS, INLINE_SAMPLE, sa.true().label("is_sample")).where(
        _included.subscription == head.subscription,
        _included.sample > head.last_sample,
        _sample.number == _included.sample,
    )
    if rows := connection.execute(included.order_by(_included.sample).limit(limit)).all():
        return rows
    page = PUBLISHED.where(_document.number > head.last_document, _document.number <= up_to)
    page = page.order_by(_document.number).limit(limit)
    conditions = (
        [scope.reads(_document.stream + "")] if None in streams else [_document.stream == name for name in streams]
    )
    pages = [connection.execute(page.where(condition)).all() for condition in conditions]
    return list(islice(heapq.merge(*pages, key=attrgetter("number")), limit))


def is_unread(stream: str) -> sa.ColumnElement[bool]:
    """Whether a document of a stream has yet to be read by a ledger."""
    reads = (_ledger.invoice_stream == stream) | (_ledger.bank_stream == stream)
    reads |= _ledger.direction.is_not(None) & (_ledger.invoice_stream.is_(None) | _ledger.bank_stream.is_(None))
    return sa.exists().where(reads, _ledger.last_document < _document.number)


def is_unread_sample() -> sa.ColumnElement[bool]:
    """Whether a sample has yet to be read by a ledger that includes it."""
    is_included = (_included.subscription == _ledger.subscription) & (_included.sample == _sample.number)
    return sa.exists().where(is_included, _ledger.last_sample < _included.sample, _ledger.last_document != STOPPED)
