"""Hashes of the entries and records that sources have published. They outlast the documents, and are not in memory."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from itertools import batched
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.once import digest_of
from sardonyx.store.withholding import SourceKey

__all__ = ["Seen", "copy", "find", "forget", "forget_source", "items", "keep_latest", "latest", "note", "renew"]

_seen = tables.seen.c
_FIND = {
    "sqlite": "SELECT digest, content, published_s, seen_s FROM sardonyx_seen "
    "WHERE digest IN (SELECT value FROM json_each(?)) AND source = ? AND part = ?",
    # Each digest is sought by itself: unless its statistics know the source, PostgreSQL before release 17 would read
    # all items of the source for a list of them.
    "postgresql": "SELECT found.* FROM json_array_elements_text(%s::json) AS given, LATERAL (SELECT digest, content, "
    "published_s, seen_s FROM sardonyx_seen WHERE source = %s AND part = %s AND digest = given::bigint OFFSET 0) found",
}


class Seen(NamedTuple):
    """What is known of one item. Its times are in seconds."""

    content: int
    """A hash of its bytes when it was published."""
    published_s: int
    seen_s: int


def find(database: Database, source: SourceKey, part: str, digests: Iterable[int]) -> dict[int, Seen]:
    """Those of some items that a part of a source has had, such as a file. The empty name is the whole source."""
    asked = json.dumps(list(set(digests)))
    with database.reading() as connection:
        rows = engines.execute(connection, _FIND[connection.dialect.name], asked, *_key(source, part).values())
        return {row[0]: Seen(*row[1:]) for row in rows.fetchall()}


def items(database: Database, source: SourceKey, part: str) -> dict[int, Seen]:
    """All items of a small part, by digest."""
    asked = sa.select(_seen.digest, _seen.content, _seen.published_s, _seen.seen_s).filter_by(**_key(source, part))
    with database.reading() as connection:
        return {row[0]: Seen(*row[1:]) for row in connection.execute(asked)}


def renew(database: Database, source: SourceKey, part: str, holders: Iterable[int], seen_s: int) -> None:
    """Note that the items of a part were seen, if they have one of some `holders` in place of `published_s`."""
    update = sa.update(tables.seen).filter_by(**_key(source, part)).values(seen_s=seen_s)
    with database.writing() as connection:
        for some in batched(holders, 10_000, strict=False):
            connection.execute(update.where(_seen.published_s.in_(some)))


def note(database: Database, source: SourceKey, parts: Mapping[str, Mapping[int, Seen]]) -> None:
    """Add or replace items, by part and digest."""
    keys = {part: _key(source, part) for part in parts}
    rows = [
        {**keys[part], "digest": digest, **own[digest]._asdict()}
        for part, own in parts.items()
        for digest in sorted(own)
    ]
    if rows:
        with database.writing() as connection:
            insert = (sqlite if connection.dialect.name == "sqlite" else postgresql).insert(tables.seen)
            values = {name: insert.excluded[name] for name in Seen._fields}
            upsert = insert.on_conflict_do_update(index_elements=["source", "part", "digest"], set_=values)
            connection.execute(upsert, rows)


def forget(database: Database, source: SourceKey, parts: Collection[str], before_s: int) -> None:
    """Delete the items of some parts that were last seen before a time."""
    if parts:
        own = sa.delete(tables.seen).filter_by(source=_number(source), part=sa.bindparam("own"))
        with database.writing() as connection:
            connection.execute(own.where(_seen.seen_s < before_s), [{"own": digest_of(each)} for each in parts])


def latest(database: Database, source: SourceKey, before_s: int) -> int | None:
    """Of the items that were last seen before a time, when the latest was."""
    asked = sa.select(sa.func.max(_seen.seen_s)).where(_seen.source == _number(source), _seen.seen_s < before_s)
    with database.reading() as connection:
        found: int | None = connection.scalar(asked)
    return found


def keep_latest(database: Database, source: SourceKey, count: int) -> None:
    """Delete the items of a source without parts, but for some that were seen last."""
    is_own = _seen.source == _number(source)
    older = sa.select(_seen.digest).where(is_own).order_by(_seen.seen_s.desc()).offset(count).correlate(None)
    with database.writing() as connection:
        connection.execute(sa.delete(tables.seen).where(is_own, _seen.digest.in_(older)))


def forget_source(connection: sa.Connection, source: SourceKey) -> None:
    """Delete all items of a source."""
    connection.execute(sa.delete(tables.seen).filter_by(source=_number(source)))


def copy(connection: sa.Connection, old: SourceKey, new: SourceKey) -> None:
    """Replace the items of a source by those of another."""
    forget_source(connection, new)
    rows = sa.select(sa.literal(_number(new), sa.BigInteger), *list(_seen)[1:]).where(_seen.source == _number(old))
    connection.execute(sa.insert(tables.seen).from_select(list(_seen), rows))


def _number(source: SourceKey) -> int:
    return digest_of("\0".join(source))


def _key(source: SourceKey, part: str) -> dict[str, int]:
    return {"source": _number(source), "part": digest_of(part)}
