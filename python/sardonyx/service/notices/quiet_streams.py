"""`QuietStreams`: tells the operator when a stream has had no document for much longer than its usual gaps."""

from __future__ import annotations

import threading
from dataclasses import dataclass
from datetime import UTC, datetime, time, timedelta, tzinfo
from typing import NamedTuple

from pydantic import TypeAdapter

from sardonyx.service.clock import Clock
from sardonyx.service.notices.condition_texts import STREAM_GONE
from sardonyx.service.notices.conditions import Conditions
from sardonyx.store import Store
from sardonyx.store.service import stream_gaps
from sardonyx.wording import duration

__all__ = ["History", "QuietStreams"]

_KIND = "stream-quiet"
_INTERVAL = timedelta(minutes=5)
_LONGEST_STEP = timedelta(hours=1)
"""More time between two checks means that the machine was suspended, the store was away, or the clock was set."""
_GRACE = timedelta(hours=1)
"""The time that publishers and sources get to catch up after the service's downtime."""
_FACTOR = 3
"""A night and a public holiday are 2.5 times the night of an office."""
_LEAST_ARRIVALS, _LEAST_AGE = 5, timedelta(days=2)
"""A shorter history may be a trial or a single import."""
_KNOWS_WEEKENDS = timedelta(days=14)
_LEAST_HOURS, _LEAST_WEEKDAY_HOURS = 3, 36
_PERIOD = timedelta(days=35)
"""A gap is remembered for one to two periods, so that a monthly pause counts, and an outage is forgotten."""
_RETIRED_HOURS = 100 * 24
_MAX_STREAMS = 1000
_SATURDAY = 5
_HOUR = timedelta(hours=1)


class Gap(NamedTuple):
    """The length of a time without documents: in all, and without Saturdays and Sundays."""

    hours: float = 0
    weekday_hours: float = 0

    @classmethod
    def between(cls, start: datetime, end: datetime, zone: tzinfo) -> Gap:
        """The gap between two times in UTC, with the weekends of a time zone."""
        hours = weekday_hours = 0.0
        while start < end:
            day = start.astimezone(zone).date()
            midnight = datetime.combine(day + timedelta(days=1), time(), zone).astimezone(UTC)
            step = min(max(midnight, start + _INTERVAL), end) - start
            hours += step / _HOUR
            weekday_hours += step / _HOUR if day.weekday() < _SATURDAY else 0
            start += step
        return cls(hours, weekday_hours)

    def at_least(self, other: Gap) -> Gap:
        """The greater length by each measure."""
        return Gap(max(self.hours, other.hours), max(self.weekday_hours, other.weekday_hours))


_NO_GAP = Gap()


@dataclass(slots=True)
class History:
    """When one stream has had documents. It is stored, because retention deletes the documents themselves.

    Past gaps include the service's downtime, whereas the present gap `quiet` does not. So downtime can delay a
    notice, but adds nothing to the time that causes one.
    """

    last_document: int
    first_at: datetime
    last_at: datetime
    period_start: datetime
    arrivals: int = 1
    """The number of checks that have found new documents."""
    longest: Gap = _NO_GAP
    longest_of_last_period: Gap = _NO_GAP
    quiet: Gap = _NO_GAP

    def update(self, last_document: int, now: datetime, watched: Gap, zone: tzinfo) -> None:
        """Record a check. The service has been running for the time `watched` since the previous check."""
        if last_document <= self.last_document:
            self.quiet = Gap(self.quiet.hours + watched.hours, self.quiet.weekday_hours + watched.weekday_hours)
            return
        if now - self.period_start >= _PERIOD:
            self.longest_of_last_period, self.longest, self.period_start = self.longest, _NO_GAP, now
        self.longest = self.longest.at_least(Gap.between(self.last_at, now, zone))
        self.last_document, self.last_at, self.quiet = last_document, now, _NO_GAP
        self.arrivals += 1

    @property
    def usual(self) -> Gap:
        """The longest of the recent gaps."""
        return self.longest.at_least(self.longest_of_last_period)

    @property
    def has_stopped(self) -> bool:
        """Whether the present gap is unusual. Weekends count only once the stream has shown what it does on them."""
        age, usual = self.last_at - self.first_at, self.usual
        if self.arrivals < _LEAST_ARRIVALS or age < _LEAST_AGE:
            return False
        if age >= _KNOWS_WEEKENDS and self.quiet.hours > max(_FACTOR * usual.hours, _LEAST_HOURS):
            return True
        return self.quiet.weekday_hours > max(_FACTOR * usual.weekday_hours, _LEAST_WEEKDAY_HOURS)

    @property
    def is_retired(self) -> bool:
        """Whether the stream has been quiet for so long that it is no longer watched."""
        return self.quiet.hours > _FACTOR * self.usual.hours + _RETIRED_HOURS


