"""The statements on the joins that wait for a rebuild of their state. A request is written with the edit itself."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.store import tables
from sardonyx.store.db.database import may_rebuild
from sardonyx.store.details import Details, digest_of_key
from sardonyx.store.joins import reported_requests
from sardonyx.store.status import IS_PAUSED
from sardonyx.subscriptions.tabular import FIELDS

__all__ = [
    "Extent",
    "Inclusion",
    "Notified",
    "beginning",
    "continuing",
    "due",
    "due_ids",
    "finish",
    "finished",
    "forget",
    "has_paused",
    "include",
    "inclusion_of",
    "is_kept",
    "notified",
    "pause",
    "repeat",
    "request",
    "resume",
    "start_from_stored",
]

_rebuild = tables.join_rebuild.c
_subscription = tables.subscription.c
_notification = tables.notification.c
_IS_OWN = _rebuild.subscription == _subscription.number
_IS_DUE = sa.and_(_IS_OWN, _rebuild.document.is_not(None), _subscription.suspended_at.is_(None))
_IS_KEPT = IS_PAUSED & _rebuild.paused_document.is_not(None)
"""Whether a join is paused, and will get its state back."""
_DUE_IDS = sa.select(_subscription.subscription_id).where(_IS_DUE)
_HAS_ANY = sa.select(sa.exists().select_from(tables.join_rebuild))
_HAS_PAUSED = sa.select(sa.exists().where(_IS_OWN, _IS_KEPT))
_LOGS = {"document": tables.document, "advance": tables.join_advance, "notification": tables.notification}


class Extent(NamedTuple):
    """Which of the documents that a replay reads count for a join."""

    began_us: int | None = None
    """Documents that arrived earlier do not count."""
    lacked_samples: frozenset[int] = frozenset()
    """The numbers of the samples that do not count."""

    def has(self, number: int, document: Document) -> bool:
        """Whether a document or sample counts."""
        has_begun = not self.began_us or document.arrival is None or self.began_us <= to_microseconds(document.arrival)
        return has_begun and number not in self.lacked_samples


class Inclusion(NamedTuple):
    """The user has included earlier documents in a running join."""

    time_us: int
    former: Extent
    """The documents that the join had until then."""


class Notified(NamedTuple):
    """The logged notifications of a join."""

    requests: set[str]
    """The ids of the requests that were reported absent."""
    documents: dict[str, int | None]
    """By the id of each notification, the number of its document."""
    totals_us: dict[str, int]
    """By `digest_of_key`, the time of the latest reported total."""


def request(connection: sa.Connection, names: Sequence[str], *, are_new: bool = False) -> None:
    """Ask for a rebuild of some joins: before their rows are replaced, or after these are inserted if they `are_new`.

    A rebuild that is still due keeps its position and its former query, since the query in between has told nobody.
    """

    def requested(join: Any, newest: Mapping[str, int]) -> dict[str, Any]:
        changes: dict[str, Any] = {}
        if join.subscription is None and not are_new:
            changes["began_us"] = to_microseconds(join.changed_at)
        if join.document is None:
            former = None if are_new else json.dumps({name: getattr(join, name) for name in FIELDS})
            changes |= {**newest, "former": former}
        return changes

    _rewrite(connection, names, requested)


def start_from_stored(connection: sa.Connection, names: Sequence[str], *, is_service: bool) -> None:
    """After some joins are written, ask for rebuilds that also read the documents from before these joins began.

    Samples that a join has left behind stay out. Only the service has the privileges for that.
    """
    included = tables.included_sample
    for start in range(0, len(names) if is_service else 0, 1000):
        is_named = _subscription.subscription_id.in_(names[start : start + 1000])
        is_in_force = sa.exists().where(_IS_OWN, _rebuild.began_us.is_(None))
        numbers = connection.scalars(sa.select(_subscription.number).where(is_named, ~is_in_force)).all()
        connection.execute(sa.delete(included).where(included.c.subscription.in_(numbers)))
    request(connection, names, are_new=True)
    _rewrite(connection, names, lambda _join, _numbers: {"began_us": None})


def include(connection: sa.Connection, name: str, new_samples: Collection[int], now: datetime) -> None:
    """Ask for a rebuild of a running join that reads all stored documents, and some samples that it has lacked."""

    def included(join: Any, _newest: Mapping[str, int]) -> dict[str, Any]:
        if join.former is None:  # its first replay is still due
            return {"began_us": None}
        earlier = inclusion_of(join)
        began_us, lacked = Extent(join.began_us) if earlier is None else earlier.former
        inclusion = [to_microseconds(now), began_us, sorted(lacked.union(new_samples))]
        return {"began_us": None, "former": json.dumps(json.loads(join.former) | {"inclusion": inclusion})}

    request(connection, [name])
    _rewrite(connection, [name], included)


def inclusion_of(rebuild: Any) -> Inclusion | None:
    """For a row of `due`, the record of `include`; None if the rebuild has another cause."""
    if rebuild.former is None or (inclusion := json.loads(rebuild.former).get("inclusion")) is None:
        return None
    time_us, began_us, lacked = inclusion
    return Inclusion(time_us, Extent(began_us, frozenset(lacked)))


def continuing(connection: sa.Connection, names: Sequence[str]) -> Iterator[dict[str, Any]]:
    """The `FIELDS` of the stored joins among some ids that have a state, or will get it back after their pause."""
    has_state = _subscription.suspended_at.is_(None) | sa.exists().where(_IS_OWN, _IS_KEPT)
    query = sa.select(*(_subscription[name] for name in FIELDS)).where(_subscription.language == "xscl")
    query = query.where(has_state if may_rebuild(connection) else sa.true())
    for start in range(0, len(names), 1000):
        is_named = _subscription.subscription_id.in_(names[start : start + 1000])
        yield from (row._asdict() for row in connection.execute(query.where(is_named)).all())


def pause(connection: sa.Connection, is_chosen: sa.ColumnElement[bool], now: datetime) -> None:
    """Note where the chosen joins stand, before they are paused. Their rebuild is due when they are resumed."""

    def paused(join: Any, _newest: Mapping[str, int]) -> dict[str, Any]:
        if join.paused_document is not None:  # the rebuild after an earlier pause has not finished
            return {}
        return {"paused_us": to_microseconds(now), "paused_document": join.document, "paused_advance": join.advance}

    is_running = (_subscription.language == "xscl") & _subscription.suspended_at.is_(None)
    names = connection.scalars(sa.select(_subscription.subscription_id).where(is_chosen, is_running)).all()
    request(connection, names)
    _rewrite(connection, names, paused)


def resume(connection: sa.Connection, is_chosen: sa.ColumnElement[bool]) -> None:
    """Before the chosen joins are resumed, let their rebuilds treat the documents of the pause as past."""
    names = connection.scalars(sa.select(_subscription.subscription_id).where(is_chosen, _IS_OWN, _IS_KEPT)).all()
    _rewrite(connection, names, lambda _, newest: {name: newest[name] for name in ("document", "advance")})


def _rewrite(
    connection: sa.Connection, names: Sequence[str], change: Callable[[Any, Mapping[str, int]], dict[str, Any]]
) -> None:
    """Write the rows of some joins as of the store's version. A role that registers joins may not update them.

    `change` gets a join with its present row, and the newest numbers of `_LOGS`. It returns the columns to change.
    """
    if not names:
        return
    newest = _newest(connection)
    version = connection.scalar(sa.select(tables.store.c.version))
    known = (*(_subscription[name] for name in (*FIELDS, "number", "changed_at")), *_rebuild)
    query = sa.select(*known).outerjoin_from(tables.subscription, tables.join_rebuild, _IS_OWN)
    for start in range(0, len(names), 1000):
        rows = []
        for join in connection.execute(query.where(_subscription.subscription_id.in_(names[start : start + 1000]))):
            row = {column.name: getattr(join, column.name) for column in _rebuild}
            rows.append(row | change(join, newest) | {"subscription": join.number, "version": version})
        numbers = [row["subscription"] for row in rows]
        connection.execute(sa.delete(tables.join_rebuild).where(_rebuild.subscription.in_(numbers)))
        connection.execute(sa.insert(tables.join_rebuild), rows)


def _newest(connection: sa.Connection) -> dict[str, int]:
    return {name: connection.scalar(sa.select(sa.func.max(log.c.number))) or 0 for name, log in _LOGS.items()}


def repeat(connection: sa.Connection, names: Collection[str]) -> None:
    """Request another rebuild for each given join that has been rebuilt before."""
    rebuilt = connection.scalars(sa.select(_subscription.subscription_id).where(_IS_OWN))
    request(connection, [name for name in rebuilt if name in names])


def forget(connection: sa.Connection, incoming: sa.TableClause) -> None:
    """Forget the past of the joins that incoming rows start afresh, or replace by another kind of subscription."""
    if not connection.scalar(_HAS_ANY):
        return
    restarted = sa.select(_subscription.number).where(
        _subscription.subscription_id == incoming.c.subscription_id,
        _IS_OWN,
        (_subscription.suspended_at.is_not(None) & ~_IS_KEPT) | (incoming.c.language != "xscl"),
    )
    connection.execute(sa.delete(tables.join_rebuild).where(_rebuild.subscription.in_(restarted.correlate(None))))


def is_kept(connection: sa.Connection, subscription_id: str) -> bool:
    """Whether a paused join will get its state back. One that was created paused, or was suspended, starts empty."""
    is_it = _subscription.subscription_id == subscription_id
    return bool(connection.scalar(sa.select(sa.exists().where(is_it, _IS_OWN, _IS_KEPT))))


def has_paused(connection: sa.Connection) -> bool:
    """Whether any paused join will get its state back."""
    return bool(connection.scalar(_HAS_PAUSED))


def finished(connection: sa.Connection, names: Sequence[str]) -> list[Any]:
    """The rows of some joins whose rebuild is over, as `due` would give them for a rebuild of new joins from now on."""
    newest = (sa.literal(number, sa.BigInteger).label(name) for name, number in _newest(connection).items())
    kept = (column for column in _rebuild if column.name not in _LOGS)
    query = sa.select(*kept, *newest, _subscription.subscription_id).where(_IS_OWN, _rebuild.document.is_(None))
    parts = (names[start : start + 1000] for start in range(0, len(names), 1000))
    return [row for part in parts for row in connection.execute(query.where(_subscription.subscription_id.in_(part)))]


def due(connection: sa.Connection) -> Sequence[Any]:
    """The rebuilds that are due, each with some columns of its join, and the `last_version` of that join."""
    own = (*_subscription["subscription_id", "is_isolated", "changed_at"], _subscription.version.label("last_version"))
    return connection.execute(sa.select(*_rebuild, *own).where(_IS_DUE).order_by(_rebuild.subscription)).all()


def due_ids(connection: sa.Connection) -> set[str]:
    """The ids of the joins whose rebuild is due."""
    return set(connection.scalars(_DUE_IDS))


def beginning(connection: sa.Connection, subscription_id: str) -> datetime | None:
    """Since when a subscription has had the arriving documents, also through replays; None if it does not exist."""
    query = sa.select(_subscription.changed_at, _rebuild.subscription, _rebuild.began_us)
    query = query.outerjoin_from(tables.subscription, tables.join_rebuild, _IS_OWN)
    row = connection.execute(query.where(_subscription.subscription_id == subscription_id)).first()
    if row is None:
        return None
    return row.changed_at if row.subscription is None else from_microseconds(row.began_us or 0)


def finish(connection: sa.Connection, rebuilds: Sequence[Any], settled: Mapping[str, str]) -> None:
    """End some rows of `due`, unless their joins were edited again. `settled` is by subscription id."""
    for row in rebuilds:
        update = sa.update(tables.join_rebuild).filter_by(subscription=row.subscription, version=row.version)
        cleared = dict.fromkeys(("document", "former", "paused_document", "paused_advance"))
        connection.execute(update.values(**cleared, settled=settled.get(row.subscription_id)))
    connection.execute(sa.delete(tables.join_rebuild).where(~sa.exists().where(_IS_OWN)))


def notified(connection: sa.Connection, rebuild: Any, first_document: int, *, is_timed: bool) -> Notified:
    """The notifications of the join in a row of `due`.

    Notifications from before the edit count only if the join `is_timed`, and from the number `first_document` on.
    """
    is_wanted = _notification.number > rebuild.notification
    if is_timed:
        is_wanted |= _notification.document.is_(None) | (_notification.document >= first_document)
    query = sa.select(*_notification["notification_id", "document_id", "document", "details"]).where(is_wanted)
    requests = reported_requests.ids_from(connection, rebuild.subscription, first_document)
    notifications = {}
    totals_us: dict[str, int] = {}
    for name, document_id, number, text in connection.execute(query.filter_by(subscription_id=rebuild.subscription_id)):
        details = None if text is None else Details.of(text)
        if details is not None and details.kind == "absence" and (details.document or first_document) >= first_document:
            requests.add(document_id)
        if details is not None and details.kind == "total" and details.due is not None:
            key = details.key_digest or digest_of_key(list((details.key or {}).values()))
            due_us = to_microseconds(details.due)
            totals_us[key] = max(due_us, totals_us.get(key, due_us))
        notifications[name] = number
    return Notified(requests, notifications, totals_us)
