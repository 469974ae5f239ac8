"""Since when the deadlines of a join were open when it was paused or edited. Only the store still shows that."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta

import sqlalchemy as sa

from sardonyx.model import to_microseconds
from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.joins import join_advances
from sardonyx.store.scope import TENANT_NOTICES

__all__ = ["open_since_us"]

_RECENT_ADVANCES = 100
_RELEASE = timedelta(minutes=1)
"""For this long after a hold has ended, its deadlines may still be open."""
_document = tables.document.c
type _Report = tuple[datetime, Sequence[tuple[str | None, int | None]]]
"""When inputs were reported, and each input's stream with the time up to which it had been read."""


def open_since_us(
    store: Database, tenant: str, streams: Collection[str] | None, document: int, advance: int
) -> int | None:
    """A time that no open deadline precedes, after the document and the advance with these numbers; None if unknown.

    Time has passed up to the last document of the streams (None: all), unless an input or an outage was holding it.
    """
    last = sa.select(_document.received_at).where(_document.number <= document)
    last = last.order_by(_document.number.desc()).limit(1)
    is_shared = _document.stream.not_like(TENANT_NOTICES)
    conditions = [is_shared] if streams is None else [_document.stream == stream for stream in streams]
    with store.reading() as connection:
        arrival = max(filter(None, (connection.scalar(last.where(each)) for each in conditions)), default=None)
    if arrival is None:
        return None
    recent = [logged.advance for logged in join_advances.recent(store, advance, tenant, _RECENT_ADVANCES)]
    frontiers = [(each.advanced_at, each.pause.read) for each in recent if each.pause is not None]
    progress = [
        (each.advanced_at, [(stream, read_us) for stream, read_us, holds in each.progress if holds])
        for each in recent
        if each.progress is not None
    ]
    since = max([arrival, *(each.advanced_at for each in recent)]) - _RELEASE
    return min([to_microseconds(arrival), *_holds_us(frontiers, streams, since), *_holds_us(progress, streams, since)])


def _holds_us(reports: Sequence[_Report], streams: Collection[str] | None, since: datetime) -> Iterator[int]:
    """The times at which inputs have held the streams since a moment. An input without a time stands where it stood."""
    known_us: dict[str | None, int] = {}
    for position, (_, inputs) in enumerate(reports, 1):
        is_recent = position == len(reports) or reports[position][0] > since
        for stream, read_us in inputs:
            known_us[stream] = known_us.get(stream, 0) if read_us is None else read_us
            if is_recent and (stream is None or streams is None or stream in streams):
                yield known_us[stream]