_JSON = TypeAdapter(History)


class QuietStreams:
    """Samples the newest document of each stream, so publishing does no work for it. Thread-safe."""

    def __init__(self, store: Store, conditions: Conditions, clock: Clock, zone: tzinfo) -> None:
        self._store, self._conditions, self._clock, self._zone = store, conditions, clock, zone
        self._checking = threading.Lock()
        self._checked_at: datetime | None = None
        self._running_since = clock.now()

    def check(self) -> None:
        """Update the histories, and begin or end the conditions, at most every five minutes. It blocks."""
        with self._checking:
            now, before = self._clock.now(), self._checked_at
            if before is not None and before <= now < before + _INTERVAL:
                return
            is_disk_full = any(
                key.kind == "disk-full" and condition.until is None
                for key, condition in self._conditions.of("", "").items()
            )
            if before is None or not before < now <= before + _LONGEST_STEP or is_disk_full:
                before = self._running_since = now
            histories = self._update(now, Gap.between(before, now, self._zone))
            self._checked_at = now
            self._report(histories, may_begin=now - self._running_since >= _GRACE)

    def _update(self, now: datetime, watched: Gap) -> dict[str, History]:
        saved = stream_gaps.load(self._store)
        newest = stream_gaps.newest_documents(self._store, _MAX_STREAMS + 1)
        histories = {stream: _JSON.validate_json(text) for stream, text in saved.items()}
        for stream, history in list(histories.items()):
            history.update(newest.get(stream, 0), now, watched, self._zone)
            if history.is_retired:
                del histories[stream]
        for stream in sorted(newest.keys() - saved.keys())[: _MAX_STREAMS - len(histories)]:
            histories[stream] = History(newest[stream], now, now, now)
        if (texts := {stream: _JSON.dump_json(history).decode() for stream, history in histories.items()}) != saved:
            stream_gaps.save(self._store, texts)
        self._report_unwatched(newest.keys() - saved.keys() - histories.keys())
        return histories

    def _report_unwatched(self, streams: set[str]) -> None:
        if streams:
            text = (
                f"Only {_MAX_STREAMS:,} streams are watched for unusual gaps, and {min(streams)} is one of the others. "
                "Let important alerts say when nothing has matched"
            )
            self._conditions.about().begin("streams-unwatched", text)
        else:
            self._conditions.about().end("streams-unwatched")

    def _report(self, histories: dict[str, History], *, may_begin: bool) -> None:
        lasting = [key for key, condition in self._conditions.all().items() if condition.until is None]
        stopped = {stream: history for stream, history in histories.items() if history.has_stopped}
        for key in lasting:
            if key.kind == _KIND and key.stream not in stopped:
                remark = "" if key.stream in histories else STREAM_GONE
                self._conditions.about("", key.stream).end(_KIND, remark=remark)
        explained = {key.stream for key in lasting if key.kind in ("source-failing", "source-stuck")}
        for stream, history in stopped.items():
            if may_begin and stream not in explained:
                text = f"No document has arrived. Its longest recent gap was {_rough_duration(history.usual.hours)}"
                self._conditions.about("", stream).begin(_KIND, text, since=history.last_at)


def _rough_duration(hours: float) -> str:
    if hours < 2:
        return "less than two hours"
    return duration(round(hours) * 3600 if hours < 72 else round(hours / 24) * 86_400)
