"""The facts of a ledger, the links between them, and the keys by which new facts find their partners."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.contents import select_among

__all__ = [
    "Entry",
    "abandoned",
    "add",
    "clear",
    "delete",
    "document_of",
    "entry_number",
    "in_document",
    "is_needed",
    "linked",
    "read",
    "set_needed",
    "stored_documents",
    "with_keys",
]

_POSITIONS = 2**24
_entry = tables.ledger_entry.c
_link = tables.ledger_link.c
_key = tables.ledger_key.c
_balance = tables.invoice_balance.c
_KEYS: sa.BindParameter[Sequence[int]] = sa.bindparam("keys", expanding=True)
_NUMBERS = (tables.document.c.number, tables.sample.c.number)


class Entry(NamedTuple):
    """A row of `tables.ledger_entry`."""

    entry: int
    document: int
    stream: str
    fact: str
    needed_until: datetime | None = None


def entry_number(document: int, position: int) -> int:
    """The number of the entry at a position in a document."""
    return document * _POSITIONS + position


def document_of(entry: int) -> int:
    """The number of the document of an entry."""
    return entry // _POSITIONS


def _is_stored(document: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
    return sa.or_(*(sa.exists().where(number == document) for number in _NUMBERS))


def read(connection: sa.Connection, subscription: int, numbers: set[int]) -> list[Entry]:
    """The entries with some numbers."""
    query = sa.select(*(_entry[name] for name in Entry._fields)).filter_by(subscription=subscription)
    return [Entry(*row) for row in select_among(connection, query.where(_entry.entry.in_(_KEYS)), numbers)]


def in_document(connection: sa.Connection, subscription: int, document: int) -> set[int]:
    """The numbers of the entries of a document."""
    is_in_it = _entry.entry.between(entry_number(document, 0), entry_number(document + 1, -1))
    return set(connection.scalars(sa.select(_entry.entry).filter_by(subscription=subscription).where(is_in_it)))


def with_keys(connection: sa.Connection, subscription: int, keys: set[int], since_us: int | None = None) -> set[int]:
    """The numbers of the entries that have any of some keys, and whose time is not before `since_us`."""
    query = sa.select(_key.entry).where(_key.subscription == subscription, _key.search_key.in_(_KEYS))
    query = query if since_us is None else query.where(_key.time_us >= since_us)
    return {number for (number,) in select_among(connection, query, keys)}


def linked(connection: sa.Connection, subscription: int, numbers: set[int], topics: set[int]) -> set[int]:
    """Some entries, and all entries that are linked with these or with some topics, directly or through others."""
    by_topic = sa.select(_link.entry).where(_link.subscription == subscription, _link.topic.in_(_KEYS))
    by_entry = sa.select(_link.topic).where(_link.subscription == subscription, _link.entry.in_(_KEYS))
    found = set[int]()
    followed = set[int]()
    while numbers or topics:
        found |= numbers
        topics = (topics | {topic for (topic,) in select_among(connection, by_entry, numbers)}) - followed
        followed |= topics
        numbers = {number for (number,) in select_among(connection, by_topic, topics)} - found
        topics = set()
    return found


def add(
    connection: sa.Connection,
    subscription: int,
    entries: Sequence[Entry],
    links: Iterable[tuple[int, int]],
    keys: Iterable[tuple[int, int, int]],
) -> None:
    """Add entries, links as topic and entry, and keys as key, time and entry. A link may be there already."""
    dialect = sqlite if connection.dialect.name == "sqlite" else postgresql
    for table, rows in ((tables.ledger_entry, entries), (tables.ledger_link, links), (tables.ledger_key, keys)):
        names = table.c.keys()
        if values := [dict(zip(names, (subscription, *row), strict=True)) for row in sorted(rows)]:
            connection.execute(dialect.insert(table).on_conflict_do_nothing(), values)


def set_needed(connection: sa.Connection, subscription: int, needed_until: Mapping[int, datetime | None]) -> None:
    """Change `needed_until` for the entries with some numbers."""
    update = sa.update(tables.ledger_entry).where(
        _entry.subscription == subscription, _entry.entry == sa.bindparam("number")
    )
    if needed_until:
        rows = [{"number": number, "needed_until": until} for number, until in needed_until.items()]
        connection.execute(update, rows)


def is_needed(document: sa.ColumnElement[int], now: datetime) -> sa.ColumnElement[bool]:
    """Whether an open invoice needs the document or sample with a number."""
    return sa.exists().where(_entry.document == document, _entry.needed_until.is_not(None), _entry.needed_until > now)


def clear(connection: sa.Connection, subscription: int, kept_streams: Collection[str] | None) -> None:
    """Prepare a rebuild. Only the entries of deleted documents stay, if these were in some streams (None: any)."""
    is_dropped = _is_stored(_entry.document)
    if kept_streams is not None:
        is_dropped |= _entry.stream.not_in(kept_streams)
    connection.execute(sa.delete(tables.ledger_entry).filter_by(subscription=subscription).where(is_dropped))
    _delete_orphans(connection, subscription)


def abandoned(connection: sa.Connection, subscription: int, after: int, limit: int) -> Sequence[int]:
    """The next entries whose documents are deleted, and that share no topic with an entry of a stored document."""
    other = tables.ledger_link.alias().c
    has_partner = sa.exists().where(
        _link.subscription == subscription,
        _link.entry == _entry.entry,
        other.subscription == subscription,
        other.topic == _link.topic,
        sa.or_(
            *(
                sa.exists().where(number == other.entry // _POSITIONS).correlate_except(number.table)
                for number in _NUMBERS
            )
        ),
    )
    query = sa.select(_entry.entry).filter_by(subscription=subscription).where(_entry.entry > after)
    query = query.where(~_is_stored(_entry.document), ~has_partner)
    return connection.scalars(query.order_by(_entry.entry).limit(limit)).all()


def stored_documents(connection: sa.Connection, documents: set[int]) -> set[int]:
    """The given documents and samples that are still stored."""
    queries = (sa.select(number).where(number.in_(_KEYS)) for number in _NUMBERS)
    return {number for query in queries for (number,) in select_among(connection, query, documents)}


def delete(
    connection: sa.Connection, subscription: int, numbers: set[int], keys: Iterable[tuple[int, int, int]]
) -> None:
    """Delete entries with their links and balances, and their keys, which are given as for `add`."""
    invoices = [document_of(number) for number in numbers]
    for column, values in ((_entry.entry, numbers), (_link.entry, numbers), (_balance.document, invoices)):
        statement = sa.delete(column.table).filter_by(subscription=subscription).where(column == sa.bindparam("old"))
        connection.execute(statement, [{"old": value} for value in values])
    is_key = [column == sa.bindparam(f"old_{column.name}") for column in _key]
    names = [f"old_{column.name}" for column in _key]
    if rows := [dict(zip(names, (subscription, *row), strict=True)) for row in keys]:
        connection.execute(sa.delete(tables.ledger_key).where(*is_key), rows)


def _delete_orphans(connection: sa.Connection, subscription: int) -> None:
    def has_entry(number: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
        return sa.exists().where(_entry.subscription == subscription, _entry.entry == number)

    for table in (tables.ledger_link, tables.ledger_key):
        connection.execute(sa.delete(table).filter_by(subscription=subscription).where(~has_entry(table.c.entry)))
    unread = sa.update(tables.invoice_balance).filter_by(subscription=subscription)
    unread = unread.where(~has_entry(_balance.document * _POSITIONS))
    connection.execute(unread.values(latest=None, report_at=None, overdue_since=None, balance=None))
