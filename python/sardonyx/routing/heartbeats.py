"""`Heartbeat`: how current the routing tables of a site are, and who routes by which subscriptions.

A site's `Watermark` travels outwards with its routing queries, on the paths by which documents come to it.
Acknowledgements travel back on the same paths, in `Heartbeat.lagging`.

Heartbeats go to the topic `interests`, where each is read only after the queries that it declares current. A counter
would need no synchronised clocks, but looks current to a site that reads a backlog of old heartbeats.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import NamedTuple

from sardonyx.routing.sites import Sites

__all__ = ["INTERVAL_S", "UNKNOWN", "Heartbeat", "Watermark", "expiry"]

INTERVAL_S = 1.0
"""The time between the heartbeats of a site, unless it has news."""
UNKNOWN = -1
"""In the place of an offset: nothing is acknowledged."""
_MOST_LAGGING = 2_000
"""At a hub, each neighbour may lag behind each other one."""


class Watermark(NamedTuple):
    """A state of a site's subscriptions."""

    time: float
    """When the site last knew of no newer subscriptions, in seconds since 1970."""
    offset: int
    """The offset in its topic `registrations` before which all are included."""


def expiry(watermark_time: float, hops: int, stale_after_seconds: float) -> float:
    """When a watermark from so many links away goes stale: each site between may hold it until its next heartbeat."""
    return watermark_time + stale_after_seconds + (hops - 1) * INTERVAL_S


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """Of a site, or of one of its workers."""

    time: float
    """In seconds since 1970."""
    links: str
    """The `Sites.fingerprint` of its sender. With other links, the other fields mean nothing."""
    watermarks: Mapping[str, Watermark] = field(default_factory=dict)
    """For each site, the subscriptions that the sender's tables include."""
    lagging: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """For each site, those that route to it through the sender by an earlier offset, with that offset. The sites
    beyond these are left out."""
    generations: Mapping[str, int] = field(default_factory=dict)
    """The generation of each link's table in the topic `routes`, from which on `watermarks` hold."""
    topic_id: str = ""
    """Of the sender's topic `registrations`."""
    on_spark: bool = False
    """Whether the site runs on Spark, so that its consumer group has no members."""

    def to_bytes(self) -> bytes:
        """As a record's value. Readers require the field `outdated`, see `from_bytes`."""
        return json.dumps(asdict(self) | {"outdated": []}, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, value: bytes | None) -> Heartbeat | None:
        """Of a record's value; None if that is no heartbeat, so that its sender counts as silent.

        The field `outdated` lists the sites with which this one cannot work: those before release 0.4, which do not
        write the field. They count as silent too, so they get whole documents, and are named in warnings.
        """
        try:
            given = json.loads(value or b"")
            marks = {site: Watermark(float(mark[0]), int(mark[1])) for site, mark in given["watermarks"].items()}
            for site in given["outdated"]:
                marks.pop(site, None)
            lagging = {site: _numbers(offsets) for site, offsets in given["lagging"].items()}
            more = _numbers(given["generations"]), str(given["topic_id"]), given["on_spark"] is True
            return cls(float(given["time"]), str(given["links"]), marks, lagging, *more)
        except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
            return None

    def received_at(self, now: float) -> Heartbeat:
        """Without times in the future: a clock that is ahead must not keep a table current through an outage."""
        marks = {site: Watermark(min(now, mark.time), mark.offset) for site, mark in self.watermarks.items()}
        return replace(self, time=min(now, self.time), watermarks=marks)

    @property
    def offsets(self) -> dict[str, int]:
        """Those of `watermarks`."""
        return {site: mark.offset for site, mark in self.watermarks.items()}

    def merged(
        self, site: str, sites: Sites, neighbours: Mapping[str, Heartbeat], workers: Iterable[Heartbeat]
    ) -> Heartbeat:
        """This heartbeat of `site`, with what the last heartbeats of its neighbours and workers say."""
        marks = dict(self.watermarks)
        agreeing = {name: one for name, one in neighbours.items() if one.links == self.links}
        for name, behind in sites.behind(site, site).items():
            if name in agreeing:
                marks |= {other: mark for other, mark in agreeing[name].watermarks.items() if other in behind}
            elif name in neighbours:
                marks = {other: mark for other, mark in marks.items() if other not in behind}
        lagging: dict[str, dict[str, int]] = {other: {} for other in marks}
        for worker in workers:
            offsets = worker.offsets if worker.links == self.links else {}
            for other, mark in marks.items():
                if (offset := offsets.get(other, UNKNOWN)) < lagging[other].get(site, mark.offset):
                    lagging[other][site] = offset
        for name in sites.neighbours[site]:
            theirs = agreeing.get(name, Heartbeat(0, self.links))
            offsets = theirs.offsets
            for other in sites.behind(name, name)[site] & marks.keys():
                # A higher offset is from before `registrations` was re-created.
                if (offset := offsets.get(other, UNKNOWN)) != marks[other].offset:
                    lagging[other][name] = offset if offset < marks[other].offset else UNKNOWN
                for laggard, offset in theirs.lagging.get(other, {}).items():
                    lagging[other][laggard] = min(offset, lagging[other].get(laggard, offset))
        lagging = {other: own for other, own in lagging.items() if own}
        if sum(map(len, lagging.values())) > _MOST_LAGGING:  # this site then stands for the sites beyond it
            lagging = {other: own if other == site else {site: min(own.values())} for other, own in lagging.items()}
        return replace(self, watermarks=marks, lagging=lagging)

    def acknowledged(self, site: str, sites: Sites) -> dict[str, int]:
        """For each site, the offset of the sender's subscriptions that all sites on its path to the sender route by.

        `site` is the sender.
        """
        if self.links != sites.fingerprint or site not in self.watermarks:
            return dict.fromkeys(sites.neighbours, UNKNOWN)
        offset, lagging = self.watermarks[site].offset, self.lagging.get(site, {})
        return {
            other: min(lagging.get(hop, offset) for hop in (other, *sites.path(other, site)))
            for other in sites.neighbours
        }

    def stale(self, site: str, sites: Sites, now: float, stale_after_seconds: float | None) -> frozenset[str]:
        """The sites that may have subscriptions which the tables of `site`, the sender, lack."""
        others = sites.neighbours.keys() - {site}
        if self.links != sites.fingerprint:
            return frozenset(others)
        if stale_after_seconds is None:
            return frozenset()
        return frozenset(
            other
            for other in others
            if (mark := self.watermarks.get(other)) is None
            or now > expiry(mark.time, len(sites.path(site, other)), stale_after_seconds)
        )


def _numbers(given: Mapping[str, int]) -> dict[str, int]:
    return {name: int(number) for name, number in given.items()}
