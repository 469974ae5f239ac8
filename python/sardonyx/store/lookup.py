"""`Lookup`: finds stored documents by the ids that they and other documents state."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from itertools import takewhile
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.model import DeadLetter, Document
from sardonyx.store import join_rebuilds, notifications, once, tables, withholding
from sardonyx.store.charsets import charset_of, json_parameter
from sardonyx.store.contents import select_among
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.db.failures import ConflictError
from sardonyx.store.db.namespace import Lock
from sardonyx.store.documents import EACH_ID, as_written, is_storable, quarantine, write_letters
from sardonyx.store.orphans import NO_PUBLISHER
from sardonyx.store.publishing import UNREADABLE, Transaction
from sardonyx.store.refusals import write_accepted
from sardonyx.store.scope import TENANT_NOTICES

__all__ = ["REPEAT", "UNTIMED", "Found", "Lookup", "Missed", "OutlineRow", "StatedId"]

StatedId = tuple[str | None, str]
"""A sender and the id that it gave."""

_IDS = 500
_PAYLOADS = 32
_NAMESAKES = 100
"""Documents that are read for one stated id, newest first: some senders reuse an id for ever."""

_document, _alias = tables.document.c, tables.document_alias.c
_IN_STREAM = sa.select(_document.number, _document.document_id, _document.payload, _document.received_at).where(
    _document.stream == sa.bindparam("stream")
)
_BY_IDS = _IN_STREAM.where(_document.document_id.in_(sa.bindparam("ids", expanding=True)))
_NUMBERS = _BY_IDS.with_only_columns(_document.document_id, _document.number)
# One look into the index for each stream; DISTINCT would read all of it.
_STREAMS = sa.text("""
WITH RECURSIVE known (name) AS (
    SELECT min(stream) FROM document
    UNION ALL SELECT (SELECT min(stream) FROM document WHERE stream > name) FROM known WHERE name IS NOT NULL
) SELECT name FROM known WHERE name NOT LIKE :notices
""").bindparams(notices=TENANT_NOTICES)
_BY_NUMBERS = _IN_STREAM.where(_document.number.in_(sa.bindparam("numbers", expanding=True)))
_BY_ALIAS = (
    _IN_STREAM.with_only_columns(_document.number)
    .join(tables.document_alias)
    .where(_alias.alias == sa.bindparam("alias"), _alias.document < sa.bindparam("before"))
    .order_by(_alias.document.desc())
    .limit(_NAMESAKES)
)
_outline = tables.alert_outline.c
_OUTLINES_BY_IDS = {
    "sqlite": "SELECT document_id, outline FROM sardonyx_alert_outline "
    "WHERE stream = ? AND document_id IN (SELECT value FROM json_each(?))",
    "postgresql": EACH_ID.format(columns="document_id, outline", table="sardonyx_alert_outline"),
}
_OUTLINED_ALIASES = """
SELECT alias FROM sardonyx_alert_outline WHERE alias = ANY (ARRAY(SELECT json_array_elements_text(%s::json)))
"""
# The concatenation keeps a database from reading the whole stream in the order of its index.
_OUTLINES_BY_ALIAS = (
    sa.select(_outline.document_id, _outline.outline)
    .where(_outline.alias == sa.bindparam("alias"), _outline.stream + "" == sa.bindparam("stream"))
    .order_by(_outline.received_at.desc())
    .limit(_NAMESAKES)
)
_ADD_OUTLINES = {
    dialect: "INSERT INTO sardonyx_alert_outline (received_at, stream, document_id, alias, outline) "
    f"SELECT {now}, {', '.join(map(value.format, range(4)))} FROM {rows} WHERE true ON CONFLICT DO NOTHING"
    for dialect, now, value, rows in (
        ("sqlite", "?", "json_extract(value, '$[{}]')", "json_each(?)"),
        ("postgresql", "%s", "value ->> {}", "json_array_elements(%s::json)"),
    )
}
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
_REACH = f"""
SELECT number, (SELECT count(*) FROM notification WHERE document = named.number)
    + (SELECT count(*) FROM sardonyx_suppressed WHERE document = named.number)
