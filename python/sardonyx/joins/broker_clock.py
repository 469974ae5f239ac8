"""`BrokerClock`: turns the times that the user of a `Broker` gives into the time of its joins."""

from __future__ import annotations

import threading
import time
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx.inputs.given_times import TimeForm
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.reception import Arrived, Reception, Timing
from sardonyx.joins.undated import is_meant_for
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.setting_values import JoinValues
from sardonyx.system.arrays import array_of, scalar_of
from sardonyx.system.durations import microseconds

__all__ = ["Advance", "BrokerClock"]

_DAY_US = microseconds(timedelta(days=1))
_FIRST_US, _LAST_US = (to_microseconds(limit.replace(tzinfo=UTC)) for limit in (datetime.min, datetime.max))  # noqa: DTZ901


class Advance(NamedTuple):
    """The time up to which the deadlines of some stream sets fire, or with None those of all."""

    time_us: int
    stream_sets: list[int] | None = None


class BrokerClock:
    """Knows how far a broker's time has come. Thread-safe."""

    def __init__(self, engine: JoinEngine, reception: Reception, settings: JoinValues) -> None:
        self._engine = engine
        self._arrivals = reception.clock
        self._settings = settings
        self._advancing = threading.Lock()
        self._advanced_us = _FIRST_US
        self._has_undated = False
        self._unused_streams = frozenset(settings.timestamps or ())
        """The streams of `timestamps` for which this process has been given no document."""

    def checked(self, arrived: Arrived) -> Arrived:
        """Note documents that are about to be joined. Joins refuse those that a declared XPath was meant for."""
        if self._unused_streams and arrived.streams is not None:
            self._unused_streams -= set(arrived.streams.unique().to_pylist())
        is_undated = arrived.undated
        if not (is_undated if isinstance(is_undated, bool) else is_undated.true_count):
            return arrived
        if not (unused := self._unused_beside_undated()):
            return arrived
        if isinstance(is_undated, bool):
            is_undated = pa.repeat(scalar_of(True, pa.bool_()), len(arrived.ids))
        streams = pa.nulls(len(is_undated), pa.string()) if arrived.streams is None else arrived.streams
        undated_streams = streams.filter(is_undated).unique().to_pylist()
        misdirected = [stream for stream in undated_streams if is_meant_for(unused, stream, self._engine.index)]
        if not misdirected:
            return arrived
        is_refused = pc.and_(is_undated, pc.is_in(streams, array_of(misdirected, pa.string())))
        others = scalar_of(TimeForm.INSTANT, pa.uint8()) if arrived.time_forms is None else arrived.time_forms
        return arrived._replace(time_forms=pc.if_else(is_refused, scalar_of(TimeForm.MISDIRECTED, pa.uint8()), others))

    def checked_timing(self, timing: Timing, stream: str | None) -> Timing:
        """As `checked`, for one document."""
        if stream in self._unused_streams:
            self._unused_streams -= {stream}
        time_us, _, is_undated, arrival_us = timing
        if (
            is_undated
            and (unused := self._unused_beside_undated())
            and is_meant_for(unused, stream, self._engine.index)
        ):
            return time_us, TimeForm.MISDIRECTED, True, arrival_us
        return timing

    def _unused_beside_undated(self) -> frozenset[str]:
        """Note that a document is undated. Returns the streams of `timestamps` that have never had a document."""
        self._has_undated = True
        return self._unused_streams and self._unused_streams.difference(self._engine.used_streams())

    def advances(self, target: object) -> list[Advance]:
        """What `Broker.advance` does, in this order. Raises `TypeError` and `ValueError`."""
        if target is None:
            return self._by_real_clock()
        if not isinstance(target, datetime | timedelta):
            raise TypeError(f"time is {target!r}; it must be a datetime or a timedelta")
        if isinstance(target, timedelta) and target < timedelta(0):
            raise ValueError(f"time is {target!r}; for a time in the past, give a datetime")
        with self._advancing:
            if isinstance(target, datetime):
                target_us = self._engine.time_to_advance_us(target)
            elif (clock_us := self._engine.clock_us) is None:
                target_us = _FIRST_US  # nothing can be due before the first document
            else:
                wall_us = time.time_ns() // 1000
                arrival_us = wall_us + self._arrivals.offset_us if self._has_undated else clock_us
                target_us = min(max(clock_us, self._advanced_us, arrival_us) + microseconds(target), _LAST_US)
                self._arrivals.offset_us = max(self._arrivals.offset_us, target_us - wall_us)
            self._advanced_us = max(self._advanced_us, target_us)
        return [Advance(target_us)]

    def _by_real_clock(self) -> list[Advance]:
        """Each stream set waits for the documents that may still be on their way."""
        wall_us = time.time_ns() // 1000
        now_us = self._engine.time_to_advance_us(from_microseconds(wall_us)) + self._arrivals.offset_us
        delays_us = {
            # A document with the date of today may come until the day ends.
            each.stream_set_id: each.lateness_us + (_DAY_US if each.has_only_dates else 0)
            for each in self._engine.stream_sets()
        }
        latest_us = now_us - microseconds(self._settings.grace)
        return [
            Advance(
                latest_us - delay_us, [stream_set for stream_set, own_us in delays_us.items() if own_us <= delay_us]
            )
            for delay_us in sorted(set(delays_us.values()), reverse=True)
        ]
