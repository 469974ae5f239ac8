"""The rows of tenants, what they hold, and their removal."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.model import Subscription
from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.joins import uptime
from sardonyx.store.prefixes import has_prefix, is_prefixed, prefix_of
from sardonyx.store.scope import NOTICES, Scope, Tenant, tenant_of
from sardonyx.store.sizes import bytes_of

__all__ = ["ENDPOINT_COLUMNS", "WEIGHTS", "Holdings", "Registration", "delete", "delete_history", "save"]

WEIGHTS = {"subscription_id": 8, "query": 32, "namespaces": 1, "stream": 1, "endpoint": 1, "area": 3, "once_per": 32}
"""How many bytes of memory a byte of each column of a subscription is estimated to take."""
ENDPOINT_COLUMNS = ("url", "secret", "former_secret", "headers", "recipient")
"""What counts of an endpoint."""

_AT_A_TIME = 5_000
_tenant, _subscription, _notification = tables.tenant.c, tables.subscription.c, tables.notification.c
_OWNED = (_subscription.subscription_id, _notification.subscription_id, tables.dead_letter.c.subscription_id)


class Registration(NamedTuple):
    """A join, or a subscription to a tenant's derived stream, with its stored ids."""

    subscription: Subscription
    is_suspended: bool
    changed_at: datetime


