"""Finds the expired documents that undelivered notifications, delays, queues and an export need."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.service.maintenance.cascade import among
from sardonyx.store.service.maintenance.owed import IS_OWED

__all__ = ["Wait", "holders_of", "waits", "witnesses"]

_document = tables.document.c
_notification = tables.notification.c
_derived = tables.derived_document.c
_IS_NAMED_IN_DETAILS = sa.and_(
    _notification.document_id == _document.document_id,
    _notification.details.is_not(None),
    _notification.details.contains('"document":' + sa.cast(_document.number, sa.Text)),
)
_IS_OF_DERIVED = (_notification.document_id == _derived.document_id) & _notification.document.is_(None)
type Wait = Literal["delay", "queue", "export"]
_WAITING: list[tuple[Wait, sa.Select[Any]]] = [
    ("delay", sa.select(tables.waiting_document.c.document)),
    ("delay", sa.select(tables.held_notification.c.document)),
    ("queue", sa.select(tables.join_queue.c.document).where(tables.join_queue.c.stream.is_not(None))),
    ("queue", sa.select(tables.pipeline_document.c.document).where(tables.pipeline_document.c.source_id.is_not(None))),
]


def _any_owed(chosen: sa.ColumnElement[bool]) -> sa.ScalarSelect[Any]:
    """The number of a chosen undelivered notification. With a join, the planners might read all alarms."""
    numbers = sa.select(_notification.number).where(chosen, IS_OWED).limit(1)
    return numbers.correlate_except(tables.notification).scalar_subquery()


_WITNESS = sa.func.coalesce(
    _any_owed(_notification.document == _document.number),
    _any_owed(_IS_NAMED_IN_DETAILS),
    sa.select(sa.func.max(_any_owed(_IS_OF_DERIVED)))
    .where(_derived.document == _document.number)
    .correlate(tables.document)
    .scalar_subquery(),
)


def witnesses(connection: sa.Connection, chosen: sa.ColumnElement[bool]) -> dict[int, int | None]:
    """For each chosen document, the number of one undelivered notification that needs it, or None.

    A notification needs its document, the request of an absence, or the document with which a derived one is deleted.
    """
    return dict(connection.execute(sa.select(_document.number, _WITNESS).where(chosen)).all())


def holders_of(connection: sa.Connection, held: Mapping[int, int]) -> list[tuple[str, int]]:
    """The endpoints that hold documents, each with its last such notification. `held` has each document's witness."""
    lasts = sa.select(_notification.endpoint, sa.func.max(_notification.number)).group_by(_notification.endpoint)
    conditions = (
        among(connection, _notification.document, list(held)),
        among(connection, _notification.number, list(held.values())),
    )
    return [(name, last) for chosen in conditions for name, last in connection.execute(lasts.where(chosen, IS_OWED))]


def waits(connection: sa.Connection, stream: str, before: datetime, exported_up_to: int | None) -> set[Wait]:
    """Why the documents of a stream from before a time wait. `exported_up_to` is the cursor of a site's export."""
    is_expired = (_document.stream == stream) & (_document.received_at < before)
    found = set[Wait]()
    for wait, waiting in _WAITING:
        is_own = sa.exists().where(_document.number == waiting.selected_columns.document, is_expired)
        if connection.scalar(waiting.where(is_own).limit(1)) is not None:
            found.add(wait)
    if exported_up_to is not None:
        unsent = sa.select(_document.received_at).where(_document.stream == stream, _document.number > exported_up_to)
        if (connection.scalar(unsent.order_by(_document.number).limit(1)) or before) < before:
            found.add("export")
    return found
