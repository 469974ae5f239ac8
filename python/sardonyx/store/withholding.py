"""The documents that are stored without notifying, since they are the backlog of a source."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import sqlalchemy as sa

from sardonyx.model import Notification
from sardonyx.store import tables

__all__ = ["SourceKey", "among", "with_consequences", "write"]

SourceKey = tuple[str, str]
"""The id and the stream of a source."""

_AT_A_TIME = 500
_source, _withheld = tables.source.c, tables.withheld.c


def write(connection: sa.Connection, documents: Mapping[int, SourceKey]) -> None:
    """Record documents by their numbers, and count them for their sources."""
    connection.execute(sa.insert(tables.withheld), [{"document": number} for number in documents])
    for (source_id, stream), count in sorted(Counter(documents.values()).items()):
        own = sa.update(tables.source).filter_by(source_id=source_id, stream=stream)
        connection.execute(own.values(withheld_count=sa.func.coalesce(_source.withheld_count, 0) + count))


def among(connection: sa.Connection, numbers: Sequence[int]) -> set[int]:
    """Those of some documents that were withheld."""
    parts = (numbers[start : start + _AT_A_TIME] for start in range(0, len(numbers), _AT_A_TIME))
    asked = (sa.select(_withheld.document).where(_withheld.document.in_(part)) for part in parts)
    return {number for each in asked for number in connection.scalars(each)}


def with_consequences(found: Sequence[Notification], notification_ids: Iterable[str]) -> set[str]:
    """The ids of some notifications, and of those about the documents that these have published, directly or not."""
    ids = new = set(notification_ids)
    while new := {each.notification_id for each in found if each.document_id in new} - ids:
        ids = ids | new
    return ids
