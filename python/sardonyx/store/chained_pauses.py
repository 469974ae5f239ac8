"""No join runs while a join that publishes to one of its streams is paused: it would report false absences."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.errors import InvalidFieldError
from sardonyx.store import tables
from sardonyx.store.prefixes import is_prefixed
from sardonyx.store.scope import Scope, prefix_in, tenant_of
from sardonyx.store.status import IS_PAUSED
from sardonyx.store.tenants import Holdings
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["refusals", "stored_joins"]

_subscription = tables.subscription.c


class _Join(NamedTuple):
    subscription_id: str
    query: str
    stream: str | None
    namespaces: str | None
    is_paused: bool

    @classmethod
    def of(cls, row: Mapping[str, Any], *, is_paused: bool) -> _Join:
        return cls(row["subscription_id"], row["query"], row["stream"], row["namespaces"], is_paused)

    @property
    def may_starve(self) -> bool:
        return self.is_paused and "publish" in self.query.lower()

    def may_read(self, stream: str) -> bool:
        return stream in self.query or (self.stream or "").endswith(stream)


def stored_joins(connection: sa.Connection, *conditions: sa.ColumnElement[bool]) -> list[dict[str, Any]]:
    """The `FIELDS` of some joins."""
    asked = sa.select(*(_subscription[name] for name in FIELDS)).where(_subscription.language == "xscl", *conditions)
    return [row._asdict() for row in connection.execute(asked)]


def refusals(connection: sa.Connection, rows: Sequence[Mapping[str, Any]]) -> Iterator[tuple[int, InvalidFieldError]]:
    """Those of some joins that must not be written. A row has `FIELDS` as they are stored, and `paused` or None.

    The caller must hold the lock of the version row.
    """
    paused = {row["subscription_id"]: _Join.of(row, is_paused=True) for row in stored_joins(connection, IS_PAUSED)}
    changed, numbers = dict[str, _Join](), dict[str, int]()
    for number, row in enumerate(rows):
        name = row["subscription_id"]
        changed[name] = _Join.of(row, is_paused=name in paused if row["paused"] is None else row["paused"])
        numbers[name] = number
    if not any(each.may_starve for each in (*paused.values(), *changed.values())):
        return

    @cache
    def owner_of(prefix: str) -> str:
        name = tenant_of(prefix)
        return next((Scope(each).prefix for each in Holdings(connection).tenants({name})), "") if name else ""

    owners = {owner_of(prefix_in(name)) for name in changed}
    stored = {name: each for name, each in paused.items() if owner_of(prefix_in(name)) in owners}
    if not any(each.may_starve for each in (*stored.values(), *changed.values())):
        return
    for owner in owners:
        is_own: sa.ColumnElement[bool] = _subscription.is_isolated.is_(None)
        if owner:
            is_own = _subscription.is_isolated.is_not(None) & is_prefixed(_subscription.subscription_id, owner)
        running = stored_joins(connection, is_own, _subscription.suspended_at.is_(None))
        stored |= {row["subscription_id"]: _Join.of(row, is_paused=False) for row in running}

    @cache
    def streams_of(join: _Join) -> tuple[set[tuple[str, str]], tuple[str, str] | None]:
        """What a join reads and publishes, each with its owner."""
        name, index = join.subscription_id, _core.Index()
        owner = owner_of(prefix_in(name))
        row = join._asdict() | {"language": "xscl", "stream": join.stream and join.stream.removeprefix(owner)}
        index.register(pa.Table.from_pylist([row], tabular.SCHEMA), stored=True)
        reads, published = (index.join_extent(name) or ((), None))[0], index.published_stream(name)
        return {(owner, each) for each in reads}, None if published is None else (owner, published)

    # A refused row leaves the stored join as it is, which can rule out further rows.
    while True:
        joins, errors = (stored | changed).values(), dict[str, str]()
        starved = {own: each for each in joins if each.may_starve and (own := streams_of(each)[1])}
        for reader in (each for each in joins if not each.is_paused and any(each.may_read(it) for _, it in starved)):
            for owner, stream in sorted(streams_of(reader)[0] & starved.keys()):
                source, name = starved[owner, stream].subscription_id, reader.subscription_id
                is_pausing = source in stored and not stored[source].is_paused
                if source in changed and (is_pausing or name not in changed):
                    cause = f"the join {name.removeprefix(owner)!r} reads its stream {stream!r}"
                    errors.setdefault(source, f"{cause}, and would miss its results; pause that join first")
                elif name in changed:
                    cause = f"it reads the stream {stream!r} of the paused join {source.removeprefix(owner)!r}"
                    errors.setdefault(name, f"{cause}; resume that join first")
        if not errors:
            return
        for name, message in errors.items():
            del changed[name]
            yield numbers[name], InvalidFieldError(message)
