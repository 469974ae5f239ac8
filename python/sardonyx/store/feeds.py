"""The feeds that were added while the service ran, and the streams that they publish to."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import seen, sources, tables
from sardonyx.store.contents import select_among
from sardonyx.store.db.database import Database
from sardonyx.store.records import SourceState
from sardonyx.store.withholding import SourceKey

__all__ = [
    "AddedFeed",
    "AddedStream",
    "add",
    "change",
    "count",
    "forget_removed",
    "keep_without_limit",
    "listed",
    "remove",
    "set_paused",
    "streams",
    "streams_for_feeds",
    "titles",
    "use_arrival_clock",
]

_feed, _source = tables.feed.c, tables.source.c
_IS_PRESENT = _feed.removed_at.is_(None)
_HAS_STATE = (_source.source_id == _feed.source_id) & (_source.stream == _feed.stream)


@dataclass(frozen=True, slots=True)
class AddedFeed:
    """A row of `sardonyx_feed`."""

    source_id: str
    """The address without credentials, after the prefix of its tenant."""
    stream: str
    tenant: str
    """Empty for the operator."""
    url: str = field(repr=False)
    title: str | None
    every_seconds: float
    notify_backlog: bool
    added_at: datetime
    paused_at: datetime | None = None

    @property
    def key(self) -> SourceKey:
        """The key of its state in the store."""
        return self.source_id, self.stream


class AddedStream(NamedTuple):
    """A row of `sardonyx_stream`."""

    stream: str
    profile: str | None = None
    keep_days: float | None = None
    clock: str | None = None
    """Only a stream with a clock keeps its stored values when the settings file names it."""


def listed(database: Database, tenant: str | None = None) -> list[tuple[AddedFeed, SourceState]]:
    """The feeds of one owner, or of all, in the order in which they were added."""
    own = [_feed[name] for name in AddedFeed.__dataclass_fields__]
    asked = sa.select(*own, *(_source[name] for name in SourceState.__dataclass_fields__ if name in _source))
    asked = asked.join_from(tables.feed, tables.source, _HAS_STATE).where(_IS_PRESENT)
    asked = asked if tenant is None else asked.where(_feed.tenant == tenant)
    with database.reading() as connection:
        rows = connection.execute(asked.order_by(_feed.added_at, _feed.source_id))
        return [(AddedFeed(*row[: len(own)]), SourceState(*row[len(own) :])) for row in rows]


def titles(database: Database, source_ids: Collection[str]) -> dict[SourceKey, str]:
    """The titles of the feeds among some sources."""
    if not source_ids:
        return {}
    asked = sa.select(_feed.source_id, _feed.stream, _feed.title)
    asked = asked.where(_feed.source_id.in_(sa.bindparam("keys", expanding=True)))
    with database.reading() as connection:
        rows = select_among(connection, asked, set(source_ids))
        return {(name, stream): title for name, stream, title in rows if title}


def count(database: Database, tenant: str) -> int:
    """How many feeds an owner has, paused ones included."""
    with database.reading() as connection:
        return connection.scalar(sa.select(sa.func.count()).where(_feed.tenant == tenant, _IS_PRESENT)) or 0


def streams(database: Database) -> list[AddedStream]:
    """The streams to which feeds were added."""
    with database.reading() as connection:
        return [AddedStream(*row) for row in connection.execute(sa.select(tables.stream).order_by("stream"))]


def streams_for_feeds(database: Database) -> set[str]:
    """The names of the stored streams, except for the streams that are stored only to keep uploaded documents."""
    stream = tables.stream.c
    is_for_feeds = stream.clock.is_(None) | stream.keep_days.is_not(None) | stream.stream.in_(sa.select(_feed.stream))
    with database.reading() as connection:
        return set(connection.scalars(sa.select(stream.stream).where(is_for_feeds)))


def add(database: Database, feeds: Sequence[AddedFeed], new_streams: Sequence[AddedStream]) -> None:
    """Store new feeds and streams. A feed that was followed before keeps its items, and gets a first poll again."""
    with database.writing() as connection:
        for stream in new_streams:
            connection.execute(sa.insert(tables.stream).values(stream._asdict()))
        for feed in feeds:
            key, twin = _key(feed.key), _twin(connection, feed)
            connection.execute(sa.delete(tables.feed).filter_by(**key))
            connection.execute(sa.insert(tables.feed).values(asdict(feed)))
            state = sources.UNPOLLED | {"withheld_count": None if twin is None else 0}
            if not connection.execute(sa.update(tables.source).filter_by(**key).values(state)).rowcount:
                connection.execute(sa.insert(tables.source).values(key | state))
            if twin is not None:
                sources.copy_items(connection, (twin, feed.stream), feed.key)


def keep_without_limit(database: Database, stream: str) -> None:
    """Store a stream that has no retention, so that a feed that is added later does not give it one."""
    with_clock = sa.update(tables.stream).values(clock=sa.func.coalesce(tables.stream.c.clock, "document"))
    with database.writing() as connection:
        if not connection.execute(with_clock.filter_by(stream=stream)).rowcount:
            connection.execute(sa.insert(tables.stream).values(stream=stream, clock="document"))


def use_arrival_clock(database: Database, names: Collection[str]) -> None:
    """Give some stored streams the clock `arrival`."""
    if names:
        with database.writing() as connection:
            connection.execute(
                sa.update(tables.stream).where(tables.stream.c.stream.in_(names)).values(clock="arrival")
            )


def change(database: Database, old: AddedFeed, new: AddedFeed, now: datetime) -> None:
    """Replace a feed that is not being polled. If its key changes, the old key is that of a removed feed."""
    with database.writing() as connection:
        connection.execute(sa.update(tables.feed).filter_by(**_key(old.key)).values(url="", title=None, removed_at=now))
        connection.execute(sa.delete(tables.feed).filter_by(**_key(new.key)))
        connection.execute(sa.insert(tables.feed).values(asdict(new)))
        # A feed that no longer notifies of its backlog must not take its news for a backlog.
        is_polled = _source.succeeded_at.is_not(None) | (_source.error.is_not(None) & (_source.failures == 0))
        own = sa.update(tables.source).filter_by(**_key(old.key)).where(is_polled, _source.withheld_count.is_(None))
        if not new.notify_backlog:
            connection.execute(own.values(withheld_count=0))
        if new.url != old.url:
            sources.carry_over(connection, old.key, new.key)


def _twin(connection: sa.Connection, feed: AddedFeed) -> str | None:
    """The source through which another owner follows the same address in the same stream.

    The new feed goes on from what that has published. A first poll of its own would store the newest entries without
    notifying, and the other owner's subscribers would never get them.
    """
    others = sa.select(_feed.source_id).where(_feed.url == feed.url, _feed.stream == feed.stream)
    asked = sa.select(_source.source_id).where(
        _source.source_id.in_(others) | (_source.source_id == feed.url),
        _source.source_id != feed.source_id,
        _source.stream == feed.stream,
        _source.due_at.is_not(None),
        _source.succeeded_at.is_not(None),
    )
    found: str | None = connection.scalar(asked.order_by(_source.succeeded_at.desc()).limit(1))
    return found


def set_paused(database: Database, key: SourceKey, since: datetime | None) -> None:
    """Pause a feed, or with None resume it."""
    with database.writing() as connection:
        connection.execute(sa.update(tables.feed).filter_by(**_key(key)).values(paused_at=since))


def remove(database: Database, tenant: str, key: SourceKey | None, now: datetime) -> None:
    """Remove one of an owner's feeds, or all, with their credentials. Their items stay until `forget_removed`."""
    own = sa.update(tables.feed).filter_by(tenant=tenant, **({} if key is None else _key(key))).where(_IS_PRESENT)
    with database.writing() as connection:
        connection.execute(own.values(url="", title=None, removed_at=now))


def forget_removed(database: Database, tenant: str, kept: int, configured: Collection[SourceKey]) -> None:
    """Delete what is remembered of an owner's removed feeds, but for the latest. The `configured` keep their items."""
    asked = sa.select(_feed.source_id, _feed.stream).where(_feed.tenant == tenant, ~_IS_PRESENT)
    with database.writing() as connection:
        for name, stream in connection.execute(asked.order_by(_feed.removed_at.desc()).offset(kept)).all():
            state = () if (name, stream) in configured else (tables.source, tables.source_item)
            for table in (tables.feed, *state):
                connection.execute(sa.delete(table).filter_by(source_id=name, stream=stream))
            if state:
                seen.forget_source(connection, (name, stream))


def _key(key: SourceKey) -> dict[str, str]:
    return {"source_id": key[0], "stream": key[1]}
