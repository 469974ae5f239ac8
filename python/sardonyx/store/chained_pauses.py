"""A join that publishes to a stream is neither paused nor removed while its readers would report false absences."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import Any, NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.errors import InvalidFieldError
from sardonyx.joins.outline import outline_of
from sardonyx.store import tables
from sardonyx.store.prefixes import is_prefixed
from sardonyx.store.scope import Scope, prefix_in, tenant_of
from sardonyx.store.status import IS_PAUSED
from sardonyx.store.tenants import Holdings
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["orphaning", "publishers", "refusals", "stored_joins"]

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


class _Streams(NamedTuple):
    """What a join reads and publishes, each with its owner."""

    reads: set[tuple[str, str]]
    published: tuple[str, str] | None
    tells_of_a_lack: bool


def _owner_of(connection: sa.Connection, prefix: str) -> str:
    name = tenant_of(prefix)
    return next((Scope(each).prefix for each in Holdings(connection).tenants({name})), "") if name else ""


def _running(connection: sa.Connection, owner: str) -> dict[str, _Join]:
    is_own: sa.ColumnElement[bool] = _subscription.is_isolated.is_(None)
    if owner:
        is_own = _subscription.is_isolated.is_not(None) & is_prefixed(_subscription.subscription_id, owner)
    running = stored_joins(connection, is_own, _subscription.suspended_at.is_(None))
    return {row["subscription_id"]: _Join.of(row, is_paused=False) for row in running}


def _streams_of(owner_of: Callable[[str], str], join: _Join) -> _Streams:
    name, index = join.subscription_id, _core.Index()
    owner = owner_of(prefix_in(name))
    row = join._asdict() | {"language": "xscl", "stream": join.stream and join.stream.removeprefix(owner)}
    index.register(pa.Table.from_pylist([row], tabular.SCHEMA), stored=True)
    reads, published = (index.join_extent(name) or ((), None))[0], index.published_stream(name)
    outline = outline_of(index, name)
    tells_of_a_lack = outline is not None and (outline.is_absence or outline.having is not None)
    return _Streams({(owner, each) for each in reads}, (owner, published) if published else None, tells_of_a_lack)


def publishers(connection: sa.Connection, ids: Sequence[str] | None = None) -> set[str]:
    """The running joins that may have `PUBLISH`: all, or those among some ids."""
    asked = sa.select(_subscription.subscription_id).where(
        _subscription.language == "xscl", _subscription.query.icontains("publish"), _subscription.suspended_at.is_(None)
    )
    return set(connection.scalars(asked if ids is None else asked.where(_subscription.subscription_id.in_(ids))))


def orphaning(
    connection: sa.Connection, sources: Collection[str], changes: Mapping[str, Mapping[str, Any] | None]
) -> dict[str, InvalidFieldError]:
    """By id, the changes that would leave a stream without a publisher although an absence or a total depends on it.

    `sources` are the `publishers` among the changed ids. A change is the `FIELDS` of a join with `paused`, or None if
    no join is left. The caller must hold the lock of the version row.
    """
    owner_of = cache(partial(_owner_of, connection))
    streams_of, errors = cache(partial(_streams_of, owner_of)), dict[str, InvalidFieldError]()
    owners = {owner_of(prefix_in(name)) for name in sources}
    stored = {name: each for owner in owners for name, each in _running(connection, owner).items()}
    given = {name: _Join.of(row, is_paused=False) for name, row in changes.items() if row and not row["paused"]}

    def dependant(stream: tuple[str, str], joins: Collection[_Join]) -> _Join | None:
        """A reader that tells of a lack, or that passes the stream on to such a reader."""
        pending, seen = list[tuple[tuple[str, str], _Join | None]]([(stream, None)]), {stream}
        for own, first in pending:
            for reader in (each for each in joins if each.may_read(own[1]) and own in streams_of(each).reads):
                if streams_of(reader).tells_of_a_lack:
                    return first or reader
                if (further := streams_of(reader).published) is not None and further not in seen:
                    seen.add(further)
                    pending.append((further, first or reader))
        return None

    # A refused change leaves the stored join as it is, which can rule out further changes.
    while True:
        kept = (each for name, each in stored.items() if name not in changes or name in errors)
        joins, count = [*kept, *(each for name, each in given.items() if name not in errors)], len(errors)
        published = {streams_of(each).published for each in joins if "publish" in each.query.lower()}
        for name in sorted((stored.keys() & sources) - errors.keys()):
            stream = streams_of(stored[name]).published
            if stream is not None and stream not in published and (reader := dependant(stream, joins)):
                source, reading = (each.removeprefix(stream[0]) for each in (name, reader.subscription_id))
                errors[name] = InvalidFieldError(
                    f"the join {reading!r} reads the stream {stream[1]!r}, which only {source!r} publishes, so "
                    "absences or totals would be false; pause or remove the reading join first"
                )
        if len(errors) == count:
            return errors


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
    owner_of = cache(partial(_owner_of, connection))
    owners = {owner_of(prefix_in(name)) for name in changed}
    stored = {name: each for name, each in paused.items() if owner_of(prefix_in(name)) in owners}
    if not any(each.may_starve for each in (*stored.values(), *changed.values())):
        return
    for owner in owners:
        stored |= _running(connection, owner)
    streams_of = cache(partial(_streams_of, owner_of))
    # A refused row leaves the stored join as it is, which can rule out further rows.
    while True:
        joins, errors = (stored | changed).values(), dict[str, str]()
        starved = {own: each for each in joins if each.may_starve and (own := streams_of(each).published)}
        for reader in (each for each in joins if not each.is_paused and any(each.may_read(it) for _, it in starved)):
            for owner, stream in sorted(streams_of(reader).reads & starved.keys()):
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
