"""The log of advances: when joins were told that time has passed. Replaying it with the documents gives their state."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.joins.engine import Pause
from sardonyx.joins.progress import InputProgress
from sardonyx.store import tables
from sardonyx.store.db.database import Database

__all__ = [
    "Advance",
    "Logged",
    "after",
    "delete_old",
    "last",
    "last_in",
    "recent",
    "write",
]

_PAGE_ROWS = 500
_advance = tables.join_advance.c
_document = tables.document.c


class Advance(NamedTuple):
    """Some equal calls of `JoinEngine.advance`, or one call of `pause`, `report_progress`, or `join` for a pipeline."""

    tenant: str
    """Whose joins it concerns; empty for the operator."""
    time_us: int
    held: Sequence[str]
    """The streams whose deadlines stayed open in an advance of release 0.3.0, which was for all stream sets."""
    most: int
    """The `limit` of each call."""
    advanced_at: datetime
    calls: int = 1
    pause: Pause | None = None
    stream_sets: Sequence[int] | None = None
    """The ids of the stream sets whose time passes; None for all."""
    progress: Sequence[InputProgress] | None = None
    documents: Sequence[int] | None = None
    """The numbers of documents that a pipeline has stored. They arrive at `advanced_at`, in this order."""


class Logged(NamedTuple):
    """An advance with its place."""

    number: int
    document: int
    """The number of the last document before it."""
    advance: Advance


def write(connection: sa.Connection, advances: Sequence[Advance], next_document: int | None) -> None:
    """Log advances before a document that this transaction has stored; with None, after all documents."""
    newest = sa.select(sa.func.coalesce(sa.func.max(_document.number), 0))
    document = connection.scalar(newest) if next_document is None else next_document - 1
    numbered = enumerate(advances, last_in(connection) + 1)
    rows = [_row(each) | {"document": document, "number": number} for number, each in numbered]
    connection.execute(sa.insert(tables.join_advance), rows)


def _row(advance: Advance) -> dict[str, Any]:
    """The column `held` has a list of streams, or an object with that list and the field that has no column."""
    row = advance._asdict()
    scope = {name: value for name in ("stream_sets", "progress", "documents") if (value := row.pop(name)) is not None}
    held = {"held": advance.held, **scope} if scope else advance.held
    return row | {"held": json.dumps(held), "pause": advance.pause and json.dumps(advance.pause)}


def _advance_of(row: sa.Row[Any]) -> Advance:
    scope = json.loads(row.held)
    pause = None
    scope = scope if isinstance(scope, dict) else {"held": scope}
    progress = [InputProgress(*each) for each in scope["progress"]] if "progress" in scope else None
    if row.pause:
        down, lasting, dated, read, follow, separate = json.loads(row.pause)
        pause = Pause(
            list(map(tuple, down)), list(map(tuple, lasting)), dated, list(map(tuple, read)), follow, separate
        )
    given = (row.tenant, row.time_us, scope["held"], row.most, row.advanced_at, row.calls)
    return Advance(*given, pause, scope.get("stream_sets"), progress, scope.get("documents"))


def last(database: Database) -> int:
    """The number of the newest advance; 0 if there is none."""
    with database.reading() as connection:
        return last_in(connection)


def last_in(connection: sa.Connection) -> int:
    """As `last`, inside a transaction."""
    return int(connection.scalar(sa.select(sa.func.max(_advance.number))) or 0)


def after(database: Database, number: int, document: int, tenants: Collection[str] | None) -> Iterator[Logged]:
    """The advances of some tenants (None: all) after a number that did not precede a document, oldest first."""
    asked = tables.join_advance.select().where(_advance.document >= document).order_by(_advance.number)
    if tenants is not None and len(tenants) <= _PAGE_ROWS:
        asked = asked.where(_advance.tenant.in_(tenants))
    while True:
        with database.reading() as connection:
            rows = connection.execute(asked.where(_advance.number > number).limit(_PAGE_ROWS)).all()
        wanted = (row for row in rows if tenants is None or row.tenant in tenants)
        yield from (Logged(row.number, row.document, _advance_of(row)) for row in wanted)
        if len(rows) < _PAGE_ROWS:
            return
        number = rows[-1].number


def recent(database: Database, number: int, tenant: str, count: int) -> list[Logged]:
    """A tenant's last `count` advances up to a number, oldest first."""
    asked = tables.join_advance.select().where(_advance.tenant == tenant, _advance.number <= number)
    with database.reading() as connection:
        rows = connection.execute(asked.order_by(_advance.number.desc()).limit(count)).all()
    return [Logged(row.number, row.document, _advance_of(row)) for row in reversed(rows)]


def delete_old(database: Database, before: datetime) -> None:
    """Delete the advances before a time that no stored document precedes; a rebuild needs the others.

    The newest stays, since the numbers go on from it.
    """
    with database.reading() as connection:
        oldest = connection.scalar(sa.select(sa.func.min(_document.number)))
        newest = last_in(connection)
    is_old = (_advance.number < newest) & (_advance.advanced_at < before)
    is_old = is_old if oldest is None else is_old & (_advance.document < oldest)
    if newest:
        with database.writing() as connection:
            connection.execute(sa.delete(tables.join_advance).where(is_old))
