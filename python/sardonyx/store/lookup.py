"""`Lookup`: finds stored documents by the ids that they and other documents state."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.model import Document
from sardonyx.store import notifications, tables
from sardonyx.store.database import Database
from sardonyx.store.documents import is_storable
from sardonyx.store.publishing import Transaction

__all__ = ["Found", "Lookup"]

_IDS = 500
_NAMESAKES = 100
"""Documents that are read for one stated id, newest first: some senders reuse an id for ever."""

_document, _alias = tables.document.c, tables.document_alias.c
_IN_STREAM = sa.select(_document.number, _document.document_id, _document.payload).where(
    _document.stream == sa.bindparam("stream")
)
_BY_IDS = _IN_STREAM.where(_document.document_id.in_(sa.bindparam("ids", expanding=True)))
_BY_ALIAS = (
    _IN_STREAM.join(tables.document_alias)
    .where(_alias.alias == sa.bindparam("alias"), _alias.document < sa.bindparam("before"))
    .order_by(_alias.document.desc())
    .limit(_NAMESAKES)
)


class Found(NamedTuple):
    """A stored document."""

    number: int
    document: Document


class Lookup:
    """Reads from a store, or inside a publish transaction, whose own documents it then sees."""

    def __init__(self, source: Database | Transaction) -> None:
        self._source = source

    def by_ids(self, stream: str | None, ids: Iterable[str]) -> dict[str, Found]:
        """Those of some document ids that a stream has."""
        names = list(filter(is_storable, ids))
        return {
            each.document.document_id: each
            for start in range(0, len(names), _IDS)
            for each in self._read(_BY_IDS, stream, ids=names[start : start + _IDS])
        }

    def by_stated_id(self, stream: str | None, sender: str | None, name: str, before: int) -> list[Found]:
        """Documents below a number that have an id, or were given it with this sender as an alias."""
        direct = [each for each in self.by_ids(stream, [name]).values() if each.number < before]
        return [*direct, *self._read(_BY_ALIAS, stream, alias=_digest(sender, name), before=before)]

    def add_aliases(self, aliases: Mapping[int, tuple[str | None, str]]) -> None:
        """Record sender and stated id of new documents, by number. Only inside a transaction."""
        rows = [{"document": number, "alias": _digest(*alias)} for number, alias in aliases.items()]
        if rows:
            with self._connection() as connection:
                connection.execute(sa.insert(tables.document_alias), rows)

    def recipients(self, number: int) -> list[str]:
        """The subscriptions that were notified of a document."""
        with self._connection() as connection:
            return notifications.recipients(connection, number)

    def deferred_subscriptions(self, stream: str, words: Iterable[str], limit: int) -> list[str]:
        """Joins and delayed subscriptions that read a stream, and have one of some words in query or namespaces."""
        known = tables.subscription.c
        texts = (known.query, known.namespaces)
        asked = sa.select(known.subscription_id).where(
            known.delay_seconds.is_not(None) | (known.language == "xscl"),
            known.stream.is_(None) | (known.stream == stream),
            sa.or_(*(text.contains(word, autoescape=True) for word in words for text in texts)),
        )
        with self._connection() as connection:
            return list(connection.scalars(asked.limit(limit)))

    def _read(self, statement: sa.Executable, stream: str | None, **values: object) -> Iterator[Found]:
        with self._connection() as connection:
            rows = connection.execute(statement, {"stream": stream or "", **values}).all()
        return (Found(number, Document(name, payload, stream)) for number, name, payload in rows)

    def _connection(self) -> AbstractContextManager[sa.Connection]:
        source = self._source
        return nullcontext(source.connection) if isinstance(source, Transaction) else source.reading()


def _digest(sender: str | None, name: str) -> str:
    return hashlib.blake2b(f"{sender or ''}\n{name}".encode(), digest_size=16).hexdigest()
