"""The newest document of each stream, and the saved history of the gaps between its documents."""

from __future__ import annotations

from collections.abc import Mapping

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.scope import NOTICES, prefix_in

_document = tables.document.c
_NEWEST = sa.select(_document.stream, _document.number).order_by(_document.stream.desc(), _document.number.desc())
_LAST_STREAM = _NEWEST.limit(1)
_PREVIOUS_STREAM = _LAST_STREAM.where(_document.stream < sa.bindparam("name"))


def newest_documents(store: Store, limit: int) -> dict[str, int]:
    """By stream, the number of its newest document, with one index look-up each. Streams of notices are left out.

    The result has up to `limit` streams, and in addition all streams with a saved history.
    """
    found: dict[str, int] = {}
    with store.reading() as connection:
        row = connection.execute(_LAST_STREAM).first()
        while row is not None and row.stream and len(found) < limit:
            if row.stream != prefix_in(row.stream) + NOTICES:
                found[row.stream] = row.number
            row = connection.execute(_PREVIOUS_STREAM, {"name": row.stream}).first()
        if len(found) == limit:
            watched = tables.stream_gaps.c.stream
            newest = _LAST_STREAM.with_only_columns(_document.number).where(_document.stream == watched)
            rows = connection.execute(sa.select(watched, newest.scalar_subquery()))
            found |= {stream: number for stream, number in rows if number is not None}
    return found


def load(store: Store) -> dict[str, str]:
    """The saved histories, by stream."""
    with store.reading() as connection:
        return {row.stream: row.history for row in connection.execute(sa.select(tables.stream_gaps))}


def save(store: Store, histories: Mapping[str, str]) -> None:
    """Replace all histories."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.stream_gaps))
        if rows := [{"stream": stream, "history": history} for stream, history in histories.items()]:
            connection.execute(sa.insert(tables.stream_gaps), rows)
