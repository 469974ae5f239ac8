"""Up to which number retention has deleted the notifications that a reader asks for."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.prefixes import prefix_of
from sardonyx.store.scope import prefix_in
from sardonyx.store.store import Store

__all__ = ["HAS_AGREED", "LastDeleted", "forget_unregistered", "note", "up_to"]

HAS_AGREED = sa.func.coalesce(tables.endpoint.c.confirmation, "confirmed") == "confirmed"
"""Whether an endpoint is owed its notifications. A recipient who has unsubscribed or never confirmed is not."""

_deleted, _subscription = tables.deleted.c, tables.subscription.c
_OF_ALL = sa.select(tables.store.c.deleted_up_to)
_OF_SOME = sa.select(sa.func.max(_deleted.up_to)).where(_deleted.reader.in_(sa.bindparam("names", expanding=True)))
_IS_REGISTERED = sa.select(_subscription.number).where(_subscription.subscription_id == sa.bindparam("name"))
_EARLIER = ""
"""The reader whose number counts for all: it is not known whose notifications earlier releases have deleted."""
_GIVEN = {
    "sqlite": "WITH given (name, number) AS (SELECT key, value FROM json_each(:numbers))",
    "postgresql": "WITH given (name, number) AS "
    "(SELECT key, CAST(value AS bigint) FROM json_each_text(CAST(:numbers AS json)))",
}
_RAISE_READERS = """
INSERT INTO sardonyx_deleted (reader, up_to) SELECT name, number FROM given WHERE true
ON CONFLICT (reader) DO UPDATE SET up_to = excluded.up_to WHERE sardonyx_deleted.up_to < excluded.up_to
"""
_UNDELIVERED = """
SELECT name, number FROM given JOIN endpoint ON endpoint_id = name
WHERE number > endpoint.cursor AND coalesce(endpoint.confirmation, 'confirmed') = 'confirmed'
"""
_RAISE_GAP = sa.text(
    "UPDATE endpoint SET gap_up_to = :number WHERE endpoint_id = :name AND coalesce(gap_up_to, 0) < :number"
)


class LastDeleted(NamedTuple):
    """The highest number among some deleted notifications of one subscription to one endpoint."""

    subscription_id: str
    endpoint: str | None
    number: int


def note(connection: sa.Connection, deleted: Sequence[LastDeleted]) -> dict[str, int]:
    """Record one or more deletions for the store, each subscription and each tenant, in the deleting transaction.

    Returns the endpoints that were still owed some of the notifications, each with the number of the last one.
    """
    readers, endpoints, given = dict[str, int](), dict[str, int](), _GIVEN[connection.dialect.name]
    for name, endpoint, number in sorted(deleted, key=lambda row: row.number):
        readers[name] = readers[prefix_in(name)] = number
        if endpoint is not None:
            endpoints[endpoint] = number
    last = max(readers.values())
    readers.pop(_EARLIER, None)
    connection.execute(sa.update(tables.store).where(tables.store.c.deleted_up_to < last).values(deleted_up_to=last))
    connection.execute(sa.text(f"{given} {_RAISE_READERS}"), {"numbers": json.dumps(readers, ensure_ascii=False)})
    numbers = json.dumps(endpoints, ensure_ascii=False)
    gaps = connection.execute(sa.text(f"{given} {_UNDELIVERED}"), {"numbers": numbers}).all()
    if gaps:
        connection.execute(_RAISE_GAP, [gap._asdict() for gap in gaps])
    return {gap.name: gap.number for gap in gaps}


def up_to(connection: sa.Connection, key: tuple[str, str] | None) -> int:
    """The number of the last deleted notification that passes a filter of the log; 0 if there is none.

    For an endpoint and for a subscription that is not registered, other notifications of the owner count too.
    """
    if (
        not (of_all := int(connection.scalar(_OF_ALL) or 0))
        or key is None
        or key == ("prefix", "")
        or key[0] == "endpoint"
    ):
        return of_all
    kind, name = key
    is_known = kind == "prefix" or connection.scalar(_IS_REGISTERED, {"name": name}) is not None
    if not is_known and not (name := prefix_in(name)):
        return of_all
    return int(connection.scalar(_OF_SOME, {"names": [name, _EARLIER]}) or 0)


def forget_unregistered(store: Store) -> None:
    """Delete the rows of subscriptions that were removed."""
    is_registered = sa.exists().where(_subscription.subscription_id == _deleted.reader)
    is_owner = _deleted.reader == prefix_of(_deleted.reader)
    gone = sa.select(_deleted.reader).where(~is_owner, ~is_registered).limit(500)
    while True:
        with store.reading() as connection:
            if not (names := connection.scalars(gone).all()):
                return
        with store.writing() as connection:
            connection.execute(sa.delete(tables.deleted).where(_deleted.reader.in_(names)))
