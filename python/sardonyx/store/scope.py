"""`Scope`: the rows that one tenant may see, and how its ids are stored. Every read for the service goes through it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, overload

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.prefixes import is_prefixed

__all__ = [
    "EVERYTHING",
    "NOTICES",
    "TENANT_NOTICES",
    "WITHOUT_TENANTS",
    "Scope",
    "Tenant",
    "prefix_in",
    "tenant_of",
    "without_prefix",
]

NOTICES = "notices"
"""The stream in which the service tells what people should know; its documents are no matches."""
TENANT_NOTICES = f"@%:{NOTICES}"
"""Tenants' streams of notices, as a pattern for `LIKE`."""

_PREFIXED_FIELDS = ("subscription_id", "endpoint_id", "endpoint", "owner", "stream")
_NOBODY = "@:"
"""The prefix of no tenant, since a tenant's name is never empty."""
_document = tables.document.c


@dataclass(frozen=True, slots=True)
class Tenant:
    """A customer of the service."""

    tenant_id: str
    """Its name."""
    streams: tuple[str, ...] = ()
    """The shared streams that it may read and subscribe to."""
    publish_streams: tuple[str, ...] = ()
    """The shared streams that it may publish to."""
    quotas: Mapping[str, Any] = field(default_factory=dict, hash=False)
    """The quotas that differ from the defaults of the service."""
    changed_at: datetime | None = None
    """When it was created or last changed."""


def prefix_in(name: str | None) -> str:
    """What would be the tenant's prefix of a stored id; whether that tenant exists is another question.

    >>> prefix_in("@acme:big:1"), prefix_in("urn:big"), prefix_in("@acme")
    ('@acme:', '', '')
    """
    return name[: name.find(":") + 1] if name and name[0] == "@" else ""


def tenant_of(name: str | None) -> str | None:
    """The tenant that the prefix of a stored id names; None if it has no prefix.

    >>> tenant_of("@acme:desk"), tenant_of("desk")
    ('acme', None)
    """
    return prefix_in(name)[1:-1] or None


def without_prefix[Record](record: Record, prefix: str) -> Record:
    """A dataclass with its ids as their tenant writes them."""
    if not prefix:
        return record
    ids = ((name, getattr(record, name, None)) for name in _PREFIXED_FIELDS)
    shown = {name: value.removeprefix(prefix) or None for name, value in ids if value}
    return replace(record, **shown)  # type: ignore[type-var]


class Scope:
    """One tenant's part of a store; without a tenant all of it, with ids as they are stored. Immutable.

    >>> scope = Scope(Tenant("acme", streams=("cap",)))
    >>> scope.stored("big"), scope.stored_stream("cap"), scope.stored_stream("shop"), scope.shown("@acme:big")
    ('@acme:big', 'cap', '@acme:shop', 'big')
    """

    def __init__(self, tenant: Tenant | None = None, *, hides_tenants: bool = False) -> None:
        """A scope that `hides_tenants` is the operator's part alone. In it, the ids of tenants lead to nothing."""
        self.tenant = tenant
        self.hides_tenants = hides_tenants
        self.is_everything = tenant is None and not hides_tenants
        self.prefix = "" if tenant is None else f"@{tenant.tenant_id}:"

    @overload
    def stored(self, name: str) -> str: ...
    @overload
    def stored(self, name: None) -> None: ...
    def stored(self, name: str | None) -> str | None:
        """The id of a subscription or endpoint in the store."""
        if self.hides_tenants and prefix_in(name):
            return f"{_NOBODY}{name}"
        return None if name is None else self.prefix + name

    def stored_stream(self, stream: str) -> str:
        """The name of a stream in the store: any but the tenant's shared ones is a stream of its own."""
        return stream if self.tenant is not None and stream in self.tenant.streams else self.stored(stream)

    def shown(self, name: str) -> str:
        """A stored id or stream as the tenant writes it."""
        return name.removeprefix(_NOBODY if self.hides_tenants else self.prefix)

    def has(self, name: str | None) -> bool:
        """Whether a stored id is in the scope."""
        return self.is_everything or prefix_in(name) == self.prefix

    def record[Record](self, record: Record) -> Record:
        """A dataclass with its ids as the tenant writes them."""
        return without_prefix(record, self.prefix)

    def owns(self, column: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
        """Whether the id of a subscription or endpoint is the tenant's."""
        return sa.true() if self.is_everything else is_prefixed(column, self.prefix)

    def owns_row(self, column: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
        """As `owns`, for rows that another index finds: that of the prefix would be scanned for each document."""
        return self.owns(column) if self.tenant is None else sa.func.substr(column, 1, len(self.prefix)) == self.prefix

    @property
    def streams(self) -> list[str] | None:
        """The stored names of the streams whose documents are visible; None for all."""
        return None if self.tenant is None else [*self.tenant.streams, self.prefix + NOTICES]

    def documents(self) -> sa.ColumnElement[bool]:
        """Whether a document is visible."""
        return self.reads(_document.stream)

    def reads(self, stream: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
        """Whether the documents of a stored stream are visible."""
        return self.owns(stream) if self.streams is None else stream.in_(self.streams)

    def newest_documents(
        self, query: sa.Select[*tuple[Any, ...]], stream: str | None, limit: int, *conditions: sa.ColumnElement[bool]
    ) -> sa.Select[*tuple[Any, ...]]:
        """A query on `document`, restricted to the newest visible ones, of one stream or of any."""
        newest = _document.number.desc()
        if stream is not None:
            conditions = (*conditions, _document.stream == self.stored_stream(stream), self.documents())
        elif self.streams is not None:
            # One index range for each stream: `stream IN` would sort them all, or scan those of other tenants.
            numbers = sa.select(_document.number).where(*conditions).order_by(newest).limit(limit).correlate(None)
            each = (numbers.where(_document.stream == name).subquery().select() for name in self.streams)
            conditions = (_document.number.in_(sa.union_all(*each)),)
        elif self.hides_tenants:
            conditions = (*conditions, self.documents())
        return query.where(*conditions).order_by(newest).limit(limit)


EVERYTHING = Scope()
"""The operator's scope."""
WITHOUT_TENANTS = Scope(hides_tenants=True)
"""The scope of the operator's keys that lack the scope `admin`."""
