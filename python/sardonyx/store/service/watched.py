"""How far the service has looked for new dead letters, and whether it has stopped in order."""

from __future__ import annotations

from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.prefixes import has_prefix, prefix_of
from sardonyx.store.store import Store

__all__ = ["Letters", "Watched", "letters_after", "load", "move_last_document", "raise_last_document", "save"]

_AT_A_TIME = 10_000
_letter, _document = tables.dead_letter.c, tables.document.c
_HAS_NEW = sa.select(_letter.number).where(_letter.number > sa.bindparam("after")).limit(1)
_NUMBER = sa.bindparam("number", type_=sa.BigInteger)
_RAISE = sa.update(tables.watch).where(tables.watch.c.last_document < _NUMBER).values(last_document=_NUMBER)


class Watched(NamedTuple):
    """The row of the table `sardonyx_watch`."""

    last_letter: int = 0
    is_running: bool = False
    last_document: int | None = None
    """The service has published no later document. None while it runs without `once_per` and areas."""


class Letters(NamedTuple):
    """Some dead letters of one owner and kind. The last fields are those of the newest letter."""

    prefix: str
    kind: str
    advised_stream: str | None
    """The stream of all these letters, if they contain the advice that `letters_after` was given."""
    total: int
    last: int
    stream: str | None
    document_id: str | None
    """For a file, its name."""
    message: str


def load(store: Store) -> Watched:
    """What the last service has saved."""
    with store.reading() as connection:
        return Watched(*connection.execute(sa.select(tables.watch)).first() or ())


def save(store: Store, watched: Watched) -> None:
    """Replace the row, but keep `last_document` if none is given."""
    values = {name: value for name, value in watched._asdict().items() if value is not None}
    with store.writing() as connection:
        if not connection.execute(sa.update(tables.watch).values(values)).rowcount:
            connection.execute(sa.insert(tables.watch).values(values))


def move_last_document(store: Store, new: int | None, old: int | None = None) -> None:
    """Replace `last_document`; with `old`, only if no other service has done so."""
    moving = sa.update(tables.watch).values(last_document=new)
    with store.writing() as connection:
        connection.execute(moving if old is None else moving.filter_by(last_document=old))


def raise_last_document(connection: sa.Connection, number: int) -> None:
    """Raise `last_document`, if there is any, in the transaction that publishes the document with this number."""
    connection.execute(_RAISE, {"number": number})


def letters_after(store: Store, number: int, advice: str) -> list[Letters]:
    """The next dead letters after a number, by owner and kind. Those that contain `advice` are also split by stream."""
    with store.reading() as connection:
        if connection.scalar(_HAS_NEW, {"after": number}) is None:
            return []
    prefix = sa.case((has_prefix(_letter.subscription_id), prefix_of(_letter.subscription_id)), else_="")
    stream_of_document = sa.select(_document.stream).where(_document.number == _letter.document).scalar_subquery()
    advised = sa.case((_letter.message.contains(advice), sa.func.coalesce(_letter.stream, stream_of_document)))
    following = sa.select(_letter.number, _letter.kind, prefix.label("prefix"), advised.label("advised"))
    new = following.where(_letter.number > number).order_by(_letter.number).limit(_AT_A_TIME).subquery().c
    keys = (new.prefix, new.kind, new.advised)
    counts = sa.select(*keys, sa.func.count().label("total"), sa.func.max(new.number).label("last"))
    groups = counts.group_by(*keys).subquery()
    newest = groups.join(tables.dead_letter, _letter.number == groups.c.last).outerjoin(tables.document)
    names = (sa.func.coalesce(_letter[column], _document[column]) for column in ("stream", "document_id"))
    asked = sa.select(groups, *names, _letter.message).select_from(newest)
    with store.reading() as connection:
        return [Letters(*row) for row in connection.execute(asked.order_by(groups.c.last))]
