"""The ranges of time and the scales of the console's bar charts, which `charts.html` draws."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import count
from typing import Annotated, Literal, NamedTuple

from fastapi import Query

from sardonyx.service.accounts.account import Account
from sardonyx.service.console.times import user_zone

__all__ = ["RANGES", "RangeName", "TimeAxis", "axis_of", "top_of_scale"]

RangeName = Annotated[Literal["hour", "day", "week", "month"], Query(alias="range")]


class Range(NamedTuple):
    """How a range of time is divided into bars."""

    label: str
    bars: int
    step: timedelta
    step_label: str
    bars_per_tick: int
    tick_format: str


RANGES: Mapping[str, Range] = {
    "hour": Range("60 minutes", 30, timedelta(minutes=2), "2 minutes", 8, "%H:%M"),
    "day": Range("24 hours", 24, timedelta(hours=1), "hour", 6, "%H:%M"),
    "week": Range("7 days", 7, timedelta(days=1), "day", 1, "%a"),
    "month": Range("30 days", 30, timedelta(days=1), "day", 8, "%-d %b"),
}


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """The bars of a range. The last bar includes the present."""

    name: str
    range: Range
    zone: tzinfo
    starts: list[datetime]
    """In UTC."""

    @classmethod
    def until(cls, now: datetime, name: str, zone: tzinfo) -> TimeAxis:
        """Days start at local midnight, also where the clocks change.

        >>> from zoneinfo import ZoneInfo
        >>> axis = TimeAxis.until(datetime(2026, 3, 30, 12, tzinfo=UTC), "week", ZoneInfo("Europe/Zurich"))
        >>> [f"{start:%d %H:%M}" for start in axis.starts[-2:]], axis.label(6)
        (['28 23:00', '29 22:00'], 'Mon 30 Mar')
        """
        chosen, local = RANGES[name], now.astimezone(zone)
        last = local.replace(hour=0, minute=0, second=0, microsecond=0)
        if chosen.step < timedelta(days=1):
            last = now.astimezone(UTC) - (local - last) % chosen.step
        starts = [(last - back * chosen.step).astimezone(UTC) for back in reversed(range(chosen.bars))]
        return cls(name, chosen, zone, starts)

    def label(self, bar: int) -> str:
        """When a bar starts."""
        return self.starts[bar].astimezone(self.zone).strftime("%a %-d %b" if self.range.step.days else "%a %H:%M")

    @property
    def ticks(self) -> dict[int, str]:
        """The text below some of the bars."""
        bars = range(self.range.bars - 1, -1, -self.range.bars_per_tick)
        return {bar: self.starts[bar].astimezone(self.zone).strftime(self.range.tick_format) for bar in bars}


def axis_of(account: Account, name: str) -> TimeAxis:
    """A range up to now, in the user's time zone."""
    return TimeAxis.until(account.clock.now(), name, user_zone())


def top_of_scale(highest: int) -> int:
    """The first round number that is at least `highest`, and whose half is a whole number.

    >>> [top_of_scale(highest) for highest in (0, 3, 10, 11, 730)]
    [2, 4, 10, 20, 800]
    """
    tops = (int(factor * 10**power) for power in count() for factor in (2, 4, 6, 8, 10))
    return next(top for top in tops if top >= highest)
