"""The conditions that the service reports in notices, so that a restart neither repeats nor forgets a notice."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from datetime import datetime
from typing import Literal, NamedTuple

import sqlalchemy as sa

from sardonyx.store.charsets import charset_of
from sardonyx.store.store import Store
from sardonyx.store.tables import condition

__all__ = ["Condition", "Key", "load", "save"]


class Key(NamedTuple):
    """Tells a condition from all others."""

    subject: str
    """The stored name of a source, an endpoint or a subscription, or only a tenant's prefix. It decides who is told."""
    stream: str
    kind: str
    cause: str


@dataclass(frozen=True, slots=True)
class Condition:
    """Something that is wrong for a time: a lasting state, or a series of events such as losses."""

    text: str
    """The latest description."""
    since: datetime
    due_at: datetime
    """When its beginning is to be told."""
    until: datetime | None = None
    """When a state ceased to hold, or the time of the latest event."""
    events: int = 0
    """0 for a lasting state."""
    told_events: int = 0
    """The events that the notice of its beginning has counted."""
    state: Literal["untold", "told", "over"] = "untold"
    has_returned: bool = False
    """Whether it began soon after the notice of its last end."""


_DELETE = sa.delete(condition).filter_by(**{name: sa.bindparam(name) for name in Key._fields})


def load(store: Store) -> dict[Key, Condition]:
    """All conditions."""
    with store.reading() as connection:
        rows = connection.execute(sa.select(condition)).all()
    return {Key(*row[: len(Key._fields)]): Condition(*row[len(Key._fields) :]) for row in rows}


def save(store: Store, changes: Mapping[Key, Condition | None]) -> None:
    """Replace some conditions atomically; None deletes. Streams whose names the database cannot hold are skipped."""
    charset = charset_of(store.engine.dialect)
    changes = {key: change for key, change in changes.items() if not charset.missing(key.stream)}
    if not changes:
        return
    with store.writing() as connection:
        connection.execute(_DELETE, [key._asdict() for key in changes])
        if rows := [key._asdict() | asdict(each) for key, each in changes.items() if each is not None]:
            connection.execute(sa.insert(condition), rows)
