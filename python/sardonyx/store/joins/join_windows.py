"""`JoinWindows`: the stored documents that a replay of each join would read, and that retention therefore spares."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import datetime
from functools import cache, partial
from itertools import batched
from typing import Any, NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.joins.engine import StreamSet
from sardonyx.joins.outline import outline_of
from sardonyx.joins.rebuilt import FOREVER_US, reach_us
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.settings import JoinSettings, microseconds
from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.db.database import Database
from sardonyx.store.joins.join_snapshots import OPERATOR
from sardonyx.store.joins.open_deadlines import open_since_us
from sardonyx.store.scope import prefix_in, tenant_of
from sardonyx.store.status import IS_PAUSED
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["JoinWindow", "JoinWindows"]

_COMPILED_TOGETHER = 200
_subscription = tables.subscription.c
_rebuild = tables.join_rebuild.c
_document = tables.document.c
_JOINS = (
    sa.select(
        *_subscription["number", "version", "subscription_id", "is_isolated", "suspended_at", "changed_at"],
        *_rebuild["document", "advance", "former", "paused_document", "paused_advance", "paused_us"],
        IS_PAUSED.label("is_paused"),
    )
    .outerjoin_from(tables.subscription, tables.join_rebuild, _rebuild.subscription == _subscription.number)
    .where(_subscription.language == "xscl")
)
_QUERIES = sa.select(*_subscription["number", "version", "is_isolated", *FIELDS]).where(
    _subscription.number.in_(sa.bindparam("keys", expanding=True))
)


class JoinWindow(NamedTuple):
    """The documents that one join depends on, also through the joins whose results it reads."""

    subscription_id: str
    streams: frozenset[str] | None
    """The streams of stored documents; None for all."""
    published: str | None = None
    """The stored name of the stream that the join publishes to."""
    start: datetime | None = None
    """The beginning of the window; None if it is infinite, or if the join will start empty."""
    needed_since: datetime | None = None
    """`start`, with a margin for documents that are late or dated ahead."""


class _Shape(NamedTuple):
    """The facts of a query that decide its window. None in `reads` stands for every stream."""

    reads: frozenset[str | None]
    published: str | None
    reach_us: int


type _Publishers = Mapping[tuple[str, str | None], Collection[_Shape]]
"""By owner and stream, the joins that publish to that stream."""


class JoinWindows:
    """Compiles each version of a join once, also if the join is paused. For one thread at a time."""

    def __init__(self, store: Database, settings: JoinSettings) -> None:
        self._store = store
        self._settings = settings
        self._shapes: dict[tuple[int, int], _Shape] = {}
        """By the number and the version of a subscription."""

    def read(self, now: datetime, stream_sets: Mapping[str, Sequence[StreamSet]]) -> list[JoinWindow]:
        """The windows of all stored joins. `stream_sets` has, by owner, the times of the running joins."""
        with self._store.reading() as connection:
            joins = connection.execute(_JOINS).all()
            shapes = self._shapes_of(connection, joins)
            tenants = connection.execute(sa.select(tables.tenant.c.tenant_id, tables.tenant.c.streams))
            readable = {f"@{tenant_id}:": json.loads(streams) for tenant_id, streams in tenants}
        publishers = defaultdict[tuple[str, str | None], set[_Shape]](set)
        for join, shape in zip(joins, shapes, strict=True):
            if shape.published:
                publishers[_owner(join), shape.published].add(shape)
        origins = cache(partial(_origins, publishers, readable))
        margin_us = cache(self._margin_us)
        open_us = cache(partial(open_since_us, self._store))

        @cache
        def running_end_us(owner: str, streams: frozenset[str] | None) -> int:
            return min([to_microseconds(now), *self._deadlines_us(streams, stream_sets.get(owner, ()))])

        windows = []
        for join, shape in zip(joins, shapes, strict=True):
            owner = _owner(join)
            streams, length_us = origins(owner, shape)
            if join.former is not None:  # the replay after an edit runs the former query too
                (former,) = _compile([_fields(json.loads(join.former), owner)]).values()
                former_us = origins(owner, former)[1]
                length_us = max(length_us, former_us) if former_us < FOREVER_US else length_us
            window = JoinWindow(join.subscription_id, streams, shape.published and owner + shape.published)
            end_us = _end_us(
                join, running_end_us(owner, streams), partial(open_us, tenant_of(owner) or OPERATOR, streams)
            )
            if end_us is not None and length_us < FOREVER_US:
                start, needed_since = (
                    from_microseconds(max(end_us - length_us - extra_us, 0)) for extra_us in (0, margin_us(streams))
                )
                window = window._replace(start=start, needed_since=needed_since)
            windows.append(window)
        return windows

    def _shapes_of(self, connection: sa.Connection, joins: Sequence[Any]) -> list[_Shape]:
        keys = [(join.number, join.version) for join in joins]
        self._shapes = {key: self._shapes[key] for key in keys if key in self._shapes}
        distinct = {shape: shape for shape in self._shapes.values()}
        unknown = select_among(connection, _QUERIES, {key[0] for key in keys if key not in self._shapes})
        for rows in batched(unknown, _COMPILED_TOGETHER, strict=False):
            shapes = _compile([_fields(row._asdict(), _owner(row)) for row in rows])
            for row in rows:
                shape = shapes[row.subscription_id]
                self._shapes[row.number, row.version] = distinct.setdefault(shape, shape)
        return [self._shapes[key] for key in keys]

    def _margin_us(self, streams: Collection[str] | None) -> int:
        by_stream = (self._settings.ahead_by_stream or {}).items()
        ahead = [self._settings.ahead, *(limit for name, limit in by_stream if streams is None or name in streams)]
        return microseconds(max(ahead)) + microseconds(self._settings.lateness)

    def _deadlines_us(self, streams: frozenset[str] | None, stream_sets: Sequence[StreamSet]) -> list[int]:
        """The next open deadlines, as times of arrival. They are in the past while they wait for an outage to end."""
        ahead_us = [
            times.next_deadline_us - times.clock_us
            for times in stream_sets
            if times.next_deadline_us is not None and times.clock_us is not None
            if streams is None or any(map(times.reads, streams))
        ]
        if not ahead_us:
            return []
        newest = sa.select(_document.received_at).order_by(_document.number.desc()).limit(1)
        queries = [newest] if streams is None else [newest.filter_by(stream=stream) for stream in streams]
        with self._store.reading() as connection:
            arrival = max(filter(None, map(connection.scalar, queries)), default=None)
        return [] if arrival is None else [to_microseconds(arrival) + span_us for span_us in ahead_us]


def _owner(join: Any) -> str:
    return prefix_in(join.subscription_id) if join.is_isolated else ""


def _fields(row: Mapping[str, Any], owner: str) -> dict[str, Any]:
    """The `FIELDS` of a stored join, as its owner's engine has them."""
    return {name: row.get(name) for name in FIELDS} | {"stream": row["stream"] and row["stream"].removeprefix(owner)}


