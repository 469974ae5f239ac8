"""The state of the feeds and folders that the service polls, and the items published from them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import cache
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import seen
from sardonyx.store.charsets import charset_of
from sardonyx.store.documents import Origin
from sardonyx.store.store import Store
from sardonyx.store.tables import dead_letter, document, source, source_item, subscription
from sardonyx.store.withholding import SourceKey

UNPOLLED: dict[str, Any] = {"failures": 0} | dict.fromkeys(
    ("etag", "last_modified", "checked_at", "succeeded_at", "due_at", "error", "repairs", "backlog_since")
)
"""The state of a source before a first poll."""
# Built once: building a statement costs more than running it.
_KEY: dict[str, Any] = {"source_id": sa.bindparam("name"), "stream": sa.bindparam("in_stream")}
_SELECT = sa.select(source).filter_by(**_KEY)
_SELECT_TIMES = sa.select(source.c.source_id, source.c.stream, source.c.due_at, source.c.checked_at)
_INSERT = {
    "sqlite": sqlite.insert(source).values(_KEY).on_conflict_do_nothing(),
    "postgresql": postgresql.insert(source).values(_KEY).on_conflict_do_nothing(),
}
_UPDATE = sa.update(source).filter_by(**_KEY)
_SELECT_ITEMS = sa.select(source_item).filter_by(**_KEY)
_INSERT_ITEM = sa.insert(source_item).values(_KEY)
_DELETE_ITEM = sa.delete(source_item).filter_by(**_KEY, item=sa.bindparam("outdated"))
_LONGEST_KEY = 2600
"""The bytes of a source's name, stream and item that surely fit into an entry of a PostgreSQL index."""
_HASHED = "\x1bsha256:"
"""Begins the key of a longer item. The column `mark` then holds the item and its mark as JSON."""


def load(store: Store, source_id: str, stream: str) -> tuple[Any, dict[str, str]]:
    """A source's row, which is created if it is missing, and the mark of each of its items."""
    key = {"name": source_id, "in_stream": stream}
    with store.writing() as connection:
        if (row := connection.execute(_SELECT, key).one_or_none()) is None:
            connection.execute(_INSERT[connection.dialect.name], key)  # another thread may be creating it too
            row = connection.execute(_SELECT, key).one()
        return row, _marks(connection, key)


def _marks(connection: sa.Connection, key: Mapping[str, str]) -> dict[str, str]:
    stored = ((found.item, found.mark) for found in connection.execute(_SELECT_ITEMS, key))
    return dict(json.loads(mark) if item.startswith(_HASHED) else (item, mark) for item, mark in stored)


def _item_row(key: Mapping[str, str], item: str, mark: str = "") -> dict[str, str]:
    """The parameters that insert an item of the source with a key."""
    if len(json.dumps("".join((*key.values(), item)))) <= _LONGEST_KEY and not item.startswith(_HASHED):
        return {**key, "item": item, "mark": mark}
    return {**key, "item": _hashed(item), "mark": json.dumps([item, mark])}


def _hashed(item: str) -> str:
    return _HASHED + hashlib.sha256(json.dumps(item).encode()).hexdigest()


def save(
    store: Store, source_id: str, stream: str, values: dict[str, Any], marks: Mapping[str, str], removed: Iterable[str]
) -> None:
    """Update a source's row, set the marks of some items and remove others, atomically."""
    key = {"name": source_id, "in_stream": stream}
    with store.writing() as connection:
        if values:
            connection.execute(_UPDATE, key | values)
        names = {_item_row(key, item)["item"] for item in (*removed, *marks)}
        if outdated := [{**key, "outdated": name} for name in sorted(names)]:
            connection.execute(_DELETE_ITEM, outdated)
        if marks:
            connection.execute(_INSERT_ITEM, [_item_row(key, item, marks[item]) for item in marks])


def replace_marks(store: Store, changes: Iterable[tuple[tuple[str, str], Mapping[str, str]]]) -> None:
    """Replace all items of some sources, given by id and stream, atomically."""
    with store.writing() as connection:
        for (source_id, stream), marks in changes:
            _replace_items(connection, {"name": source_id, "in_stream": stream}, marks)


def _replace_items(connection: sa.Connection, key: Mapping[str, str], marks: Mapping[str, str]) -> None:
    connection.execute(sa.delete(source_item).filter_by(**_KEY), key)
    if marks:
        connection.execute(_INSERT_ITEM, [_item_row(key, item, marks[item]) for item in marks])


def begin_backlog(store: Store, source_id: str, stream: str, since: datetime) -> None:
    """Record that a first poll has begun that does not notify."""
    with store.writing() as connection:
        values = {"backlog_since": since, "first_polled_at": since, "withheld_count": 0}
        connection.execute(_UPDATE, {"name": source_id, "in_stream": stream, **values})


