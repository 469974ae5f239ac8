"""`ProgressReport`: up to which event time a site has forwarded documents, for the joins of the sites downstream.

A report has a time for each root, the site where documents are published. These times travel along the roots' spanning
trees, so a cycle of links cannot keep them from advancing. A link's records are in no order of time, so a report counts
only for a reader that has reached the offsets which it names. A report of the same form, named `MATCHED`, tells the
services of a site how complete its topic `matched` is.
"""

from __future__ import annotations

import json
import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

__all__ = ["INTERVAL_S", "MATCHED", "NEVER_US", "Completed", "LinkEnd", "LinkReports", "ProgressReport", "report_name"]

INTERVAL_S = 1.0
"""The time between the reports of a site."""
SILENT_S = 5.0
"""A neighbour that has sent no report for so long is failing."""
MATCHED = "matched"
"""The name of the report about the topic `matched`, and of that topic among its `ProgressReport.links`."""
NEVER_US = -(2**62)
"""Before all timestamps."""

Completed = Mapping[str, int | None]
"""By root, the event time in microseconds up to which its documents have come; None if that is unknown. A root that
does not report is missing."""

_NAME = "progress"
_RECENT = 120
"""So many of a neighbour's last reports are kept, besides the older ones that have names of their own."""


class LinkEnd(NamedTuple):
    """An incarnation of a topic, and the next offset of its partitions."""

    topic_id: str
    offsets: Mapping[int, int]

    def has_reached(self, other: LinkEnd) -> bool:
        """Whether a reader that is here has read all before another end."""
        offsets = self.offsets if self.topic_id == other.topic_id else {}
        return all(offsets.get(number, 0) >= end for number, end in other.offsets.items())


@dataclass(frozen=True, slots=True)
class ProgressReport:
    """All that a site will forward of the documents up to `completed` is on its links, before their ends.

    >>> report = ProgressReport(1.5, {"oslo": LinkEnd("BF52", {0: 17})}, {"paris": 1_000_000, "rome": None})
    >>> ProgressReport.from_bytes(report.to_bytes(), "oslo") == report
    True
    """

    time: float
    """When it was made, in seconds since 1970."""
    links: Mapping[str, LinkEnd]
    """By neighbour."""
    completed: Completed

    def to_bytes(self) -> bytes:
        """As a record's value."""
        said = {"time": self.time, "links": self.links, "completed": self.completed}
        return json.dumps(said, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, value: bytes, reader: str) -> ProgressReport | None:
        """Of a record's value, with only the link to the site `reader`; None if that is no report about this link."""
        try:
            given = json.loads(value)
            topic_id, offsets = given["links"][reader]
            end = LinkEnd(str(topic_id), {int(number): int(offset) for number, offset in offsets.items()})
            completed = {root: None if us is None else _bounded(us) for root, us in given["completed"].items()}
            return cls(float(given["time"]), {reader: end}, completed)
        except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
            return None


def report_name(now: float, before: float) -> str:
    """The name under which a report is stored, given its time and that of the site's previous report.

    Compaction keeps the last record of each name. So a reader with a backlog finds a report for each minute of the
    last hour, and for each hour of the last week.

    >>> report_name(7199, 7198), report_name(7200, 7199), report_name(7260, 7259)
    ('progress', 'progress-hour-2', 'progress-minute-1')
    """
    for unit, seconds, count in (("hour", 3600, 168), ("minute", 60, 60)):
        if now // seconds != before // seconds:
            return f"{_NAME}-{unit}-{int(now // seconds % count)}"
    return _NAME


class LinkReports:
    """The reports of one neighbour about its link to a site. Thread-safe."""

    def __init__(self, site: str) -> None:
        self._site, self._lock = site, threading.Lock()
        self._named: dict[str, tuple[bytes, ProgressReport | None]] = {}
        self._recent: deque[ProgressReport] = deque(maxlen=_RECENT)
        self._is_known = False
        self._heard_at = -SILENT_S

    def see(self, state: Mapping[str, bytes], *, is_news: bool) -> None:
        """Take over the reports among `Announcements.state`; `is_news` if what has changed was written just now."""
        values = {name: value for name, value in state.items() if name.startswith(_NAME)}
        with self._lock:
            kept = {name: each for name, each in self._named.items() if each[0] == values.get(name)}
            new = {name: ProgressReport.from_bytes(values[name], self._site) for name in values.keys() - kept.keys()}
            self._named, self._is_known = kept | {name: (values[name], each) for name, each in new.items()}, True
            if new.get(_NAME, True) is None or not values:  # it has given up the link, or reporting
                self._recent.clear()
            elif reports := sorted(filter(None, new.values()), key=lambda each: each.time):
                self._recent += reports
                self._heard_at = time.monotonic() if is_news else -SILENT_S

    @property
    def end(self) -> LinkEnd:
        """The end of the link in the last report; without partitions if there is none."""
        with self._lock:
            return self._recent[-1].links[self._site] if self._recent else LinkEnd("", {})

    def covered(self, roots: Sequence[str], read: LinkEnd) -> tuple[Completed, float]:
        """How far these roots are complete for a reader of the link, and by how many seconds it lags behind the sender.

        That is from the last report whose offsets it has reached. Nothing is known while the neighbour is silent.
        """
        with self._lock:
            if not self._is_known:
                return dict.fromkeys(roots), 0.0
            if not self._recent:
                return {}, 0.0
            last, is_silent = self._recent[-1], time.monotonic() >= self._heard_at + SILENT_S
            older = [report for _, report in self._named.values() if report is not None]
            reports = [*reversed(self._recent), *sorted(older, key=lambda each: -each.time)]
        reporting = [root for root in roots if root in last.completed]
        found = next((each for each in reports if read.has_reached(each.links[self._site])), None)
        if is_silent or found is None:
            return dict.fromkeys(reporting), 0.0
        return {root: found.completed.get(root) for root in reporting}, last.time - found.time


def _bounded(time_us: int) -> int:
    """A time that the core can take."""
    return min(max(int(time_us), NEVER_US), 2**62)