class Holdings:
    """Reads about tenants, on a store or inside a transaction."""

    def __init__(self, source: Database | sa.Connection) -> None:
        self._source = source

    def tenants(self, names: Collection[str] | None = None) -> list[Tenant]:
        """All tenants, or those of some names that exist."""
        asked = sa.select(tables.tenant)
        rows = self._rows(asked if names is None else asked.where(_tenant.tenant_id.in_(names)))
        return [
            Tenant(name, tuple(json.loads(streams)), tuple(json.loads(published)), json.loads(quotas), changed_at)
            for name, streams, published, quotas, changed_at in rows
        ]

    def owners(self, stored_ids: Collection[str]) -> dict[str, str]:
        """The tenant of each id that has one."""
        names = set(filter(None, map(tenant_of, stored_ids)))
        known = {each.tenant_id for each in self.tenants(names)} if names else set()
        return {each: name for each in stored_ids if (name := tenant_of(each) or "") in known}

    def subscriptions(self, prefix: str) -> int:
        """How many subscriptions a tenant has."""
        return int(
            self._rows(sa.select(sa.func.count()).where(is_prefixed(_subscription.subscription_id, prefix)))[0][0]
        )

    def size(self, prefix: str) -> int:
        """What a tenant's subscriptions and endpoints count against its quota."""
        endpoint = tables.endpoint.c
        sums = (
            sa.select(sa.func.sum(size)).where(is_prefixed(key, prefix)).scalar_subquery()
            for size, key in (
                (_size(tables.subscription), _subscription.subscription_id),
                (bytes_of(*(endpoint[name] for name in ENDPOINT_COLUMNS)), endpoint.endpoint_id),
            )
        )
        return sum(int(each or 0) for each in self._rows(sa.select(*sums))[0])

    def endpoints(self, prefix: str) -> int:
        """How many endpoints a tenant has."""
        return int(
            self._rows(sa.select(sa.func.count()).where(is_prefixed(tables.endpoint.c.endpoint_id, prefix)))[0][0]
        )

    def weighed(self, subscription_ids: Sequence[str]) -> Iterator[Any]:
        """The columns in `WEIGHTS` of those of some subscriptions that exist, as mappings."""
        asked = sa.select(*(_subscription[name] for name in WEIGHTS))
        for start in range(0, len(subscription_ids), 50):
            some = _subscription.subscription_id.in_(subscription_ids[start : start + 50])
            yield from (row._mapping for row in self._rows(asked.where(some)))

    def unmeasured(self, prefix: str) -> set[str]:
        """A tenant's subscriptions that have no size, since a `Store` or a statement in SQL has registered them."""
        key = _subscription.subscription_id
        asked = sa.select(key).where(is_prefixed(key, prefix), _subscription.size_bytes.is_(None))
        return {name for (name,) in self._rows(asked)}

    def replaced(self, prefix: str) -> tuple[int, int]:
        """The number and the size of a tenant's former subscriptions that documents still wait for."""
        former, oldest = tables.former_subscription.c, sa.select(sa.func.min(tables.waiting_document.c.first_version))
        is_needed = is_prefixed(former.subscription_id, prefix) & (former.until_version > oldest.scalar_subquery())
        asked = sa.select(sa.func.count(), sa.func.sum(_size(tables.former_subscription))).where(is_needed)
        ((count, size),) = self._rows(asked)
        return int(count), int(size or 0)

    def existing(self, subscription_ids: Sequence[str]) -> set[str]:
        """Those of some subscriptions that exist."""
        key = _subscription.subscription_id
        parts = (subscription_ids[start : start + 1000] for start in range(0, len(subscription_ids), 1000))
        return {name for part in parts for (name,) in self._rows(sa.select(key).where(key.in_(part)))}

    def readers(self, prefix: str, streams: Collection[str]) -> list[str]:
        """A tenant's subscriptions whose `stream` is one of these."""
        key = _subscription.subscription_id
        asked = sa.select(key).where(is_prefixed(key, prefix), _subscription.stream.in_(streams))
        return [name for (name,) in self._rows(asked)]

    def isolated(self, prefix: str | None = None) -> list[Registration]:
        """The isolated subscriptions of one tenant or of all, in the order of their registration."""
        asked = sa.select(tables.subscription).where(_subscription.is_isolated.is_not(None))
        if prefix is not None:
            asked = asked.where(is_prefixed(_subscription.subscription_id, prefix))
        return self._registrations(asked)

    def operators_joins(self) -> list[Registration]:
        """The joins that belong to no tenant and are not suspended, in the order of their registration."""
        is_shared = _subscription.is_isolated.is_(None) & _subscription.suspended_at.is_(None)
        return self._registrations(sa.select(tables.subscription).where(_subscription.language == "xscl", is_shared))

    def _registrations(self, asked: sa.Select[Any]) -> list[Registration]:
        return [
            Registration(as_subscription(row), row.suspended_at is not None, row.changed_at)
            for row in sorted(self._rows(asked), key=lambda row: (row.version, row.number))
        ]

    def changed(self, since: int) -> dict[str, bool]:
        """The prefixes of subscriptions that changed after a version, each with whether an isolated one is new."""
        gone, key = tables.unregistered.c, _subscription.subscription_id
        removed = sa.select(prefix_of(gone.subscription_id)).where(
            gone.version > since, has_prefix(gone.subscription_id)
        )
        # Without `has_prefix` the index on `version` is the only one that applies.
        current = sa.select(prefix_of(key), _subscription.is_isolated).where(
            _subscription.version > since, key.like("@%")
        )
        found = {prefix: False for (prefix,) in self._rows(removed.distinct())}
        for prefix, is_isolated in self._rows(current.distinct()):
            found[prefix] = found.get(prefix, False) or bool(is_isolated)
        return found

    def clash(self, scope: Scope) -> str | None:
        """An id in the store that a new tenant would take for its own."""
        for column in _OWNED:
            if found := self._rows(sa.select(column).where(scope.owns(column)).limit(1)):
                return str(found[0][0])
        stream = tables.document.c.stream
        ((following,),) = self._rows(sa.select(sa.func.min(stream)).where(stream >= scope.prefix))
        return str(following) if following and following.startswith(scope.prefix) else None

    def _rows(self, query: sa.Executable) -> Sequence[Any]:
        with self._connection() as connection:
            return connection.execute(query).all()

    def _connection(self) -> AbstractContextManager[sa.Connection]:
        return nullcontext(self._source) if isinstance(self._source, sa.Connection) else self._source.reading()


