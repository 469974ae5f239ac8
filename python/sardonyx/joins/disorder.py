"""Estimates how far documents are out of order, for a runner that decides how long to hold the watermarks."""

from __future__ import annotations

from collections.abc import Sequence

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import Extractor
from sardonyx.model import Document
from sardonyx.settings import Limits

__all__ = ["Disorder", "sample_rows"]

_SAMPLES = 8


def sample_rows(count: int) -> range:
    """The rows of a batch whose times are read, since reading all of them would parse each document twice.

    >>> list(sample_rows(3)), len(sample_rows(1024))
    ([0, 1, 2], 8)
    """
    return range(0, count, count // _SAMPLES + 1)


class Disorder:
    """Compares the times that documents state with the clocks of an engine."""

    def __init__(self, engine: JoinEngine, limits: Limits) -> None:
        self._engine = engine
        self._limits = limits
        self._extractor = Extractor(engine.settings | {"cost_limit": limits.cost_limit})

    def beyond_lateness(self, samples: Sequence[Document]) -> dict[int, int]:
        """By stream set, how many microseconds too late some of the next documents would be without a hold."""
        found = self._extractor.timestamps(samples, self._limits).rows.to_pydict()
        excess_us: dict[int, int] = {}
        for stream_set in self._engine.stream_sets():
            clock_us = stream_set.clock_us
            for row, time_us in zip(found["document"], found["timestamp_us"], strict=True):
                if stream_set.reads(samples[row].stream):
                    clock_us = time_us if clock_us is None else max(clock_us, time_us)
                    if (late_us := clock_us - stream_set.lateness_us - time_us) > 0:
                        name = stream_set.stream_set_id
                        excess_us[name] = max(late_us, excess_us.get(name, 0))
        return excess_us
