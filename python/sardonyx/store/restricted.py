"""The stored subscriptions with an area or `once_per`, for the runners that do not apply these fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import sqlalchemy as sa

from sardonyx.model import DeadLetter, Notification
from sardonyx.store import tables
from sardonyx.subscriptions.restrictions import RESTRICTIONS, unapplied

__all__ = ["read_restricted", "withheld"]


def read_restricted(connection: sa.Connection, fields: Sequence[str] = RESTRICTIONS) -> dict[str, str]:
    """By the id of each subscription that has one of the fields, the name of that field."""
    known = tables.subscription.c
    return {
        name: field
        for field in fields
        for name in connection.scalars(sa.select(known.subscription_id).where(known[field].is_not(None)))
    }


def withheld(
    notifications: Sequence[Notification], restricted: Mapping[str, str]
) -> tuple[list[Notification], list[DeadLetter]]:
    """The notifications of subscriptions that are not `restricted`, and a dead letter for each of the others."""
    letters = [
        DeadLetter("unsupported", unapplied(field), document_id=each.document_id, subscription_id=each.subscription_id)
        for each in notifications
        if (field := restricted.get(each.subscription_id))
    ]
    return [each for each in notifications if each.subscription_id not in restricted], letters
