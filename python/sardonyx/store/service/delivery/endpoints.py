"""Webhook endpoints, their cursors, and the record of delivery attempts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from itertools import batched
from typing import Any

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import Store, tables
from sardonyx.store.contents import select_among
from sardonyx.store.notifications import flush
from sardonyx.store.reading.queries import MANY
from sardonyx.store.refusals import careful_mode
from sardonyx.store.service.delivery.readers import READER
from sardonyx.store.subscriptions import lock_subscriptions

_endpoint, _subscription, _document = tables.endpoint.c, tables.subscription.c, tables.document.c

PAUSED_BY_USER = "a user paused it"
"""The `paused_reason` that is no failure."""
Columns = dict[str, dict[str, Any]]
"""By endpoint, values of its columns."""

# Making a statement takes longer than running it.
_log = tables.notification.c
_HAS_BACKLOG = sa.exists().where(_log.endpoint == _endpoint.endpoint_id, _log.number > _endpoint.cursor)
_HAS_STOPS = sa.exists().where(tables.stop.c.reader == READER)
_ALL = sa.select(
    tables.endpoint, _HAS_BACKLOG.label("has_backlog"), READER.label("reader"), _HAS_STOPS.label("has_stops")
)
_NAMED = _ALL.where(_endpoint.endpoint_id.in_(sa.bindparam("keys", expanding=True)))
_UNSUBSCRIBED = sa.select(_endpoint.endpoint_id).where(
    _endpoint.confirmation == "unsubscribed", _endpoint.endpoint_id.in_(sa.bindparam("keys", expanding=True))
)
_AT_A_TIME = 5_000
_END = sa.select(sa.func.coalesce(sa.func.max(_log.number), 0))
_INSERT = sa.insert(tables.endpoint)
_UPDATE = sa.update(tables.endpoint).where(_endpoint.endpoint_id == sa.bindparam("name"))


class BacklogError(SettingsError):
    """Notifications still wait for an endpoint that is to be removed."""

    kinds = ("endpoint_has_backlog",)


@dataclass(slots=True)
class Progress:
    """How far delivery to an endpoint is. The names are those of the columns of `endpoint`."""

    endpoint_id: str
    cursor: int
    tried_up_to: int | None = None
    attempts: int = 0
    failing_since: datetime | None = None
    due_at: datetime | None = None
    paused_at: datetime | None = None
    paused_reason: str | None = None
    gap_up_to: int | None = None
    held_until: datetime | None = None
    digest_up_to: int | None = None


@dataclass(slots=True)
class Outcomes:
    """What delivery has done since it last saved."""

    progress: dict[str, Progress] = field(default_factory=dict)
    reported_gaps: dict[str, int] = field(default_factory=dict)
    attempts: list[dict[str, Any]] = field(default_factory=list)
    dead_letters: list[dict[str, Any]] = field(default_factory=list)


def load(store: Store, **wanted: str) -> list[Any]:
    """The rows of all endpoints, or those with some column values, with `has_backlog`, `reader` and `has_stops`."""
    with store.reading() as connection:
        return list(connection.execute(_ALL.where(*(_endpoint[name] == value for name, value in wanted.items()))))


def named(store: Store, endpoint_ids: Iterable[str]) -> list[Any]:
    """The rows of those of some endpoints that exist, as `load` gives them."""
    with store.reading() as connection:
        return list(select_among(connection, _NAMED, set(endpoint_ids)))


def write(store: Store, new: Columns, changed: Columns) -> None:
    """Add endpoints whose cursor is the end of the log, and set columns of others, in one transaction."""
    _forget_namesakes(store, list(new))
    with store.writing() as connection:
        end = connection.scalar(_END) if new else 0
        for rows in _alike({"endpoint_id": name, "cursor": end, **values} for name, values in new.items()):
            connection.execute(_INSERT, rows)
        skip_unsubscribed(connection, [name for name, values in changed.items() if "confirmation" in values])
        for rows in _alike({"name": name, **values} for name, values in changed.items()):
            connection.execute(_UPDATE, rows)


def _forget_namesakes(store: Store, new_ids: list[str]) -> None:
    """Take the history of removed endpoints from these ids, or a replay would send it to another destination.

    The notifications stay in the log. A history can be long, so each transaction changes a part of it.
    """
    for names in batched(new_ids, 500, strict=False):
        for table, change in (
            (tables.notification, sa.update(tables.notification).values(endpoint=None)),
            (tables.attempt, sa.delete(tables.attempt)),
        ):
            is_removed = ~sa.exists().where(_endpoint.endpoint_id == table.c.endpoint)
            former = sa.select(table.c.number).where(table.c.endpoint.in_(names), is_removed).limit(_AT_A_TIME)
            while True:
                with store.reading() as connection:
                    if not (numbers := connection.scalars(former).all()):
                        break
                with store.writing() as connection:
                    connection.execute(change.where(table.c.number.in_(numbers)))


def skip_unsubscribed(connection: sa.Connection, endpoint_ids: Iterable[str]) -> None:
    """Move the cursor of each given endpoint that is unsubscribed to the end of the log, before it returns."""
    if not (names := [row[0] for row in select_among(connection, _UNSUBSCRIBED, set(endpoint_ids))]):
        return
    with careful_mode():
        flush(connection)  # or a queued notification would be logged behind the cursor
    start = dict.fromkeys(("tried_up_to", "gap_up_to", "held_until", "digest_up_to"))
    start["cursor"] = connection.scalar(_END)
    connection.execute(_UPDATE, [{"name": name, **start} for name in names])


def _alike(rows: Iterable[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """The rows in groups that have the same columns."""
    groups: dict[tuple[str, ...], list[dict[str, Any]]] = {}
    for row in rows:
        groups.setdefault(tuple(row), []).append(row)
    return iter(groups.values())


def update(store: Store, endpoint_id: str, *, unless_paused: bool = False, **values: Any) -> None:
    """Set columns of an endpoint."""
    statement = sa.update(tables.endpoint).filter_by(endpoint_id=endpoint_id).values(values)
    with store.writing() as connection:
        connection.execute(statement.filter_by(paused_at=None) if unless_paused else statement)


def resume(store: Store, endpoint_id: str, **values: Any) -> None:
    """End an endpoint's pause, forget its failures, and set further columns."""
    cleared: dict[str, Any] = dict.fromkeys(("tried_up_to", "failing_since", "due_at", "paused_at", "paused_reason"))
    update(store, endpoint_id, attempts=0, **cleared, **values)