def _size(table: sa.Table) -> sa.ColumnElement[int]:
    """The size of a subscription as it was measured, or else by the lengths of its columns."""
    first, *others = (weight * bytes_of(table.c[name]) for name, weight in WEIGHTS.items())
    return sa.func.coalesce(table.c.size_bytes, sum(others, start=first))


def as_subscription(row: Any) -> Subscription:
    """A row of `subscription`."""
    namespaces = None if row.namespaces is None else json.loads(row.namespaces)
    return Subscription(
        row.subscription_id, row.query, row.language, namespaces, row.stream, row.ignore_namespaces, row.notify_empty
    )


def save(connection: sa.Connection, tenant: Tenant, now: datetime) -> Tenant:
    """Create or replace a tenant, with full quotas. Earlier registrations have ended when this returns."""
    row = {
        "streams": json.dumps(tenant.streams),
        "publish_streams": json.dumps(tenant.publish_streams),
        "quotas": json.dumps(dict(tenant.quotas)),
        "changed_at": now,
    }
    connection.execute(sa.select(tables.store.c.version).with_for_update())
    if not connection.execute(sa.update(tables.tenant).filter_by(tenant_id=tenant.tenant_id).values(row)).rowcount:
        connection.execute(sa.insert(tables.tenant).values(tenant_id=tenant.tenant_id, **row))
    connection.execute(sa.delete(tables.usage).filter_by(prefix=Scope(tenant).prefix))
    return replace(tenant, changed_at=now)


def delete_history(database: Database, scope: Scope) -> None:
    """Delete a tenant's notifications, delivery attempts, dead letters, notices and samples, some at a time."""
    last = sa.select(sa.func.max(_notification.number)).scalar_subquery()
    with database.writing() as connection:
        for table in (tables.former_subscription, tables.held_notification, tables.suppressed):
            connection.execute(sa.delete(table).where(scope.owns(table.c.subscription_id)))
        gone = tables.unregistered
        connection.execute(sa.update(gone).where(scope.owns(gone.c.subscription_id)).values(display_name=None))
        # A log that ends before a reader's cursor would pass for a restored one.
        is_last = (_notification.number == last) & scope.owns(_notification.subscription_id)
        blank = dict.fromkeys(("document", "result", "endpoint", "details"))
        blank |= {"subscription_id": "", "document_id": ""}
        connection.execute(sa.update(tables.notification).where(is_last).values(blank))
    for table, is_owned in _history(scope):
        some = sa.select(table.c.number).where(is_owned).limit(_AT_A_TIME).correlate(None)
        deleted = _AT_A_TIME
        while deleted == _AT_A_TIME:
            with database.writing() as connection:
                deleted = connection.execute(sa.delete(table).where(table.c.number.in_(some))).rowcount
    with database.writing() as connection:
        derived = tables.derived_document
        connection.execute(sa.delete(tables.deleted).where(scope.owns(tables.deleted.c.reader)))
        connection.execute(sa.delete(derived).where(scope.owns(derived.c.stream)))
        connection.execute(sa.delete(tables.shared_result).where(scope.owns(tables.shared_result.c.digest)))


def _history(scope: Scope) -> Iterator[tuple[sa.Table, sa.ColumnElement[bool]]]:
    yield tables.notification, scope.owns(_notification.subscription_id)
    yield tables.dead_letter, scope.owns(tables.dead_letter.c.subscription_id)
    yield tables.attempt, scope.owns(tables.attempt.c.endpoint)
    yield tables.document, tables.document.c.stream == scope.prefix + NOTICES
    yield tables.sample, tables.sample.c.owner == scope.prefix


def delete(database: Database, tenant_id: str) -> None:
    """Delete the row of a tenant that holds nothing any more."""
    with database.writing() as connection:
        uptime.forget(connection, [tenant_id])
        for table in (tables.join_snapshot, tables.api_key):
            connection.execute(sa.delete(table).filter_by(tenant=tenant_id))
        connection.execute(sa.delete(tables.tenant).filter_by(tenant_id=tenant_id))
