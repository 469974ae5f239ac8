"""`ReplayedFrontiers`: tells the engines of a replay which undated replies count although they came too late."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.rebuilt import FOREVER_US

__all__ = ["HOLD", "Delay", "Frontiers", "ReplayedFrontiers", "frontiers_at"]

Frontiers = tuple[tuple[str | None, int], ...]
"""Some streams (None: all), each with the time from which its undated replies may have been on their way."""
HOLD: Frontiers = ((None, -FOREVER_US),)
"""No deadline could fire, so every undated reply counts."""


class Delay(NamedTuple):
    """A recorded outage, with the time after it in which the delayed documents may arrive."""

    stream: str | None
    since_us: int
    until_us: int


def frontiers_at(delays: Sequence[Delay], time_us: int) -> Frontiers:
    """The frontiers for a document that has arrived at a time.

    >>> frontiers_at([Delay(None, 10, 20), Delay("bank", 15, 40), Delay("bank", 25, 50)], 30)
    (('bank', 15),)
    """
    since_us: dict[str | None, int] = {}
    for delay in delays:
        if delay.since_us <= time_us <= delay.until_us:
            since_us[delay.stream] = min(delay.since_us, since_us.get(delay.stream, FOREVER_US))
    return tuple(since_us.items())


class ReplayedFrontiers:
    """Repeats the logged reports of frontiers, and can put other frontiers in their place.

    An undated reply counts if it is read before its deadline fires. No deadline fires while an edited join is being
    rebuilt, which `HOLD` tells the core. The log has no frontiers for a paused join, so these follow from the outages.
    """

    def __init__(self, dated_streams: Callable[[], Collection[str]]) -> None:
        """`dated_streams` gives the streams whose documents state their time. Frontiers change nothing for them."""
        self._dated_streams = dated_streams
        self._time_us = 0
        self._pause = Pause((), (), (), (), documents_follow=True)
        """The last logged report."""
        self._is_replaced = False

    def report(self, engines: Iterable[JoinEngine], time_us: int, pause: Pause) -> None:
        """Repeat a logged report. It ends a replacement, so call `prepare` before the next documents."""
        self._time_us = time_us
        self._pause = pause
        for engine in engines:
            engine.pause(time_us, pause)

    def prepare(self, engines: Iterable[JoinEngine], frontiers: Frontiers | None = None) -> None:
        """Set the frontiers for the documents that follow. None stands for the logged frontiers."""
        if frontiers is None and not self._is_replaced:
            return
        self._is_replaced = frontiers is not None
        pause = self._pause._replace(down=(), documents_follow=True)
        if frontiers is not None:
            # The logged streams stay, since they show which streams are read apart.
            named = [(stream, time_us) for stream, time_us in pause.read if stream is not None and frontiers == HOLD]
            dated = sorted({*pause.dated, *self._dated_streams()})
            pause = pause._replace(read=[*named, *frontiers], dated=dated)
        for engine in engines:
            engine.pause(self._time_us, pause)

    @contextmanager
    def lifted(self, engine: JoinEngine) -> Iterator[None]:
        """In the block, no deadline of an engine waits for a frontier."""
        self.prepare([engine], ())
        yield
        self.prepare([engine])
