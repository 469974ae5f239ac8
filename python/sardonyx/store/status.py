"""The status of a subscription: its display name, its pause and its reader links. Replacing it keeps all three.

A pause is a suspension with the reason `PAUSED`, so whatever follows the store honours it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sardonyx.errors import InvalidFieldError, SardonyxError
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.store import tables

__all__ = [
    "IS_IN_FORCE",
    "IS_PAUSED",
    "IS_SUSPENDED",
    "PAUSED",
    "STATUS",
    "Status",
    "invalid_names",
    "pauses_of",
    "rename",
    "set_links",
    "write",
]

_subscription = tables.subscription.c
_LONGEST = 200
_KEPT_PAUSES = 100
_CONTROL = re.compile("[\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
_INVALID = f"display_name must be one line of at most {_LONGEST} characters"

PAUSED = "a user paused it"
"""The `suspended_reason` that is no failure."""
IS_PAUSED = _subscription.suspended_at.is_not(None) & (_subscription.suspended_reason == PAUSED)
IS_SUSPENDED = _subscription.suspended_at.is_not(None) & _subscription.suspended_reason.is_distinct_from(PAUSED)
"""Whether the service has suspended a subscription."""
IS_IN_FORCE = _subscription.suspended_at.is_(None) & _subscription.is_isolated.is_(None)
"""Whether a subscription belongs into the shared index: it is neither suspended nor isolated."""
STATUS = pa.schema({"display_name": pa.string(), "paused": pa.bool_(), "reader_links": pa.bool_()})
"""The columns of an import. A `Status` gives them for all rows."""


@dataclass(frozen=True, slots=True)
class Status:
    """A change of status; None keeps what is stored."""

    display_name: str | None = None
    """Empty for none."""
    paused: bool | None = None
    at: datetime = field(default_factory=partial(datetime.now, UTC))
    """When a pause begins or ends."""
    reader_links: bool | None = None


def invalid_names(table: pa.Table) -> Iterator[tuple[int, SardonyxError]]:
    """The rows whose display name cannot be shown on one line."""
    names = table["display_name"]
    for row, name in enumerate(names.to_pylist() if names.null_count < len(names) else ()):
        if name and not _is_valid(name):
            yield row, InvalidFieldError(_INVALID)


def _is_valid(display_name: str) -> bool:
    return len(display_name) <= _LONGEST and _CONTROL.search(display_name) is None


def rename(connection: sa.Connection, subscription_id: str, display_name: str) -> None:
    """Set a display name, or clear it with an empty one; nothing else changes. Raises `InvalidFieldError`."""
    if not _is_valid(display_name):
        raise InvalidFieldError(_INVALID)
    renamed = sa.update(tables.subscription).where(_subscription.subscription_id == subscription_id)
    connection.execute(renamed.values(display_name=display_name or None))


def set_links(connection: sa.Connection, subscription_ids: Sequence[str], *, has_links: bool) -> None:
    """Turn the reader links of one or more subscriptions on or off."""
    linked, rows = tables.linked_subscription, [{"name": name} for name in subscription_ids]
    number = sa.select(_subscription.number).where(_subscription.subscription_id == sa.bindparam("name"))
    connection.execute(sa.delete(linked).where(linked.c.subscription.in_(number)), rows)
    if has_links:
        connection.execute(sa.insert(linked).from_select(["subscription"], number), rows)


def pauses_of(connection: sa.Connection, number: int) -> list[tuple[datetime, datetime]]:
    """The starts and ends of the last finished pauses of the subscription with a number."""
    pauses = connection.scalar(sa.select(_subscription.pauses).where(_subscription.number == number))
    return [(from_microseconds(start), from_microseconds(end)) for start, end in json.loads(pauses or "[]")]


def _with_pause(pauses: str | None, start: datetime, end: datetime) -> str:
    return json.dumps([*json.loads(pauses or "[]"), [to_microseconds(start), to_microseconds(end)]][-_KEPT_PAUSES:])


def write(connection: sa.Connection, table: pa.Table, version: int, now: datetime) -> None:
    """Apply the `STATUS` of rows that this transaction has just registered, as the change `version`."""
    if all(table[name].null_count == table.num_rows for name in STATUS.names):
        return
    update = sa.update(tables.subscription).where(_subscription.subscription_id == sa.bindparam("name"))
    ids = table["subscription_id"]
    is_named = pc.is_valid(table["display_name"])
    if names := table["display_name"].filter(is_named).to_pylist():
        rows = [
            {"name": name, "shown": shown or None}
            for name, shown in zip(ids.filter(is_named).to_pylist(), names, strict=True)
        ]
        differs = _subscription.display_name.is_distinct_from(sa.bindparam("shown"))
        connection.execute(update.where(differs).values(display_name=sa.bindparam("shown")), rows)
    for has_links in (True, False):
        if changed := ids.filter(pc.equal(table["reader_links"], has_links)).to_pylist():
            set_links(connection, changed, has_links=has_links)
    if paused := ids.filter(table["paused"]).to_pylist():
        pause = update.where(_subscription.suspended_at.is_(None))
        pause = pause.values(suspended_at=now, suspended_reason=PAUSED)
        connection.execute(pause, [{"name": name} for name in paused])
    if resumed := set(ids.filter(pc.invert(table["paused"])).to_pylist()):
        kept = sa.select(*_subscription["subscription_id", "pauses", "suspended_at"])
        ended = [
            {"name": name, "ended": _with_pause(pauses, since, now)}
            for name, pauses, since in connection.execute(kept.where(IS_PAUSED, _subscription.version == version))
            if name in resumed
        ]
        resume = update.values(suspended_at=None, suspended_reason=None, resumed_at=now, pauses=sa.bindparam("ended"))
        if ended:
            connection.execute(resume, ended)
