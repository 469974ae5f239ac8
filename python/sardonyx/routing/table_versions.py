"""`TableVersion`: which subscriptions the routing tables included when a document was projected."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from typing import NamedTuple

from sardonyx.routing.heartbeats import Watermark

__all__ = ["Position", "TableVersion"]

PROPAGATION_S = 60.0
"""A sender without watermarks is taken to know the changes of so long before a document arrived."""


class Position(NamedTuple):
    """A point in the log of one site's registrations."""

    time: float
    """In seconds since 1970."""
    offset: int | None

    def includes(self, change: Watermark) -> bool:
        """Whether the change with this time and offset comes before the position."""
        return change.time < self.time if self.offset is None else change.offset < self.offset


class TableVersion(NamedTuple):
    """A lower bound: the tables may have included later changes too."""

    time: float | None = None
    """The earliest `Watermark.time` of the sites behind the link; None if a site had none."""
    offsets: tuple[tuple[str, int], ...] = ()
    """The `Watermark.offset` of each of these sites."""
    is_unsettled: bool = False
    """Whether a query had left the tables after these watermarks. The next site may not have its successor yet."""

    @classmethod
    def of(
        cls, watermarks: Mapping[str, Watermark], withdrawn_at: Mapping[str, float], sites: Collection[str]
    ) -> TableVersion:
        """The version of a table with these watermarks and `RoutingTable.withdrawn_at`, for the link to `sites`."""
        known = {site: watermarks[site] for site in sorted(sites) if site in watermarks}
        earliest = min(mark.time for mark in known.values()) if len(known) == len(sites) else None
        is_unsettled = earliest is not None and any(earliest < withdrawn_at.get(site, earliest) for site in sites)
        return cls(earliest, tuple((site, mark.offset) for site, mark in known.items()), is_unsettled)

    @classmethod
    def from_json(cls, value: object) -> TableVersion:
        """The inverse of `to_json`; any other value is an unknown version."""
        match value:
            case [float() | None as earliest, dict(offsets), *more] if all(type(it) is int for it in offsets.values()):
                return cls(earliest, tuple(offsets.items()), more[:1] == [True])
        return cls()

    def to_json(self) -> list[object]:
        """For the header `parts`."""
        return [None if self.time is None else float(self.time), dict(self.offsets), *[True] * self.is_unsettled]

    def shared_with(self, other: TableVersion) -> TableVersion:
        """What both versions include: the version of a document that both tables have projected."""
        earliest = None if self.time is None or other.time is None else min(self.time, other.time)
        theirs = dict(other.offsets)
        shared = tuple((site, min(offset, theirs[site])) for site, offset in self.offsets if site in theirs)
        return TableVersion(earliest, shared, self.is_unsettled or other.is_unsettled)

    def is_ahead_of(self, other: TableVersion) -> bool:
        """Whether this version has a higher offset of any site."""
        theirs = dict(other.offsets)
        return any(offset > theirs.get(site, offset) for site, offset in self.offsets)

    def time_for(self, arrival: datetime | None) -> float:
        """`time`, or an estimate from the arrival of the document."""
        if self.time is not None:
            return self.time
        arrived = time.time() if arrival is None else arrival.replace(tzinfo=arrival.tzinfo or UTC).timestamp()
        return arrived - PROPAGATION_S

    def position(self, site: str, arrival: datetime | None) -> Position:
        """How far the tables included the registrations of a site."""
        return Position(self.time_for(arrival), dict(self.offsets).get(site))
