"""The state of each invoice in a ledger: its balance, its deadline, and whether it has been reported."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.joins.included_samples import SAMPLE_ID

__all__ = ["State", "count_overdue", "count_pending", "due", "next_deadline", "overdue", "pending", "read", "write"]

_balance = tables.invoice_balance.c
_document = tables.document.c
_sample = tables.sample.c
_IS_PENDING = _balance.report_at.is_not(None)
_IS_OVERDUE = _balance.overdue_since.is_not(None)


class State(NamedTuple):
    """A row of `tables.invoice_balance`."""

    document: int
    is_watched: bool = False
    latest: int | None = None
    reported_return: int | None = None
    report_at: datetime | None = None
    overdue_since: datetime | None = None
    balance: str | None = None


def _states(subscription: int) -> sa.Select[*tuple[Any, ...]]:
    return sa.select(*(_balance[name] for name in State._fields)).filter_by(subscription=subscription)


def read(connection: sa.Connection, subscription: int, documents: set[int]) -> dict[int, State]:
    """The states of some documents. A document without a state is left out."""
    query = _states(subscription).where(_balance.document.in_(sa.bindparam("keys", expanding=True)))
    return {row.document: State(*row) for row in select_among(connection, query, documents)}


def write(connection: sa.Connection, subscription: int, states: Iterable[State]) -> None:
    """Add or replace states."""
    dialect = sqlite if connection.dialect.name == "sqlite" else postgresql
    insert = dialect.insert(tables.invoice_balance)
    replaced = {name: insert.excluded[name] for name in State._fields[1:]}
    if rows := [{"subscription": subscription, **state._asdict()} for state in states]:
        connection.execute(
            insert.on_conflict_do_update(index_elements=["subscription", "document"], set_=replaced), rows
        )


def due(connection: sa.Connection, subscription: int, moment: datetime, limit: int) -> list[State]:
    """The first invoices that are to be reported at a moment."""
    query = _states(subscription).where(_IS_PENDING, _balance.report_at <= moment)
    return [
        State(*row) for row in connection.execute(query.order_by(_balance.report_at, _balance.document).limit(limit))
    ]


def next_deadline(connection: sa.Connection, subscription: int) -> datetime | None:
    """The earliest deadline of a pending report."""
    query = sa.select(_balance.report_at).filter_by(subscription=subscription).where(_IS_PENDING)
    first: datetime | None = connection.scalar(query.order_by(_balance.report_at).limit(1))
    return first


def pending(connection: sa.Connection, subscription: int, limit: int) -> Sequence[tuple[str, datetime]]:
    """The first open deadlines, each with the `id_in_join` of its invoice, which is empty if that is deleted."""
    names = (
        sa.select(_document.document_id).where(_document.number == _balance.document).scalar_subquery(),
        sa.select(SAMPLE_ID).where(_sample.number == _balance.document).scalar_subquery(),
    )
    query = sa.select(sa.func.coalesce(*names, ""), _balance.report_at)
    query = query.where(_balance.subscription == subscription, _IS_PENDING).order_by(
        _balance.report_at, _balance.document
    )
    return [(name, moment) for name, moment in connection.execute(query.limit(limit))]


def count_pending(connection: sa.Connection, subscriptions: Collection[int]) -> dict[int, int]:
    """The number of open deadlines in each of some ledgers that has any."""
    query = sa.select(_balance.subscription, sa.func.count()).where(
        _balance.subscription.in_(subscriptions), _IS_PENDING
    )
    return {number: count for number, count in connection.execute(query.group_by(_balance.subscription))}  # noqa: C416


def overdue(connection: sa.Connection, subscription: int, before: int, limit: int) -> Sequence[int]:
    """The numbers of the newest invoices below a number that are reported and still open."""
    query = sa.select(_balance.document).filter_by(subscription=subscription).where(_IS_OVERDUE)
    return connection.scalars(
        query.where(_balance.document < before).order_by(_balance.document.desc()).limit(limit)
    ).all()


def count_overdue(connection: sa.Connection, subscription: int, limit: int) -> int:
    """How many invoices are reported and still open, up to a limit."""
    rows = sa.select(_balance.document).filter_by(subscription=subscription).where(_IS_OVERDUE).limit(limit)
    return connection.execute(sa.select(sa.func.count()).select_from(rows.subquery())).scalar_one()