def _compile(joins: Sequence[Mapping[str, Any]]) -> dict[str, _Shape]:
    """The shapes by id. A join that may publish gets an index to itself, since owners can share a stream's name."""
    publishing = [[join] for join in joins if "publish" in join["query"].lower()]
    shapes = {}
    for group in filter(None, [*publishing, [join for join in joins if "publish" not in join["query"].lower()]]):
        index = _core.Index()
        index.register(pa.Table.from_pylist(group, tabular.SCHEMA), stored=True)
        for name in (join["subscription_id"] for join in group):
            outline = outline_of(index, name)
            reads = frozenset(() if outline is None else outline.streams)
            shapes[name] = _Shape(reads, index.published_stream(name), reach_us(index, name))
    return shapes


def _origins(
    publishers: _Publishers, readable: Mapping[str, Collection[str]], owner: str, shape: _Shape
) -> tuple[frozenset[str] | None, int]:
    """The streams of stored documents behind a join, and how far back it reaches through the joins in between."""
    shapes = [shape]
    streams = set[str | None]()
    for reader in shapes:
        for stream in reader.reads:
            if (owner, stream) in publishers:
                shapes += [publisher for publisher in publishers[owner, stream] if publisher not in shapes]
            else:
                streams.add(stream)
    length_us = sum(reader.reach_us for reader in shapes)
    if owner:
        return frozenset(name for name in readable.get(owner, ()) if name in streams or None in streams), length_us
    return None if None in streams else frozenset(filter(None, streams)), length_us


def _end_us(join: Any, running_end_us: int, open_us: Callable[[int, int], int | None]) -> int | None:
    """The time from which the window of a row of `_JOINS` counts back; None if the join has no state to rebuild.

    `open_us` is `open_since_us` for the join. No engine has the deadlines that were open at a pause or an edit.
    """
    if join.paused_document is not None and (join.suspended_at is None or join.is_paused):
        end_us = int(join.paused_us)
        since_us = open_us(join.paused_document, join.paused_advance)
    elif join.suspended_at is not None:
        return None
    elif join.document is None:
        return running_end_us
    else:
        end_us = min(running_end_us, to_microseconds(join.changed_at))
        since_us = None if join.former is None else open_us(join.document, join.advance)
    return end_us if since_us is None else min(end_us, since_us)
