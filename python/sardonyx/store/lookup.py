"""`Lookup`: finds stored documents by the ids that they and other documents state."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.model import Document
from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.documents import EACH_ID
from sardonyx.store.statements import Statements

__all__ = ["NAMESAKES", "REPEAT", "Found", "Lookup", "StatedId", "alias_of"]

StatedId = tuple[str | None, str]
"""A sender and the id that it gave."""

_IDS = 500
_FINGERPRINT_DIGITS = 16
NAMESAKES = 100
"""Documents that are read for one stated id, newest first: some senders reuse an id for ever."""

_document = tables.document.c
_alias = tables.document_alias.c
_IN_STREAM = sa.select(_document.number, _document.document_id, _document.payload, _document.received_at).where(
    _document.stream == sa.bindparam("stream")
)
_BY_IDS = _IN_STREAM.where(_document.document_id.in_(sa.bindparam("ids", expanding=True)))
_BY_NUMBERS = _IN_STREAM.where(_document.number.in_(sa.bindparam("numbers", expanding=True)))
_LATEST_VERSION = (
    _IN_STREAM.where(
        _document.document_id.between(sa.bindparam("name"), sa.bindparam("end")),
        (_document.document_id == sa.bindparam("name")) | _document.document_id.like(sa.bindparam("form"), "/"),
    )
    .order_by((_document.number + 0).desc())  # without the sum, the database would scan the stream from its end
    .limit(1)
)
_BY_ALIAS = (
    _IN_STREAM.with_only_columns(_document.number)
    .join(tables.document_alias)
    .where(_alias.alias == sa.bindparam("alias"), _alias.document < sa.bindparam("before"))
    .order_by(_alias.document.desc())
    .limit(NAMESAKES)
)
# Plain SQL, since these run in every transaction that publishes an alert.
_ADD_ALIASES = {
    "sqlite": "INSERT OR IGNORE INTO sardonyx_document_alias (document, alias) "
    "SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]') FROM json_each(?)",
    "postgresql": "INSERT INTO sardonyx_document_alias (document, alias) "
    "SELECT (value ->> 0)::bigint, value ->> 1 FROM json_array_elements(%s::json) ON CONFLICT DO NOTHING",
}
_KNOWN_ALIASES = {
    dialect: f"SELECT value FROM {rows} WHERE EXISTS (SELECT 1 FROM sardonyx_document_alias WHERE alias = value)"
    for dialect, rows in (("sqlite", "json_each(?)"), ("postgresql", "json_array_elements_text(%s::json)"))
}
_KNOWN_IDS = {
    "sqlite": "SELECT document_id FROM document WHERE stream = ? AND document_id IN (SELECT value FROM json_each(?))",
    "postgresql": EACH_ID.format(columns="document_id", table="document"),
}
_OTHERS_ALIASES = """
SELECT value FROM json_array_elements_text(%s::json)
WHERE EXISTS (SELECT 1 FROM sardonyx_document_alias WHERE alias = value AND document <> ALL (%s::bigint[]))
"""
_HOLDERS = {
    dialect: "SELECT alias, (SELECT document_id FROM document WHERE number = known.document) "
    f"FROM sardonyx_document_alias AS known WHERE alias {is_listed}"
    for dialect, is_listed in (
        ("sqlite", "IN (SELECT value FROM json_each(?))"),
        ("postgresql", "= ANY (ARRAY(SELECT json_array_elements_text(%s::json)))"),
    )
}
_NO_BOUND = 2**63 - 1
REPEAT = "="
"""Begins the aliases that are repeat keys."""


class Found(NamedTuple):
    """A stored document."""

    number: int
    document: Document


class Lookup(Statements):
    """Finds documents by their stored ids, and keeps the index of their *aliases*.

    An alias is a hash of an id that a document states or refers to, or of the content by which a repeat is recognised.
    """

    def known_ids(self, stream: str | None, ids: Iterable[str]) -> list[str]:
        """Those of some document ids that a stream has."""
        if not (names := self.storable_ids(stream, ids)):
            return []
        with self._connection() as connection:
            known = _KNOWN_IDS[connection.dialect.name]
            found = engines.execute(connection, known, stream or "", json.dumps(names, ensure_ascii=False))
            return list({name for (name,) in found.fetchall()})

    def by_ids(self, stream: str | None, ids: Iterable[str]) -> dict[str, Found]:
        """The documents of a stream that have some ids."""
        names = self.known_ids(stream, ids)  # most ids that are asked for are free
        return {
            each.document.document_id: each
            for start in range(0, len(names), _IDS)
            for each in self._read(_BY_IDS, stream, ids=names[start : start + _IDS])
        }

    def latest_version(self, stream: str | None, name: str) -> Found | None:
        """The newest document of a stream that has an id, or that id with `#` and a fingerprint."""
        form = re.sub("[/%_]", r"/\g<0>", name) + "#" + "_" * _FINGERPRINT_DIGITS
        return next(self._read(_LATEST_VERSION, stream, name=name, end=f"{name}#g", form=form), None)

    def by_stated_id(
        self, stream: str | None, sender: str | None, name: str, before: int, read: dict[int, Found] | None = None
    ) -> list[Found]:
        """Documents below a number that have an id, or were given it with this sender as an alias.

        `read` collects the documents with aliases by number, so that a series of calls reads each envelope once.
        """
        direct = [each for each in self.by_ids(stream, [name]).values() if each.number < before]
        aliased = self._by_alias(stream, alias_of(sender, name), before, {} if read is None else read)
        return list({each.number: each for each in (*direct, *aliased)}.values())

    def add_aliases(self, documents: Iterable[tuple[Found, Sequence[StatedId], Sequence[StatedId]]]) -> None:
        """Record the ids that documents state, and those that they refer to.

        The id that a document is stored under needs no alias. An empty alias only marks the document as recorded, and
        unlike a hash it changes no old page of the index.
        """
        rows = []
        for (number, document), stated, referenced in documents:
            for sender, name in stated:
                rows.append((number, "" if name == document.document_id else alias_of(sender, name)))
            for sender, name in referenced:
                rows.append((number, f">{alias_of(sender, name)}"))
        self._add_aliases(rows)

    def add_repeat_keys(self, keys: Iterable[tuple[int, str]]) -> None:
        """Record, by the numbers of documents, the hashes by which `known_repeat_keys` recognises their repeats."""
        self._add_aliases([(number, REPEAT + key) for number, key in keys])

    def known_repeat_keys(self, keys: Iterable[str], besides: Collection[int] = ()) -> set[str]:
        """Those of some keys that a stored document, of any stream, has. `besides` is as in `referenced`."""
        return {alias.removeprefix(REPEAT) for alias in self._known_aliases([REPEAT + key for key in keys], besides)}

    def repeated_ids(self, keys: Iterable[str]) -> dict[str, str]:
        """By repeat key, the id of a stored document that has it."""
        aliases = json.dumps([REPEAT + key for key in keys])
        with self._connection() as connection:
            found = engines.execute(connection, _HOLDERS[connection.dialect.name], aliases).fetchall()
        return {alias.removeprefix(REPEAT): name for alias, name in found}

    def _add_aliases(self, rows: Sequence[tuple[int, str]]) -> None:
        if rows:
            with self._connection(writes=True) as connection:
                engines.execute(connection, _ADD_ALIASES[connection.dialect.name], json.dumps(rows))

    def _known_aliases(self, aliases: Sequence[str], besides: Collection[int]) -> list[str]:
        if not aliases:
            return []
        with self._connection() as connection:
            if besides:
                found = engines.execute(connection, _OTHERS_ALIASES, json.dumps(aliases), list(besides))
            else:
                found = engines.execute(connection, _KNOWN_ALIASES[connection.dialect.name], json.dumps(aliases))
            return [alias for (alias,) in found.fetchall()]

    def without_aliases(self, stream: str, newest: int) -> Iterator[list[Found]]:
        """Those of a stream's newest documents that `add_aliases` was not called for, some at a time."""
        recent = sa.select(_document.number).where(_document.stream == stream).order_by(_document.number.desc())
        number = recent.limit(newest).subquery().c.number
        is_recorded = sa.exists().where(_alias.document == number, ~_alias.alias.startswith(REPEAT))
        with self._connection() as connection:
            numbers = connection.scalars(sa.select(number).where(~is_recorded)).all()
        for start in range(0, len(numbers), NAMESAKES):
            yield list(self._read(_BY_NUMBERS, stream, numbers=numbers[start : start + NAMESAKES]))

    def referenced(self, ids: Iterable[StatedId], besides: Collection[int] = ()) -> set[StatedId]:
        """Those of some ids that a stored document, of any stream, refers to.

        On PostgreSQL, `besides` may have the numbers of documents that do not count.
        """
        wanted = {f">{alias_of(*each)}": each for each in ids}
        return {wanted[alias] for alias in self._known_aliases(list(wanted), besides)}

    def by_numbers(self, stream: str | None, numbers: Sequence[int]) -> Iterator[Found]:
        """Those of some documents that a stream has."""
        for start in range(0, len(numbers), _IDS):
            yield from self._read(_BY_NUMBERS, stream, numbers=numbers[start : start + _IDS])

    def referring_to(self, stream: str | None, stated: Iterable[StatedId]) -> list[Found]:
        """The documents that refer to one of some ids."""
        read: dict[int, Found] = {}
        for each in stated:
            self._by_alias(stream, f">{alias_of(*each)}", _NO_BOUND, read)
        return list(read.values())

    def _by_alias(self, stream: str | None, alias: str, before: int, read: dict[int, Found]) -> list[Found]:
        with self._connection() as connection:
            numbers = connection.scalars(_BY_ALIAS, {"stream": stream or "", "alias": alias, "before": before}).all()
        if unread := [number for number in numbers if number not in read]:
            found = {each.number: each for each in self._read(_BY_NUMBERS, stream, numbers=unread)}
            read |= {number: found[number] for number in unread if number in found}
        return [read[number] for number in numbers if number in read]

    def _read(self, statement: sa.Executable, stream: str | None, **values: object) -> Iterator[Found]:
        with self._connection() as connection:
            rows = connection.execute(statement, {"stream": stream or "", **values}).all()
        return (Found(number, Document(name, payload, stream, arrival=at)) for number, name, payload, at in rows)


def alias_of(sender: str | None, name: str) -> str:
    """The alias of an id that a sender has given."""
    return hashlib.blake2b(f"{sender or ''}\n{name}".encode(), digest_size=16).hexdigest()
