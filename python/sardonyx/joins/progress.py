"""How far the inputs of joins have been read. Runners report this, and the engine decides what waits."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from sardonyx.setting_values import JoinValues
from sardonyx.system.durations import microseconds

__all__ = ["Backlog", "Holds", "InputProgress"]


class InputProgress(NamedTuple):
    """An input that is not caught up: a partition, queue, feed, folder, link or upstream pipeline.

    The watermark of the streams that the input may carry stays at or before `read_up_to_us` minus `lateness`.
    """

    stream: str | None
    """The stream that it carries; None if it may carry any stream. An input of several streams is reported for each."""
    read_up_to_us: int | None
    """The largest timestamp that has been read from it, in microseconds; None if nothing has been read yet."""
    holds: bool = True
    """Whether it holds the watermark. Otherwise time passes, and what fires past `read_up_to_us` is uncertain."""


class Backlog(NamedTuple):
    """What a runner knows of an input that is behind, failing or paused."""

    streams: Collection[str | None]
    """The streams that it may carry; None stands for any stream."""
    read_up_to_us: int | None
    """As in `InputProgress`."""
    position: object = None
    """Anything that changes when the input is read, such as an offset: that is progress even if no timestamp grows."""


class Holds:
    """Makes reports of progress, and ends the hold of an input that has made none for `hold_timeout`. For one thread.

    An input holds again as soon as it makes progress. Nothing is saved, so after a restart each hold begins anew.

    >>> from sardonyx import JoinSettings
    >>> holds, orders = Holds(JoinSettings(hold_timeout="10 us")), {"orders/0": Backlog(["shop"], 500)}
    >>> holds.report(orders, uptime_us=0), holds.next_end_us
    ([InputProgress(stream='shop', read_up_to_us=500, holds=True)], 10)
    >>> holds.report(orders, uptime_us=10), holds.ended
    ([InputProgress(stream='shop', read_up_to_us=500, holds=False)], {'orders/0'})
    """

    def __init__(self, settings: JoinValues) -> None:
        """No input is behind."""
        self.ended: set[str] = set()
        """The inputs of the last report whose holds have ended."""
        self._timeout_us = microseconds(settings.hold_timeout)
        self._last_progress: dict[str, tuple[Backlog, int]] = {}
        """By input, its backlog and the uptime at which that was first seen."""

    def report(self, behind: Mapping[str, Backlog], uptime_us: int) -> list[InputProgress]:
        """The report for `JoinEngine.report_progress`; `behind` has by name all inputs that are not caught up.

        `uptime_us` is from a clock that stands still while the runner is down, such as `Uptime.total_us`.
        """
        before, self._last_progress = self._last_progress, {}
        for name, backlog in behind.items():
            is_stalled = name in before and before[name][0] == backlog
            self._last_progress[name] = before[name] if is_stalled else (backlog, uptime_us)
        stalled_us = {name: uptime_us - since_us for name, (_, since_us) in self._last_progress.items()}
        self.ended = {name for name, time_us in stalled_us.items() if time_us >= self._timeout_us}
        return [
            InputProgress(stream, backlog.read_up_to_us, name not in self.ended)
            for name, backlog in behind.items()
            for stream in backlog.streams
        ]

    @property
    def next_end_us(self) -> int | None:
        """The uptime at which the next hold ends unless its input makes progress; None if no input holds."""
        holding = (since_us for name, (_, since_us) in self._last_progress.items() if name not in self.ended)
        return min((since_us + self._timeout_us for since_us in holding), default=None)