FROM (
    SELECT number FROM document WHERE stream = %s AND document_id = ANY (%s::text[])
    UNION SELECT newest.document FROM unnest(%s::text[]) AS given (name), LATERAL (
        SELECT document FROM sardonyx_document_alias WHERE alias = name ORDER BY document DESC LIMIT {_NAMESAKES}
    ) AS newest
) AS named
"""
UNTIMED = ("timestamp", "future_timestamp")
"""The kinds of dead letters about stored documents whose time joins cannot use."""
_letter = tables.dead_letter.c
_IS_REFUSED = _letter.kind.in_(sorted({*UNREADABLE, "document_differs"})) & _letter.subscription_id.is_(None)
_ABOUT = (_letter.kind, sa.func.coalesce(_letter.stream, _document.stream), _letter.subscription_id)
_IS_RECENT = _letter.refused_at >= sa.bindparam("since")
_MISSED = (
    sa.select(*_ABOUT, sa.func.max(_letter.refused_at))
    .outerjoin_from(tables.dead_letter, tables.document)
    .where(
        (_IS_REFUSED & _IS_RECENT)
        | (_letter.kind.in_((*UNTIMED, "join_state")) & _IS_RECENT)
        | (_letter.kind == NO_PUBLISHER)
    )
    .group_by(*_ABOUT)
)
_IS_SHARED = _document.stream.not_like(TENANT_NOTICES)
_NO_BOUND = 2**63 - 1
REPEAT = "="
"""Begins the aliases that are repeat keys."""


class Found(NamedTuple):
    """A stored document."""

    number: int
    document: Document


class OutlineRow(NamedTuple):
    """The outline of an unwanted document."""

    document: Document
    stated: StatedId | None
    """By what others may refer to it."""
    repeat_key: str | None
    text: str

    @property
    def alias(self) -> str:
        """A document that states its id has no repeat key, so one alias is enough."""
        if self.stated is not None:
            return _digest(*self.stated)
        return "" if self.repeat_key is None else REPEAT + self.repeat_key


class Missed(NamedTuple):
    """The newest of some dead letters which say that joins lack documents."""

    kind: str
    stream: str | None
    subscription_id: str | None
    refused_at: datetime


class Lookup:
    """Works on a store, or inside a publish transaction, whose own documents it then sees."""

    def __init__(self, source: Database | Transaction | sa.Connection) -> None:
        self._source = source.connection if isinstance(source, Transaction) else source
        self._charset = charset_of(self._source.engine.dialect)

    def storable_ids(self, stream: str | None, ids: Iterable[str]) -> list[str]:
        """The given ids that the database can hold for a stream. A query for any other id would fail."""
        names = filter(is_storable, ids)
        if self._charset.is_limited:
            return [name for name in names if not self._charset.missing(name + (stream or ""))]
        return list(names)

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

    def numbers(self, ids: Collection[str], streams: Collection[str] | None) -> dict[str, dict[str, int]]:
        """By id and stream, the numbers of stored documents; without `streams`, in all but tenants' notices."""
        found: dict[str, dict[str, int]] = {}
        names = self.storable_ids(None, ids)
        with self._connection() as connection:
            for stream in connection.scalars(_STREAMS).all() if streams is None else streams:
                for start in range(0, len(names), _IDS):
                    asked = {"stream": stream, "ids": names[start : start + _IDS]}
                    for name, number in connection.execute(_NUMBERS, asked):
                        found.setdefault(name, {})[stream] = number
        return found

    def arrivals(self, numbers: Sequence[int]) -> dict[int, datetime]:
        """By number, when stored documents were received."""
        asked, found = sa.select(_document.number, _document.received_at), dict[int, datetime]()
        with self._connection() as connection:
            for start in range(0, len(numbers), _IDS):
                rows = connection.execute(asked.where(_document.number.in_(numbers[start : start + _IDS])))
                found.update((row.number, row.received_at) for row in rows)
        return found

    def around(
        self, streams: Collection[str] | None, number: int, since: datetime, until: datetime | None, most: int
    ) -> list[int] | None:
        """The numbers of the documents of some streams, or of all, that were received since a time.

        They end with `number`, or else at the time `until`. Returns None if there are more than `most`.
        """
        is_wanted: sa.ColumnElement[bool] = _IS_SHARED
        if streams is not None:  # through the index, the documents of several streams would all be sorted
            is_wanted = (_document.stream if len(streams) == 1 else _document.stream + "").in_(streams)
        asked = sa.select(_document.number, _document.received_at).where(is_wanted).limit(most + 1)
        with self._connection() as connection:
            rows = connection.execute(asked.where(_document.number <= number).order_by(_document.number.desc())).all()
            found = [row.number for row in takewhile(lambda row: row.received_at >= since, rows)]
            if until is not None:
                rows = connection.execute(asked.where(_document.number > number).order_by(_document.number)).all()
                found += (row.number for row in takewhile(lambda row: row.received_at <= until, rows))
        return found if len(found) <= most else None

    def before(
        self, streams: Collection[str] | None, number: int, since: datetime, most: int, most_bytes: int
    ) -> tuple[dict[int, datetime], bool]:
        """The arrivals of the documents of some streams, or of all, from a number back to a time, the newest first.

        They end early at `most` documents or `most_bytes`; the second result says whether they are complete.
        """
        size, found = sa.func.coalesce(sa.func.length(_document.payload), 0), dict[int, datetime]()
        asked = sa.select(_document.number, _document.received_at, size).order_by(_document.number.desc())
        with self._connection() as connection:
            rows: list[Any] = []
            for is_wanted in [_IS_SHARED] if streams is None else [_document.stream == each for each in streams]:
                rows += connection.execute(asked.where(is_wanted, _document.number <= number).limit(most + 1))
        for own, received_at, own_bytes in sorted(rows, reverse=True):
            if received_at < since:
                break
            if len(found) == most or (most_bytes := most_bytes - own_bytes) < 0:
                return found, False
            found[own] = received_at
        return found, True

    def documents(self, numbers: Sequence[int], most_bytes: int) -> list[Found] | None:
        """Those of some documents that are stored; None if they are larger together than a size."""
        found: list[Found] = []
        with self._connection() as connection:
            for start in range(0, len(numbers), _IDS):
                is_wanted = _document.number.in_(numbers[start : start + _IDS])
                size = connection.scalar(sa.select(sa.func.sum(sa.func.length(_document.payload))).where(is_wanted))
                if (most_bytes := most_bytes - (size or 0)) < 0:
                    return None
                rows = connection.execute(tables.document.select().where(is_wanted))
                found += (Found(it.number, Document(it.document_id, it.payload, it.stream or None)) for it in rows)
        return found

    def missed(self, since: datetime) -> list[Missed]:
        """What dead letters since a time say of documents that joins did not get, or lost in a rebuild."""
        with self._connection() as connection:
            return [Missed(*row) for row in connection.execute(_MISSED, {"since": since})]

    def resumed(self, subscription_ids: set[str]) -> dict[str, datetime]:
        """When the last pause ended, for those of some subscriptions that have had one."""
        known = tables.subscription.c
        asked = sa.select(known.subscription_id, known.resumed_at).where(
            known.subscription_id.in_(sa.bindparam("keys", expanding=True)), known.resumed_at.is_not(None)
        )
        with self._connection() as connection:
            return {name: at for name, at in select_among(connection, asked, subscription_ids)}  # noqa: C416

    def queued_before_registration(self, subscription_id: str, tenant: str, numbers: set[int]) -> dict[int, datetime]:
        """The given documents that have waited for a tenant's joins and precede a join's beginning, with that time."""
        queue, ordered, found = tables.join_queue.c, sorted(numbers), dict[int, datetime]()
        with self._connection() as connection:
            if (began := join_rebuilds.beginning(connection, subscription_id)) is None:
                return {}
            asked = sa.select(queue.document).join_from(tables.join_queue, tables.document)
            asked = asked.where(queue.tenant == tenant, _document.received_at < began)
            for start in range(0, len(ordered), _IDS):
                rows = connection.execute(asked.where(queue.document.in_(ordered[start : start + _IDS])))
                found.update((row[0], began) for row in rows)
        return found

    def has_queued(self, numbers: Collection[int]) -> bool:
        """Whether any document in the range of some numbers has waited for joins."""
        exists = sa.exists().where(tables.join_queue.c.document.between(min(numbers), max(numbers)))
        with self._connection() as connection:
            return bool(connection.scalar(sa.select(exists)))

    def payloads(self, numbers: Sequence[int], most_bytes: int) -> Iterator[tuple[int, bytes]]:
        """Number and payload of those of some documents that are stored and no larger than a size, a few at a time."""
        asked = sa.select(_document.number, _document.payload).where(
            _document.number.in_(sa.bindparam("numbers", expanding=True)),
            sa.func.length(_document.payload) <= most_bytes,
        )
        for start in range(0, len(numbers), _PAYLOADS):
            with self._connection() as connection:
                rows = connection.execute(asked, {"numbers": numbers[start : start + _PAYLOADS]}).all()
            yield from ((number, payload) for number, payload in rows)

    def by_stated_id(
        self, stream: str | None, sender: str | None, name: str, before: int, read: dict[int, Found] | None = None
    ) -> list[Found]:
        """Documents below a number that have an id, or were given it with this sender as an alias.

        `read` collects the documents with aliases by number, so that a series of calls reads each envelope once.
        """
        direct = [each for each in self.by_ids(stream, [name]).values() if each.number < before]
        aliased = self._by_alias(stream, _digest(sender, name), before, {} if read is None else read)
        return list({each.number: each for each in (*direct, *aliased)}.values())

    def add_aliases(self, documents: Iterable[tuple[Found, Sequence[StatedId], Sequence[StatedId]]]) -> None:
        """Record the ids that documents state, and those that they refer to.

        The id that a document is stored under needs no alias. An empty alias only marks the document as recorded, and
        unlike a hash it changes no old page of the index.
        """
        rows = []
        for (number, document), stated, referenced in documents:
            for sender, name in stated:
                rows.append((number, "" if name == document.document_id else _digest(sender, name)))
            for sender, name in referenced:
                rows.append((number, f">{_digest(sender, name)}"))
        self._add_aliases(rows)

    def add_repeat_keys(self, keys: Iterable[tuple[int, str]]) -> None:
        """Record, by the numbers of documents, the hashes by which `known_repeat_keys` recognises their repeats."""
        self._add_aliases([(number, REPEAT + key) for number, key in keys])

    def known_repeat_keys(self, keys: Iterable[str], besides: Collection[int] = ()) -> set[str]:
        """Those of some keys that a stored document, of any stream, has. `besides` is as in `referenced`."""
        return {alias.removeprefix(REPEAT) for alias in self._known_aliases([REPEAT + key for key in keys], besides)}

    def outlined_repeat_keys(self, keys: Iterable[str]) -> set[str]:
        """Those of some keys that the outline of an unwanted document has."""
        if not (self.is_shared and (aliases := [REPEAT + key for key in keys])):
            return set()
        with self._connection() as connection:
            found = engines.execute(connection, _OUTLINED_ALIASES, json.dumps(aliases)).fetchall()
        return {alias.removeprefix(REPEAT) for (alias,) in found}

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
        for start in range(0, len(numbers), _NAMESAKES):
            yield list(self._read(_BY_NUMBERS, stream, numbers=numbers[start : start + _NAMESAKES]))

    def referenced(self, ids: Iterable[StatedId], besides: Collection[int] = ()) -> set[StatedId]:
        """Those of some ids that a stored document, of any stream, refers to.

        On PostgreSQL, `besides` may have the numbers of documents that do not count.
        """
        wanted = {f">{_digest(*each)}": each for each in ids}
        return {wanted[alias] for alias in self._known_aliases(list(wanted), besides)}

    @property
    def is_shared(self) -> bool:
        """Whether the store may have writers beside the service."""
        return self._source.engine.dialect.name == "postgresql"

    @property
    def has_rivals(self) -> bool:
        """Whether other writers may commit during this transaction."""
        return isinstance(self._source, sa.Connection) and self.is_shared

    def lock_references(self) -> None:
        """Within a transaction, wait until no other writer links documents, and keep them from it until the commit."""
        if isinstance(self._source, sa.Connection):
            engines.lock(self._source, Lock.REFERENCES)

    def reach(self, stream: str | None, ids: Collection[StatedId]) -> dict[int, int]:
        """By number, how many recipients the documents have that may state one of some ids. Only on PostgreSQL."""
        names, aliases = self.storable_ids(stream, (name for _, name in ids)), [_digest(*each) for each in ids]
        with self._connection() as connection:
            return dict(engines.execute(connection, _REACH, stream or "", names, aliases).fetchall())

    def by_numbers(self, stream: str | None, numbers: Sequence[int]) -> Iterator[Found]:
        """Those of some documents that a stream has."""
        for start in range(0, len(numbers), _IDS):
            yield from self._read(_BY_NUMBERS, stream, numbers=numbers[start : start + _IDS])

    def outlines_by_ids(self, stream: str | None, ids: Iterable[str]) -> dict[str, str]:
        """By id, the outlines of unwanted documents."""
        if not (names := self.storable_ids(stream, ids)):
            return {}
        with self._connection() as connection:
            asked, given = _OUTLINES_BY_IDS[connection.dialect.name], json.dumps(names, ensure_ascii=False)
            return dict(engines.execute(connection, asked, stream or "", given).fetchall())

    def outlines_by_stated_id(self, stream: str | None, sender: str | None, name: str) -> dict[str, str]:
        """As `outlines_by_ids`, for the newest of those that state an id."""
        with self._connection() as connection:
            asked = {"stream": stream or "", "alias": _digest(sender, name)}
            return {row.document_id: row.outline for row in connection.execute(_OUTLINES_BY_ALIAS, asked)}

    def add_outlines(self, outlines: Sequence[OutlineRow], now: datetime) -> None:
        """Keep some outlines. Raises `ConflictError` if another writer has taken one of their ids."""
        rows = sorted(
            (row.document.stream or "", row.document.document_id, row.alias, self._charset.escaped(row.text))
            for row in outlines
            if self.storable_ids(row.document.stream, [row.document.document_id])
        )
        if not rows:
            return
        with self._connection(writes=True) as connection:

            def write(part: Sequence[tuple[str, str, str, str]]) -> None:
                dialect, given = connection.dialect.name, json_parameter(connection, part)
                added = engines.execute(connection, _ADD_OUTLINES[dialect], as_written(now, dialect), given)
                if added.rowcount < len(part):
                    raise ConflictError("another writer has an unwanted document with the same id")

            refused = write_accepted(connection, rows, write, "the outline of this unwanted document")[1]
            for (stream, document_id, _, _), letter in refused:
                quarantine(connection, Document(document_id, None, stream or None), letter)

    def referring_to(self, stream: str | None, stated: Iterable[StatedId]) -> list[Found]:
        """The documents that refer to one of some ids."""
        read: dict[int, Found] = {}
        for each in stated:
            self._by_alias(stream, f">{_digest(*each)}", _NO_BOUND, read)
        return list(read.values())

    def _by_alias(self, stream: str | None, alias: str, before: int, read: dict[int, Found]) -> list[Found]:
        with self._connection() as connection:
            numbers = connection.scalars(_BY_ALIAS, {"stream": stream or "", "alias": alias, "before": before}).all()
        if unread := [number for number in numbers if number not in read]:
            found = {each.number: each for each in self._read(_BY_NUMBERS, stream, numbers=unread)}
            read |= {number: found[number] for number in unread if number in found}
        return [read[number] for number in numbers if number in read]

    def notify(self, rows: Sequence[notifications.Row]) -> None:
        """Log further notifications of stored documents."""
        if rows:
            with self._connection(writes=True) as connection:
                notifications.append(connection, notifications.Backlog.read(connection), rows, ())

    def notify_once(self, groups: Sequence[tuple[Document, int, list[notifications.Row]]], keys_of: once.KeysOf) -> int:
        """As `notify` for the rows of some documents, without repeats; returns how many are logged."""
        with self._connection(writes=True) as connection:
            rows = once.without_repeats(connection, keys_of, groups)
            Lookup(connection).notify(rows)
        return len(rows)

    def former_rules(self) -> dict[tuple[str, int], once.Rule]:
        """As `once.former_rules`."""
        with self._connection() as connection:
            return once.former_rules(connection)

    def rule(self, subscription_id: str) -> once.Rule | None:
        """The `once_per` of a subscription, if it has one."""
        with self._connection() as connection:
            return once.read_rules(connection, name=subscription_id).get(subscription_id)

    def repeated(self, document: Document, name: str, keys_of: once.KeysOf) -> dict[str, int | None]:
        """As `suppressed` for one subscription, if a document were published now. It writes nothing."""
        with self._connection() as connection:
            return once.Ledger(connection, keys_of, [(document, None, [name])], only_reads=True).repeats(0)

    def suppressed(self, number: int) -> dict[str, int | None]:
        """The subscriptions for which a document was a repeat, each with the number of the earlier document."""
        with self._connection() as connection:
            return once.suppressed_of(connection, number)

    def withheld(self, numbers: Sequence[int]) -> set[int]:
        """Those of some documents that were stored without notifying, as the backlog of a source."""
        with self._connection() as connection:
            return withholding.among(connection, numbers)

    def add_letters(self, number: int, letters: Iterable[DeadLetter]) -> None:
        """Write further dead letters of a stored document."""
        with self._connection(writes=True) as connection:
            write_letters(connection, [(number, each) for each in letters])

    def subscriptions_with(self, stream: str, namespaces: Mapping[str, str], limit: int) -> list[str]:
        """The subscriptions of a stream that have exactly these namespaces."""
        known = tables.subscription.c
        is_same = sa.func.replace(known.namespaces, " ", "") == json.dumps(namespaces, separators=(",", ":"))
        asked = sa.select(known.subscription_id).where(known.stream == stream, is_same, ~known.ignore_namespaces)
        with self._connection() as connection:
            return list(connection.scalars(asked.limit(limit)))

    def recipients(self, number: int) -> list[str]:
        """The subscriptions that were notified of a document, or would have been if it were no repeat.

        Both get its cancellation, which may name no other document.
        """
        with self._connection() as connection:
            return [*notifications.recipients(connection, number), *once.suppressed_of(connection, number)]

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
        return (Found(number, Document(name, payload, stream, arrival=at)) for number, name, payload, at in rows)

    def _connection(self, writes: bool = False) -> AbstractContextManager[sa.Connection]:
        source = self._source
        if isinstance(source, sa.Connection):
            return nullcontext(source)
        return source.writing() if writes else source.reading()


def _digest(sender: str | None, name: str) -> str:
    return hashlib.blake2b(f"{sender or ''}\n{name}".encode(), digest_size=16).hexdigest()
