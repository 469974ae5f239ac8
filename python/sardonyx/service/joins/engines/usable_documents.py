"""From when a replay may use stored documents. Retention can spare a request for an endpoint, and delete its reply."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from datetime import datetime

from sardonyx import _core
from sardonyx.joins.outline import outline_of
from sardonyx.joins.rebuilt import add_publishers, copy_joins, reach_us
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.store.service.maintenance.limits import is_of_notices

__all__ = ["first_usable_arrival", "first_usable_arrival_of"]


def first_usable_arrival(
    complete_since: Mapping[str, datetime],
    streams: Collection[str | None] | None,
    start_us: int,
    quota_floor: datetime | None,
) -> datetime | None:
    """For joins with absences on some streams (None: all), whose windows begin at a time; None if all are usable.

    Retention spares these streams while a deadline is open, however overdue. So a request has been settled if it is
    older than both the windows and the last deleted document. Before a `quota_floor`, its reply may be deleted too.
    """
    named = streams or ()
    reads_all = streams is None or None in streams
    deleted = [
        since for name, since in complete_since.items() if name in named or (reads_all and not is_of_notices(name))
    ]
    start = from_microseconds(max(start_us, 0))
    return min(max(deleted), max(start, quota_floor or start)) if deleted else None


def first_usable_arrival_of(
    index: _core.Index, name: str, complete_since: Mapping[str, datetime], now: datetime, quota_floor: datetime | None
) -> datetime | None:
    """As `first_usable_arrival`, for one running join with the joins that publish to it.

    If the quota has deleted earlier partners, a join that looks back begins after these. Its engine then marks each
    absence whose window starts before that beginning.
    """
    if not complete_since or (outline := outline_of(index, name)) is None or not outline.is_absence:
        return None
    chain = {name}
    if outline.reads_derived:
        copy_joins(index, [name], copies := _core.Index())
        chain = add_publishers(index, copies, [name])
    streams = {stream for link in chain if (own := outline_of(index, link)) is not None for stream in own.streams}
    start_us = to_microseconds(now) - sum(reach_us(index, link) for link in chain)
    of_partners = streams if outline.reads_derived else outline.streams[-1:]
    arrivals = (
        first_usable_arrival(complete_since, streams, start_us, None if outline.looks_back else quota_floor),
        first_usable_arrival(complete_since, of_partners, start_us, quota_floor),
    )
    return max(filter(None, arrivals), default=None)
