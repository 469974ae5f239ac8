"""The state of the feeds and folders that the service polls, and the items published from them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import sqlalchemy as sa

from sardonyx.model import DeadLetter, Document
from sardonyx.store.documents import quarantine
from sardonyx.store.store import Store
from sardonyx.store.tables import document, source, source_item


def load(store: Store, source_id: str, stream: str) -> tuple[Any, dict[str, str]]:
    """A source's row, which is created if it is missing, and the mark of each of its items."""
    key = {"source_id": source_id, "stream": stream}
    with store.writing() as connection:
        row = connection.execute(sa.select(source).filter_by(**key)).one_or_none()
        row = row or connection.execute(sa.insert(source).values(key).returning(source)).one()
        return row, {each.item: each.mark for each in connection.execute(sa.select(source_item).filter_by(**key))}


def save(
    store: Store, source_id: str, stream: str, values: dict[str, Any], marks: Mapping[str, str], removed: Iterable[str]
) -> None:
    """Update a source's row, set the marks of some items and remove others, atomically."""
    key = {"source_id": source_id, "stream": stream}
    with store.writing() as connection:
        connection.execute(sa.update(source).filter_by(**key).values(values))
        if outdated := [{"outdated": item} for item in (*removed, *marks)]:
            connection.execute(sa.delete(source_item).filter_by(**key, item=sa.bindparam("outdated")), outdated)
        if marks:
            connection.execute(sa.insert(source_item), [{**key, "item": item, "mark": marks[item]} for item in marks])


def refuse(store: Store, stream: str, letters: Iterable[DeadLetter]) -> None:
    """Write the dead letters of files or members that gave no payload; each once, however often it comes."""
    with store.writing() as connection:
        for letter in letters:
            quarantine(connection, Document(letter.document_id or "", None, stream), letter)


def payloads(store: Store, stream: str, document_ids: Iterable[str]) -> list[bytes]:
    """The payloads of those of a stream's documents that are still stored."""
    statement = sa.select(document.c.payload).filter_by(stream=stream).where(document.c.document_id.in_(document_ids))
    with store.reading() as connection:
        return [bytes(payload) for payload in connection.scalars(statement) if payload]
