"""The state of `sardonyx run --service` about open Kafka transactions.

Samples of a topic's high watermarks are for the next run, and the rest is for the service.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

import sqlalchemy as sa

from sardonyx.store.db.database import Database
from sardonyx.store.pipelines import Key
from sardonyx.store.tables import source_item

__all__ = ["load", "load_overlap", "load_warning", "save", "save_overlap", "save_warning"]

_Sample = tuple[int, Mapping[int, int]]
"""A time in microseconds, and the ends of the partitions."""


def _key(group: str, topic: str) -> dict[str, str]:
    return {"source_id": "kafka:samples", "stream": f"{group} {topic}"}


def load(database: Database, group: str, topic: str, topic_id: str) -> list[_Sample]:
    """The samples of a consumer group for one incarnation of a topic, oldest first."""
    with database.reading() as connection:
        mark = connection.scalar(sa.select(source_item.c.mark).filter_by(**_key(group, topic), item=topic_id))
    return [(time_us, dict(ends)) for time_us, ends in json.loads(mark or "[]")]


def save(database: Database, group: str, topic: str, topic_id: str, samples: Sequence[_Sample]) -> None:
    """Replace the samples of a consumer group for a topic."""
    mark = json.dumps([(time_us, sorted(ends.items())) for time_us, ends in samples])
    with database.writing(publishes=True) as connection:
        connection.execute(sa.delete(source_item).filter_by(**_key(group, topic)))
        if samples:
            connection.execute(sa.insert(source_item).values(**_key(group, topic), item=topic_id, mark=mark))


def _overlap_key(source: Key) -> dict[str, str]:
    return {"source_id": "kafka:overlap", "stream": source.stream, "item": source.source_id}


def load_overlap(database: Database, source: Key) -> int | None:
    """The `completed_until`, in microseconds, of the last batch that ended while a transaction hid newer records."""
    with database.reading() as connection:
        mark = connection.scalar(sa.select(source_item.c.mark).filter_by(**_overlap_key(source)))
    return None if mark is None else int(mark)


def save_overlap(database: Database, source: Key, completed_until_us: int) -> None:
    """Replace the result of `load_overlap`. Call it before the end of that batch is reported."""
    with database.writing(publishes=True) as connection:
        connection.execute(sa.delete(source_item).filter_by(**_overlap_key(source)))
        connection.execute(sa.insert(source_item).values(**_overlap_key(source), mark=str(completed_until_us)))


def _warning_key(source: Key) -> dict[str, str]:
    return {"source_id": "kafka:warning", "stream": source.stream, "item": source.source_id}


def load_warning(database: Database, source: Key) -> str | None:
    """The warning about a long transaction in the topic of a source, if there is one."""
    with database.reading() as connection:
        warning: str | None = connection.scalar(sa.select(source_item.c.mark).filter_by(**_warning_key(source)))
    return warning


def save_warning(database: Database, source: Key, warning: str | None) -> None:
    """Replace the warning of a source, or remove it with None."""
    with database.writing(publishes=True) as connection:
        connection.execute(sa.delete(source_item).filter_by(**_warning_key(source)))
        if warning is not None:
            connection.execute(sa.insert(source_item).values(**_warning_key(source), mark=warning))
