"""Up to which number retention has deleted the notifications that a reader asks for."""

from __future__ import annotations

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.prefixes import has_prefix, prefix_of
from sardonyx.store.scope import prefix_in
from sardonyx.store.store import Store

__all__ = ["forget_unregistered", "note", "up_to"]

_deleted, _told, _subscription = tables.deleted.c, tables.notification.c, tables.subscription.c
_OF_ALL = sa.select(tables.store.c.deleted_up_to)
_OF_SOME = sa.select(sa.func.max(_deleted.up_to)).where(_deleted.reader.in_(sa.bindparam("names", expanding=True)))
_IS_REGISTERED = sa.select(_subscription.number).where(_subscription.subscription_id == sa.bindparam("name"))
_EARLIER = ""
"""The reader whose number counts for all: it is not known whose notifications earlier releases have deleted."""


def note(connection: sa.Connection, *chosen: sa.ColumnElement[bool]) -> None:
    """Remember, for each subscription and each tenant, the last of some notifications that are about to be deleted."""
    insert = (postgresql if connection.dialect.name == "postgresql" else sqlite).insert(tables.deleted)
    name, last, new = _told.subscription_id, sa.func.max(_told.number), insert.excluded.up_to
    for rows in (
        sa.select(name, last).where(*chosen, name != _EARLIER).group_by(name),
        sa.select(prefix_of(name), last).where(*chosen, has_prefix(name), name.contains(":")).group_by(prefix_of(name)),
    ):
        upsert = insert.from_select(["reader", "up_to"], rows).on_conflict_do_update(
            index_elements=["reader"], set_={"up_to": new}, where=_deleted.up_to < new
        )
        connection.execute(upsert)


def up_to(connection: sa.Connection, key: tuple[str, str] | None) -> int:
    """The number of the last deleted notification that passes a filter of the log; 0 if there is none.

    For an endpoint and for a subscription that is not registered, other notifications of the owner count too.
    """
    if not (of_all := int(connection.scalar(_OF_ALL) or 0)) or key is None or key[0] == "endpoint":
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
