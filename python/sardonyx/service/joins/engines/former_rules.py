"""Joins logged documents by the rules of time under which they were logged, so that nothing fires a second time."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import pairwise, starmap

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.output import JoinOutput
from sardonyx.joins.rebuilt import combined
from sardonyx.joins.reception import Arrived
from sardonyx.store.joins.join_periods import Period

__all__ = ["join_as_logged"]


def join_as_logged(engine: JoinEngine, arrived: Arrived, period: Period, threads: int) -> JoinOutput:
    """Join documents of a period. The engine keeps that period's lateness."""
    engine.set_lateness(period.lateness_us)
    if period.keeps_utc:
        engine.keep_utc()
    if period.fired == "followers":
        return engine.join(arrived, threads=threads)
    if not period.knows_dated_streams:
        arrived = arrived._replace(undated=False)  # undated documents have waited for the lateness too
    elif period.fired == "all" and arrived.streams is not None:
        # The store has not marked the stamps of that period.
        is_dated = pc.is_in(arrived.streams, pa.array(list(period.dated), pa.string()))
        arrived = arrived._replace(undated=pc.invert(is_dated))
    return combined([_join_and_fire(engine, run, period, threads) for run in _runs(arrived, engine)])


def _runs(arrived: Arrived, engine: JoinEngine) -> Iterator[Arrived]:
    """Split documents into dated and undated runs, if a join may find a dated stream before an undated document."""
    if isinstance(arrived.undated, bool) or not any(None in each.streams for each in engine.stream_sets()):
        yield arrived
        return
    ends = pc.run_end_encode(arrived.undated).run_ends.to_pylist()
    yield from starmap(arrived.slice, pairwise([0, *ends]))


def _join_and_fire(engine: JoinEngine, arrived: Arrived, period: Period, threads: int) -> JoinOutput:
    """Join documents, and fire the deadlines that these have fired in joins whose time they no longer move."""
    before_us = engine.clock_us
    output = engine.join(_dated_beside(arrived, period.dated, engine), threads=threads)
    if (clock_us := engine.clock_us) is not None and clock_us != before_us:
        now_us = arrived.now_us if isinstance(arrived.now_us, int) else arrived.now_us[-1].as_py()
        of_all_streams = [each.stream_set_id for each in engine.stream_sets() if None in each.streams]
        if period.fired == "all" or of_all_streams:
            stream_sets = None if period.fired == "all" else of_all_streams
            engine.advance(clock_us - period.lateness_us, now_us, stream_sets=stream_sets)
    return output


def _dated_beside(arrived: Arrived, dated: Collection[str], engine: JoinEngine) -> Arrived:
    """Let undated documents count as dated in the streams that a join reads together with a `dated` stream."""
    if arrived.undated is False:
        return arrived
    if any((stream or "") in dated for each in engine.stream_sets() for stream in each.found_streams):
        return arrived._replace(undated=False)  # such a join may find its paths in any further stream
    if arrived.streams is None:
        return arrived
    mixed = (each.streams for each in engine.stream_sets() if any(stream in dated for stream in each.streams))
    is_mixed = pc.is_in(arrived.streams, pa.array([stream for streams in mixed for stream in streams], pa.string()))
    return arrived._replace(undated=pc.and_not(arrived.undated, is_mixed))
