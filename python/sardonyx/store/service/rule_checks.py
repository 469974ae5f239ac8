"""The queries of the job that watches the console's rules. All ids are stored ids."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.store import Store, tables

__all__ = ["Candidate", "candidates", "checked_up_to", "documents_between", "set_checked"]

_subscription, _document, _endpoint = tables.subscription.c, tables.document.c, tables.endpoint.c
_HAS_NAMES = _subscription.query.contains("(: rule ")
_IS_FROM_CONSOLE = _HAS_NAMES | sa.exists().where(tables.linked_subscription.c.subscription == _subscription.number)
_MAILS_INVOICES = sa.and_(
    _subscription.namespaces.contains(":ubl:") | _subscription.namespaces.contains(":uncefact:"),
    sa.exists().where(_endpoint.endpoint_id == _subscription.endpoint, _endpoint.recipient.is_not(None)),
)
"""The rules of earlier releases have no mark, and read only one syntax of invoices."""
_MAY_BE_RULE = (_IS_FROM_CONSOLE | _MAILS_INVOICES) & ~_subscription.query.contains("sx:search(")


class Candidate(NamedTuple):
    """A subscription that may be a rule, as it is at one version."""

    number: int
    subscription_id: str
    version: int
    is_from_console: bool
    first_version: int | None
    """The version of a second alert's first alert."""


def candidates(store: Store, since: int, known: Collection[int], ending: str, limit: int) -> list[Candidate]:
    """The oldest candidates among the subscriptions that have `known` numbers or changed after a version.

    The console's rules come before the subscriptions that only resemble rules. The id of a second alert has the
    `ending`.
    """
    first, own_id = tables.subscription.alias().c, _subscription.subscription_id
    is_second = own_id.endswith(ending)
    first_id = sa.case((is_second, sa.func.substr(own_id, 1, sa.func.length(own_id) - len(ending))))
    first_version = sa.select(first.version).where(first.subscription_id == first_id)
    query = sa.select(
        *_subscription["number", "subscription_id", "version"], _IS_FROM_CONSOLE, first_version.scalar_subquery()
    )
    query = query.where(_MAY_BE_RULE | is_second).order_by(sa.desc(_IS_FROM_CONSOLE), _subscription.number).limit(limit)
    with store.reading() as connection:
        parts = (_subscription.number.in_(known), _subscription.version > since)
        rows = {row.number: row for part in parts for row in connection.execute(query.where(part))}
    return sorted(map(Candidate._make, rows.values()), key=lambda rule: (not rule.is_from_console, rule.number))[:limit]


def checked_up_to(store: Store) -> int:
    """The number of the last document that has been checked."""
    with store.reading() as connection:
        return int(connection.execute(sa.select(tables.rule_check.c.last_document)).scalar_one())


def set_checked(store: Store, number: int) -> None:
    """Set the result of `checked_up_to`."""
    with store.writing() as connection:
        connection.execute(sa.update(tables.rule_check).values(last_document=number))


def documents_between(store: Store, after: int, last: int, streams: Collection[str | None]) -> Sequence[Any]:
    """The rows of a range of documents in some streams, in order. The stream None stands for all streams.

    A source's backlog that was stored without notifying is left out.
    """
    query = sa.select(
        *_document["number", "document_id", "stream", "received_at"],
        sa.cast(_document.payload, sa.LargeBinary).label("payload"),
    )
    query = query.where(_document.number > after, _document.number <= last).order_by(_document.number)
    query = query.where(~sa.exists().where(tables.withheld.c.document == _document.number))
    with store.reading() as connection:
        return connection.execute(query if None in streams else query.where(_document.stream.in_(streams))).all()
