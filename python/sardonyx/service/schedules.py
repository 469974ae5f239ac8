"""`Schedule`: the local times at which an endpoint gets its digests, and at which it gets nothing."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from difflib import get_close_matches
from functools import cache
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

from sardonyx.errors import SettingsError

__all__ = ["Schedule", "full_hours", "is_hourly", "time_zones", "zone_named"]

_MOST_DIGESTS = 24
_TIME = re.compile(r"\s*([01]?[0-9]|2[0-3]):([0-5][0-9])\s*")
_DAY = timedelta(days=1)


@cache
def time_zones() -> tuple[str, ...]:
    """The IANA names of time zones, sorted. The first call reads the disk."""
    return tuple(sorted({"UTC", *available_timezones()} - {"localtime", "Factory"}))


def zone_named(name: str) -> tzinfo:
    """A time zone. Raises `SettingsError`."""
    if name == "UTC":  # also on a system without a time zone database
        return UTC
    if name not in time_zones():
        same_city = [each for each in time_zones() if each.lower().endswith(f"/{name.lower().replace(' ', '_')}")]
        (example, *_) = same_city or get_close_matches(name[:100], time_zones()) or ["Europe/Zurich"]
        raise SettingsError(f"time_zone is {name[:100]!r}; it must be an IANA name, such as {example}")
    return ZoneInfo(name)


def _time(field: str, text: str) -> time:
    if not (found := _TIME.fullmatch(text)):
        raise SettingsError(f"{field} has the time {text[:100]!r}; write it from 00:00 to 23:59")
    return time(int(found[1]), int(found[2]))


def _quiet_period(quiet_hours: str) -> tuple[time, time]:
    ends = [_time("quiet_hours", each) for each in re.split("[-–]", quiet_hours, maxsplit=1)]
    if len(set(ends)) != 2:
        raise SettingsError(f"quiet_hours is {quiet_hours[:100]!r}; give two different times, as in 22:00-07:00")
    return ends[0], ends[1]


def _is_within(moment: time, start: time, end: time) -> bool:
    return (start <= moment < end) if start < end else not (end <= moment < start)


def full_hours(quiet_hours: str | None) -> list[str]:
    """The `digest_at` of an hourly digest: each full hour that is not quiet. Raises `SettingsError`.

    >>> full_hours("11:30-08:30")
    ['09:00', '10:00', '11:00']
    """
    period = None if quiet_hours is None else _quiet_period(quiet_hours)
    return [f"{hour:02}:00" for hour in range(24) if period is None or not _is_within(time(hour), *period)]


def is_hourly(digest_at: Sequence[str], quiet_hours: str | None) -> bool:
    """Whether the stored schedule of an endpoint is that of `full_hours`."""
    return len(digest_at) > 1 and list(digest_at) == full_hours(quiet_hours)


@dataclass(frozen=True, slots=True)
class Schedule:
    """When an endpoint gets messages. Immutable.

    A time that a change to daylight saving time skips comes as much later as the clocks jump. A time that occurs twice
    counts only the first time.

    >>> schedule = Schedule.of("Europe/Zurich", ["08:00"], None)
    >>> noon = datetime(2027, 3, 27, 12, tzinfo=UTC)
    >>> print(schedule.next_delivery(noon, noon))
    2027-03-28 06:00:00+00:00
    """

    zone: tzinfo
    digest_at: tuple[time, ...] = ()
    quiet_hours: tuple[time, time] | None = None

    @classmethod
    def of(cls, time_zone: str, digest_at: Sequence[str], quiet_hours: str | None) -> Schedule:
        """The schedule that a user wrote. Raises `SettingsError`."""
        times = tuple(sorted({_time("digest_at", each) for each in digest_at}))
        if len(times) > _MOST_DIGESTS:
            raise SettingsError(f"digest_at has {len(times)} times; the most is {_MOST_DIGESTS}")
        if quiet_hours is None:
            return cls(zone_named(time_zone), times)
        start, end = _quiet_period(quiet_hours)
        for each in times:
            if _is_within(each, start, end):
                raise SettingsError(f"the digest at {each:%H:%M} lies in the quiet hours; change either of them")
        return cls(zone_named(time_zone), times, (start, end))

    @classmethod
    def of_row(cls, row: Any) -> Schedule:
        """The schedule of an endpoint, given as its row."""
        return cls.of(row.time_zone or "UTC", (row.digest_at or "").split(), row.quiet_hours)

    def columns(self) -> dict[str, str | None]:
        """The columns of the table `endpoint`."""
        digest_at = " ".join(f"{each:%H:%M}" for each in self.digest_at) or None
        quiet_hours = "-".join(f"{each:%H:%M}" for each in self.quiet_hours or ()) or None
        time_zone = str(self.zone) if digest_at or quiet_hours else None
        return {"time_zone": time_zone, "digest_at": digest_at, "quiet_hours": quiet_hours}

    def next_delivery(self, waiting_since: datetime | None, now: datetime) -> datetime:
        """When a message may be sent: `now`, or later. Without `waiting_since`, it waits for no digest."""
        moment = now
        if self.digest_at and waiting_since is not None:
            since = min(waiting_since, now)  # the clock may have been set back
            digests = (self._at(day, each) for day in self._days_around(since) for each in self.digest_at)
            moment = max(now, min(each for each in digests if each > since))
        if self.quiet_hours is not None:
            start, end = self.quiet_hours
            for day in self._days_around(moment):
                until = self._at(day if start < end else day + _DAY, end)
                if self._at(day, start) <= moment < until:
                    moment = until
        return moment

    def _days_around(self, moment: datetime) -> Iterator[date]:
        today = moment.astimezone(self.zone).date()
        return (today + days * _DAY for days in range(-1, 3))

    def _at(self, day: date, clock_time: time) -> datetime:
        return datetime.combine(day, clock_time, self.zone).astimezone(UTC)
