"""Queries that count documents, notifications and attempts by minute. Each has the columns of the table `counter`."""

from __future__ import annotations

from datetime import datetime
from enum import IntEnum
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

from sardonyx.store import tables
from sardonyx.store.prefixes import has_prefix, prefix_of
from sardonyx.store.reading.queries import notified_of
from sardonyx.store.scope import NOTICES, TENANT_NOTICES

__all__ = ["Counts", "Kind", "attempted", "document_of", "matched", "minute_of", "notified", "received", "without_jit"]

type Counts = sa.Select[*tuple[Any, ...]]
type _Condition = sa.ColumnElement[bool]

_document = tables.document.c
_notification = tables.notification.c
_attempt = tables.attempt.c
_EMPTY = sa.literal_column("''", sa.Text)


class Kind(IntEnum):
    """What a counter counts. The values are stored. Notices, and the notifications of notices, are not counted."""

    RECEIVED = 1
    """The documents of a `stream`."""
    MATCHED = 2
    """Those of them that have a notification, by their arrival. `name` is a tenant's prefix, or empty for anybody."""
    NOTIFIED = 3
    """The notifications of the subscription `name`."""
    SUCCEEDED = 4
    """The attempts that the endpoint `name` has accepted."""
    FAILED = 5
    """Its other attempts."""


def minute_of(moment: datetime) -> int:
    """The minutes since 1970."""
    return int(moment.timestamp() // 60)


def without_jit(connection: sa.Connection) -> None:
    """Prepare a transaction for these queries, which PostgreSQL would take longer to compile than to run."""
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql("SET LOCAL jit = off")


class _Minute(FunctionElement[int]):
    """As `minute_of`; null for a value that is no time."""

    type = sa.BigInteger()
    inherit_cache = True


@compiles(_Minute)
def _minute(element: _Minute, compiler: SQLCompiler, **options: Any) -> str:
    moment = compiler.process(element.clauses, **options)
    if compiler.dialect.name == "postgresql":
        return f"CASE WHEN isfinite({moment}) THEN CAST(floor(date_part('epoch', {moment}) / 60) AS bigint) END"
    # 1970 began on the Julian day 2440587.5. Half a millisecond makes up for rounding errors at the start of a minute.
    return f"CAST((julianday({moment}) - 2440587.5) * 1440 + 0.5 / 60000 AS INTEGER)"


class _NamedDocument(FunctionElement[int]):
    """The member `document` of a notification's details."""

    type = sa.BigInteger()
    inherit_cache = True


@compiles(_NamedDocument)
def _named_document(element: _NamedDocument, compiler: SQLCompiler, **options: Any) -> str:
    details = compiler.process(element.clauses, **options)
    if compiler.dialect.name == "postgresql":
        return f"""CAST(substring({details} FROM '"document":([0-9]{{1,18}})[,}}]') AS bigint)"""
    return f"CASE WHEN json_valid({details}) THEN json_extract({details}, '$.document') END"


def document_of(log: sa.FromClause) -> sa.ColumnElement[int]:
    """The number of a notification's document. A notification that time has made has it only in its details."""
    return sa.func.coalesce(log.c.document, _NamedDocument(log.c.details))


def received(chosen: _Condition) -> Counts:
    """Counts some rows of `document`."""
    minute = _Minute(_document.received_at)
    query = _counts(minute, _constant(Kind.RECEIVED), _EMPTY, _document.stream).where(chosen)
    return query.group_by(minute, _document.stream).having(~_is_notices(_document.stream))


def notified(log: sa.FromClause, chosen: _Condition) -> Counts:
    """Counts some rows of a table that has the columns of `notification`."""
    minute = _Minute(log.c.notified_at)
    # The notices are found by an index, since reading each notification's document would double the cost.
    prefixes = sa.union_all(sa.select(_EMPTY.label("prefix")), sa.select("@" + tables.tenant.c.tenant_id + ":"))
    streams = sa.select(prefixes.subquery().c.prefix + NOTICES)
    oldest = sa.select(sa.func.min(log.c.document + 0)).where(chosen).correlate(None).scalar_subquery()
    notices = sa.select(_document.number).where(_document.stream.in_(streams), _document.number >= oldest)
    is_match = log.c.document.is_(None) | log.c.document.not_in(notices)
    query = _counts(minute, _constant(Kind.NOTIFIED), log.c.subscription_id, _EMPTY)
    return query.where(chosen, is_match).group_by(minute, log.c.subscription_id)


def matched(log: sa.FromClause, chosen: _Condition, cursors: sa.Row[Any]) -> Counts:
    """Counts the documents of some notifications, unless a notification that is already counted has the same one.

    A document is counted once for the operator, and once for each tenant that it has notified.
    """
    pairs = sa.select(document_of(log).label("document"), _owner(log).label("name"))
    new = pairs.where(chosen).distinct().cte("new_pairs")
    # Most documents have all their notifications in one batch, and then nothing has to be looked up.
    seen = _document.number.in_(sa.select(new.c.document).where(new.c.document <= cursors.matched_document))
    # With the addition, no database reads the log by number.
    is_counted = _notification.number + 0 <= cursors.notification
    counted_pairs = sa.select(_document.number.label("document"), _owner(tables.notification).label("name"))
    kinds = notified_of(_document.number, _document.document_id)
    old = sa.union(*(counted_pairs.where(seen, kind, is_counted) for kind in kinds)).cte("old_pairs")
    for_operator = sa.except_(sa.select(new.c.document, _EMPTY.label("name")), sa.select(old.c.document, _EMPTY))
    for_tenants = sa.except_(new.select().where(new.c.name != _EMPTY), old.select())
    first = sa.union_all(for_operator.subquery().select(), for_tenants.subquery().select()).subquery()
    minute = _Minute(_document.received_at)
    query = _counts(minute, _constant(Kind.MATCHED), first.c.name, _document.stream)
    query = query.join_from(first, tables.document, _document.number == first.c.document)
    return query.group_by(minute, first.c.name, _document.stream).having(~_is_notices(_document.stream))


def attempted(chosen: _Condition) -> Counts:
    """Counts some rows of `attempt`."""
    minute = _Minute(_attempt.attempted_at)
    kind = sa.case((_attempt.status < _constant(300), _constant(Kind.SUCCEEDED)), else_=_constant(Kind.FAILED))
    return _counts(minute, kind, _attempt.endpoint, _EMPTY).where(chosen).group_by(minute, kind, _attempt.endpoint)


def _counts(*key: sa.ColumnElement[Any]) -> Counts:
    values = zip((*key, sa.func.count()), tables.counter.c.keys(), strict=True)
    return sa.select(*(value.label(name) for value, name in values))


def _constant(number: int) -> sa.ColumnElement[int]:
    """PostgreSQL does not recognise an expression with parameters in `GROUP BY`."""
    return sa.literal_column(str(int(number)), sa.Integer)


def _is_notices(stream: sa.ColumnElement[str]) -> _Condition:
    return (stream == NOTICES) | stream.like(TENANT_NOTICES)


def _owner(log: sa.FromClause) -> sa.ColumnElement[str]:
    """The prefix of the tenant that a notification is for, or else the empty text."""
    return sa.case((has_prefix(log.c.subscription_id), prefix_of(log.c.subscription_id)), else_=_EMPTY)
