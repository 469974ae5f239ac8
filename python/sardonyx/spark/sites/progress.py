"""`SiteProgress`: how far a site on Spark has read its partitions and its links, for its joins.

A link stands for the sites behind it, each with the time that it has completed. A topic about which nobody reports
holds the watermark only while the site has a backlog of it, at the time of its next records.

A site that is caught up reports the present time, and takes some seconds to notice a backlog. That says nothing about
old documents which are being published, so these hold their streams until all sites have reported past their arrival.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping

from sardonyx.joins.progress import Backlog, Holds, InputProgress
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.control.upstream import TOLERANCE_US, Upstream
from sardonyx.routing.progress_reports import LinkEnd
from sardonyx.settings import microseconds
from sardonyx.spark.sites.sources import Input

__all__ = ["Offsets", "SiteProgress"]

NOTICE_S = 15.0
"""After so long without news of a site's progress, the operator is told."""
REPLAY_US = 60_000_000
"""Old documents that keep coming hold their stream so long. By then each site either keeps up or reports a backlog."""

Offsets = Mapping[Input, Mapping[int, int]]

_ANY_STREAM = (None,)
_NO_STREAM = ""
"""Only the joins that read every stream get documents without a stream, and a report for this name holds only these."""


class SiteProgress:
    """Not thread-safe."""

    def __init__(self, settings: SiteSettings, upstream: Upstream) -> None:
        self._settings, self._upstream, self._holds = settings, upstream, Holds(settings.joins)
        self._unknown_since: dict[str, float] = {}
        self._waited_for: set[str] = set()
        """The inputs of which the operator has been told."""
        self._sites = set(settings.sites.neighbours)
        self._completed_us: list[int] = []
        """The known times of the other sites, as of the last `report`."""
        self._replays: dict[str, tuple[int, int]] = {}
        """By stream, when its first and its last old document arrived."""

    def report(self, starts: Offsets, ends: Offsets, most: int, hidden: Collection[Input] = ()) -> list[InputProgress]:
        """For a batch between these offsets, which takes at most so many of each input. Raises `KafkaException`.

        `hidden` are the inputs where an open transaction may have kept records from the batch.
        """

        def backlogs(one: Input) -> dict[str, Backlog]:
            taken = sum(end - starts[one].get(number, 0) for number, end in ends[one].items())
            # Spark rounds the share of each partition down.
            return self._backlogs(one, ends[one], is_cut=one in hidden or taken + len(ends[one]) > most)

        behind = {name: each for found in clients.concurrently(backlogs, ends) for name, each in found.items()}
        of_sites = (behind[site].read_up_to_us for site in behind.keys() & self._sites)
        self._completed_us = [time_us for time_us in of_sites if time_us is not None]
        ended = self._holds.ended
        progress = self._holds.report(behind, time.monotonic_ns() // 1000)
        self._tell(behind, self._holds.ended - ended)
        return progress

    def note_documents(self, earliest: Iterable[tuple[str | None, int]]) -> None:
        """Note the streams of the documents that are about to be joined, each with its earliest timestamp."""
        now_us = _now_us()
        old_before_us = now_us - microseconds(self._settings.joins.lateness) - TOLERANCE_US
        for stream in {stream or _NO_STREAM for stream, time_us in earliest if time_us < old_before_us}:
            self._replays[stream] = (self._replays.get(stream, (now_us,))[0], now_us)

    def replays(self) -> list[InputProgress]:
        """What to add to the last `report`: the streams of which other sites may be getting old documents."""
        recent_us = _now_us() - REPLAY_US
        # An earlier time is that of a backlog, and holds the watermarks by itself.
        reported_us = min((each for each in self._completed_us if each > recent_us), default=None)
        over_us = recent_us if reported_us is None else reported_us
        self._replays = {stream: times for stream, times in self._replays.items() if times[1] > over_us}
        held = (stream for stream, (first_us, _) in self._replays.items() if first_us > recent_us)
        return [] if reported_us is None else [InputProgress(stream, None) for stream in sorted(held)]

    def _backlogs(self, one: Input, offsets: Mapping[int, int], is_cut: bool) -> dict[str, Backlog]:
        """Of an input after a batch, by the name of a site or of the topic; `is_cut` if the batch has left some."""
        position, found = dict(offsets) if is_cut else None, {}
        if one.neighbour is not None:
            completed = self._upstream.completed(one.neighbour, LinkEnd(one.topic_id, offsets), -1 if is_cut else 0)
            found = {root: Backlog(_ANY_STREAM, us, position) for root, us in completed.items()}
            if len(found) == len(self._upstream.roots(one.neighbour)):
                return found
        if is_cut and (next_us := self._upstream.next_time_us(one.neighbour, offsets)) is not None:
            found[f"{one.topic} at {one.neighbour or self._settings.site}"] = Backlog(_ANY_STREAM, next_us, position)
        return found

    def _tell(self, behind: Mapping[str, Backlog], ended: set[str]) -> None:
        """Log that joins wait for an input, that its hold has `ended` just now, and that it is back."""
        site, now = self._settings.site, time.monotonic()
        unknown = (name for name, each in behind.items() if each.read_up_to_us is None and each.position is None)
        self._unknown_since = {name: self._unknown_since.get(name, now) for name in unknown}
        failing = {name for name, since in self._unknown_since.items() if now >= since + NOTICE_S} | self._holds.ended
        if new := sorted(failing - self._waited_for - ended):
            LOG.warning(
                "%s: joins wait for %s, whose progress is unknown and where any stream may be published: check its "
                "workers, and those of the sites between",
                site, ", ".join(new),
            )  # fmt: skip
        if ended:
            LOG.warning(
                "%s: %s has made no progress for %s (joins.hold_timeout). Absences still wait for it. Other joins go "
                "on without it: their notifications are marked as uncertain, and its documents may become late",
                site, ", ".join(sorted(ended)), self._settings.joins.hold_timeout,
            )  # fmt: skip
        if back := sorted(self._waited_for - failing):
            LOG.info("%s: %s makes progress again", site, ", ".join(back))
        self._waited_for = failing


def _now_us() -> int:
    return time.time_ns() // 1000