def carry_over(connection: sa.Connection, old: SourceKey, new: SourceKey) -> None:
    """Let a source go on at a new address, or with new credentials. Neither may be polled meanwhile.

    Its next poll is a first poll that began at its last success, so that only what has appeared since then notifies.
    In another stream, its documents are stored again.
    """
    former, key = ({"name": name, "in_stream": stream} for name, stream in (old, new))
    if (row := connection.execute(_SELECT, former).one_or_none()) is None:
        return
    state = UNPOLLED | {"backlog_since": _read_until(row), "first_polled_at": row.first_polled_at}
    connection.execute(_INSERT[connection.dialect.name], key)
    connection.execute(_UPDATE, key | state | {"withheld_count": row.withheld_count})
    if old != new and old[1] == new[1]:
        copy_items(connection, old, new)


def _read_until(row: Any) -> datetime | None:
    has_polled = row.error is not None and not row.failures  # with some entries that fail
    since: datetime | None = row.backlog_since or row.succeeded_at
    return since or (row.first_polled_at or row.checked_at if has_polled else None)


def copy_items(connection: sa.Connection, old: SourceKey, new: SourceKey) -> None:
    """Replace the items of a source by those of another."""
    # The rows are made anew, since the length of the source's name decides which items are hashed.
    former, key = ({"name": name, "in_stream": stream} for name, stream in (old, new))
    _replace_items(connection, key, _marks(connection, former))
    seen.copy(connection, old, new)


def succeed(store: Store, predecessors: Mapping[SourceKey, Sequence[SourceKey]]) -> None:
    """As `carry_over`, for each key that the store does not know, from the first of the sources that it may replace.

    That may be the wrong source, so whatever has appeared since the last success of any of them notifies.
    """
    with store.writing() as connection:

        @cache
        def read_until(old: SourceKey) -> datetime | None:
            row = connection.execute(_SELECT, {"name": old[0], "in_stream": old[1]}).one_or_none()
            return None if row is None else _read_until(row)

        for new, candidates in predecessors.items():
            key, polled = {"name": new[0], "in_stream": new[1]}, [each for each in candidates if read_until(each)]
            if polled and connection.execute(_SELECT, key).first() is None:
                carry_over(connection, polled[0], new)
                connection.execute(_UPDATE, key | {"backlog_since": min(filter(None, map(read_until, polled)))})


def end_backlog(store: Store, source_id: str, stream: str) -> int:
    """Record that the source notifies from now on; returns how many documents it has withheld."""
    ended = _UPDATE.values(backlog_since=None, withheld_count=sa.func.coalesce(source.c.withheld_count, 0))
    with store.writing() as connection:
        counts = connection.scalars(ended.returning(source.c.withheld_count), {"name": source_id, "in_stream": stream})
        return sum(counts)


def set_followed(store: Store, is_followed: Callable[[str, str], bool], now: datetime) -> list[tuple[str, str]]:
    """Record which sources are followed, by id and stream; returns those that were followed until now.

    The others are no longer due. They keep their items, so that following them again publishes nothing twice.
    """
    ended = []
    with store.writing() as connection:
        for name, stream, due_at, checked_at in connection.execute(_SELECT_TIMES).all():
            key = {"name": name, "in_stream": stream}
            if is_followed(name, stream):
                if due_at is None and checked_at is not None:
                    connection.execute(_UPDATE, key | {"due_at": now})
            elif due_at is not None or checked_at is None:
                connection.execute(_UPDATE, key | {"due_at": None, "checked_at": checked_at or now})
                ended.append((name, stream))
    return ended


def content_ids_until(store: Store) -> datetime | None:
    """When the store was upgraded from a release that took equal content for a duplicate; None if it was empty."""
    with store.reading() as connection:
        mark = _marks(connection, {"name": "upgrade:ids", "in_stream": ""}).get("")
    return None if mark is None else datetime.fromtimestamp(float(mark), UTC)


def date_letters(connection: sa.Connection, times: Mapping[int, datetime]) -> None:
    """Give dead letters, by number, the event times of their documents."""
    for number, moment in times.items():
        connection.execute(sa.update(dead_letter).where(dead_letter.c.number == number).values(timestamp=moment))


def origin_of(store: Store, number: int) -> Origin:
    """How to publish the payload of a dead letter again."""
    asked = sa.select(*(dead_letter.c[name] for name in Origin._fields)).where(dead_letter.c.number == number)
    with store.reading() as connection:
        return Origin(*connection.execute(asked).one_or_none() or ())


def payloads(store: Store, stream: str, document_ids: Iterable[str]) -> list[bytes]:
    """The payloads of those of a stream's documents that are still stored."""
    charset = charset_of(store.engine.dialect)
    storable = [name for name in document_ids if not charset.missing(name)]
    statement = sa.select(document.c.payload).filter_by(stream=stream).where(document.c.document_id.in_(storable))
    with store.reading() as connection:
        return [bytes(payload) for payload in connection.scalars(statement) if payload]


def subscription_without(store: Store, stream: str, prefix: str, uri: str) -> str | None:
    """The id of one subscription to a stream whose query has a prefix, and whose namespaces lack a URI."""
    statement = sa.select(subscription.c.subscription_id).where(
        sa.func.coalesce(subscription.c.stream, stream) == stream,
        ~subscription.c.ignore_namespaces,
        subscription.c.query.contains(f"{prefix}:"),
        ~subscription.c.namespaces.contains(uri),
    )
    with store.reading() as connection:
        name: str | None = connection.scalar(statement.limit(1))
    return name