def rewind(store: Store, number: int) -> None:
    """Move the cursors that are past a number back to it."""
    with store.writing() as connection:
        connection.execute(sa.update(tables.endpoint).where(_endpoint.cursor > number).values(cursor=number))
        connection.execute(sa.update(tables.endpoint).where(_endpoint.tried_up_to > number).values(tried_up_to=None))
        connection.execute(
            sa.update(tables.endpoint).where(_endpoint.digest_up_to > number).values(digest_up_to=number)
        )


def has_unmatched(store: Store, endpoint_id: str) -> bool:
    """Whether documents may wait for the delay of a subscription that was delivered to an endpoint."""
    with store.reading() as connection:
        return bool(
            connection.scalar(sa.select(sa.exists().where(tables.former_subscription.c.endpoint == endpoint_id)))
        )


def delete(store: Store, endpoint_id: str, *, discard: bool) -> int:
    """Remove an endpoint; returns how many notifications waited for it, counted up to 10,000.

    Raises `SettingsError` if a subscription uses it, and without `discard`, `BacklogError` if any notification waits.
    """
    with store.writing() as connection:
        lock_subscriptions(connection)  # so that no subscription is added meanwhile
        name = sa.func.coalesce(_subscription.display_name, _subscription.subscription_id)
        user = connection.scalar(sa.select(name).where(_subscription.endpoint == endpoint_id).limit(1))
        if user is not None:
            raise SettingsError(f"the subscription {user!r} is delivered to {endpoint_id!r}; change it first")
        if (waiting := _backlog(connection, endpoint_id)) and not discard:
            raise BacklogError(
                f"notifications still wait for the endpoint ({waiting:,}{' or more' if waiting == MANY else ''}); "
                "let it receive them, or discard them with `discard=true`"
            )
        for table in (tables.former_subscription, tables.held_notification):  # a later endpoint may get its name
            connection.execute(sa.update(table).filter_by(endpoint=endpoint_id).values(endpoint=None))
        connection.execute(sa.delete(tables.endpoint).filter_by(endpoint_id=endpoint_id))
    return waiting


def _backlog(connection: sa.Connection, endpoint_id: str) -> int:
    """The notifications in the log, and those that wait for a delay. A reader who has unsubscribed is owed none."""
    is_owed = (_endpoint.endpoint_id == endpoint_id) & _endpoint.confirmation.is_distinct_from("unsubscribed")
    if (cursor := connection.scalar(sa.select(_endpoint.cursor).where(is_owed))) is None:
        return 0
    logged = sa.select(_log.endpoint).where(_log.endpoint == endpoint_id, _log.number > cursor)
    held = sa.select(tables.held_notification.c.endpoint).filter_by(endpoint=endpoint_id)
    waiting = sa.union_all(logged, held).limit(MANY).subquery()
    return connection.execute(sa.select(sa.func.count()).select_from(waiting)).scalar_one()


def save(store: Store, outcomes: Outcomes) -> None:
    """Write cursors, attempts and dead letters in one transaction."""
    # Retention sets `gap_up_to`, perhaps at this moment.
    columns = Progress.__dataclass_fields__.keys() - {"endpoint_id", "gap_up_to"}
    rows = [{"name": name, **{key: getattr(each, key) for key in columns}} for name, each in outcomes.progress.items()]
    with store.writing() as connection:
        if rows:
            connection.execute(sa.update(tables.endpoint).filter_by(endpoint_id=sa.bindparam("name")), rows)
        for name, up_to in outcomes.reported_gaps.items():
            reported = sa.update(tables.endpoint).filter_by(endpoint_id=name, gap_up_to=up_to)
            connection.execute(reported.values(gap_up_to=None))
        if outcomes.attempts:
            connection.execute(sa.insert(tables.attempt), outcomes.attempts)
        for letter in outcomes.dead_letters:
            if_kept = sa.select(_document.number).filter_by(number=letter["document"]).scalar_subquery()
            connection.execute(sa.insert(tables.dead_letter).values({**letter, "document": if_kept}))
