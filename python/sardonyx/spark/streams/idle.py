"""Letting the time of joins pass while a stream gets no documents, by the rule in `sardonyx.joins.idle`.

While deadlines are open, a thread of the driver counts the time for which the query runs, and writes a tick when the
first deadline is due. The time of an advance is logged with its batch, like the documents.

Each stream set has its own idle time, which passes in any batch. In a query that ends by itself, or whose backlog is
unknown, it passes only in a batch that has nothing but ticks.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Mapping
from typing import Any
from weakref import WeakValueDictionary

from pyspark.errors import PySparkException

from sardonyx.joins.idle import Idle, Uptime
from sardonyx.settings import JoinSettings
from sardonyx.spark.joins.timing import Advance, JoinTimes, Timing
from sardonyx.spark.jvm.sessions import is_stopped
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.sources.logs import SparkLogs, unshared
from sardonyx.spark.streams.ticks import Ticks
from sardonyx.system.storage import Folder

__all__ = ["IdleTime"]

POLL_S = 0.5
SAVE_S = 10.0
"""How often the uptime is saved. A crash delays deadlines by at most this time."""
STALL_US = 30_000_000
"""A query that has not been seen to reach its sources for so long is down. Spark reports an idle query every 10 s."""
LONGEST_PAUSE_S = 10.0
"""Ticks are `JoinSettings.grace` apart, but at most this time. Spark logs the name of each tick for good."""

_FILE = "sardonyx-idle.json"
"""`uptime_us`, the two fields of `idle`, and the time of the first deadline as `next_us`. Where stream sets have their
own idle times, `stream_sets` has the id, `idle` and `next_us` of each. `lateness_us` has pairs of the id, or null, and
the lateness that applies."""

_LATEST: WeakValueDictionary[str, IdleTime] = WeakValueDictionary()
"""By checkpoint. A restarted query keeps its id, so an earlier watcher would take the query for its own."""

_LOG = logging.getLogger("sardonyx")


class IdleTime:
    """The idle time of one streaming query, whose joins keep their state below `home`. Thread-safe."""

    def __init__(self, ticks: Ticks, home: Folder, settings: JoinSettings) -> None:
        """Continue with what an earlier query has saved, and watch for this query if deadlines are open."""
        if (former := _LATEST.get(home.uri)) is not None:
            former.close()
        _LATEST[home.uri] = self
        self.ticks, self._settings = ticks, settings
        self._home, self._logs = unshared(home, ticks.spark), SparkLogs(unshared(ticks.logs.folder, ticks.spark))
        saved = self._saved()
        self._uptime = Uptime(STALL_US, saved.get("uptime_us", 0))
        rows = saved.get("stream_sets") or [(None, saved.get("idle", ()), saved.get("next_us"))]
        self._sets: dict[int | None, tuple[Idle, int | None]] = {key: (Idle(*idle), due) for key, idle, due in rows}
        """The idle time and the first deadline, by stream set. In a saved file, None may stand for all of them."""
        self._lateness_us: dict[int | None, int | None] = dict(saved.get("lateness_us", ()))
        self._lock, self._closed = threading.Lock(), threading.Event()
        self._is_watching = self._awaits_batch = False
        self._save_at = self._tick_at = time.monotonic()
        self._query_id: str | None = None
        self._last_progress: str | None = None
        self._watch()

    def timing(self, *, is_tick: bool, has_clock: bool) -> Timing:
        """How far time has passed when a batch begins; `is_tick` if it has only ticks."""
        with self._lock:
            times = self._times_us()
            clocks = {key: idle.clock_us for key, (idle, _) in self._sets.items()} if self._is_due() else {}
        advances = [
            Advance(key, clock_us, times[key])
            for key, clock_us in clocks.items()
            if (has_clock or is_tick) and key is not None and clock_us is not None
        ]
        return Timing((), times.get(None) if is_tick else None, advances)

    def note(self, times: JoinTimes | None) -> None:
        """Record the times of the joins after a batch, if known, before Spark commits it."""
        with self._lock:
            before = (self._sets, self._lateness_us)
            had_deadlines = self._has_deadlines()
            if times is not None:
                self._sets = {key: (self._seeing(key, times), each.due_us) for key, each in times.items()}
                self._lateness_us = {key: each.lateness_us for key, each in times.items()}
            self._awaits_batch = False
            if before != (self._sets, self._lateness_us) and (had_deadlines or self._has_deadlines()):
                self._save()
            self._watch()

    def _seeing(self, key: int, times: JoinTimes) -> Idle:
        """A new stream set continues the shared idle time, or that of a former set with the same largest timestamp."""
        clock_us = times[key].clock_us
        known = self._sets.get(key) or self._sets.get(None)
        former = (idle for other, (idle, _) in self._sets.items() if other not in times and idle.clock_us == clock_us)
        idle = known[0] if known else max(former, default=Idle())
        return idle.seeing(clock_us, self._uptime.total_us)

    def _latest(self) -> Idle:
        """The idle time of the largest timestamp."""
        return max((idle for idle, _ in self._sets.values() if idle.clock_us is not None), default=Idle())

    def _times_us(self) -> dict[int | None, int]:
        """The times to advance to, after the first document."""
        times = (
            (key, idle.time_us(self._settings, self._uptime.total_us, self._lateness_us.get(key)))
            for key, (idle, _) in self._sets.items()
        )
        return {key: time_us for key, time_us in times if time_us is not None}

    def _has_deadlines(self) -> bool:
        return any(due is not None for _, due in self._sets.values())

    def _is_due(self) -> bool:
        return any((due := self._sets[key][1]) is not None and due < now for key, now in self._times_us().items())

    def close(self) -> None:
        """Stop counting and ticking."""
        with self._lock:
            self._closed.set()

    def _watch(self) -> None:
        if self._has_deadlines() and not self._is_watching:
            self._is_watching = True
            self._uptime.pause()
            threading.Thread(target=self._run, name="sardonyx-idle", daemon=True).start()

    def _run(self) -> None:
        while not self._closed.wait(POLL_S) and not is_stopped(self.ticks.spark.sparkContext):
            try:
                query = self._query()
                is_up, has_backlog = (False, False) if query is None else self._look_at(query)
            except Py4JError, PySparkException, OSError:  # Spark is being stopped, or cannot be asked just now
                query, is_up, has_backlog = None, False, False
            with self._lock:
                if not self._has_deadlines() or self._closed.is_set():
                    self._is_watching = False
                    return
                if query is None:
                    self._uptime.pause()
                    self._awaits_batch = False
                elif is_up:
                    self._count(has_backlog)

    def _count(self, has_backlog: bool) -> None:
        """Count the time since the query was last seen to run, and tick if a deadline is due."""
        self._uptime.tick(time.monotonic_ns() // 1000)
        is_due, now = self._is_due(), time.monotonic()
        try:
            if now >= self._save_at:
                self._save()
            if is_due and not has_backlog and not self._awaits_batch and now >= self._tick_at:
                self._tick_at = now + min(self._settings.grace.total_seconds(), LONGEST_PAUSE_S)
                self.ticks.write()
                self._awaits_batch = True
        except OSError as error:
            self._tick_at = now + LONGEST_PAUSE_S
            _LOG.warning("deadlines wait, because the checkpoint cannot be written: %s", error)

    def _query(self) -> Any:
        """The query, if it is running."""
        self._query_id = self._query_id or self._logs.query_id()
        return None if self._query_id is None else self.ticks.spark.streams.get(self._query_id)

    def _look_at(self, query: Any) -> tuple[bool, bool]:
        """Whether the query reaches its sources, and whether Kafka has records that Spark has not taken."""
        progress = query.lastProgress or {"timestamp": None, "sources": ()}
        has_progressed, self._last_progress = progress["timestamp"] != self._last_progress, progress["timestamp"]
        # Spark stays in these states for as long as a source does not answer.
        is_asking = query.status["message"].startswith(("Getting offsets", "Initializing"))
        behind = (
            (dict(source).get("metrics") or {}).get("maxOffsetsBehindLatest", 0) for source in progress["sources"]
        )
        return has_progressed or not is_asking, any(map(float, behind))

    def _saved(self) -> Mapping[str, Any]:
        try:
            return self._home.read_json(_FILE) or {}
        except ValueError:
            _LOG.warning("%s is damaged: open deadlines wait for the next document", self._home / _FILE)
            return {}

    def _save(self) -> None:
        self._save_at = time.monotonic() + SAVE_S
        next_us = min((due for _, due in self._sets.values() if due is not None), default=None)
        saved: dict[str, Any] = {"uptime_us": self._uptime.total_us, "idle": self._latest(), "next_us": next_us}
        saved["lateness_us"] = list(self._lateness_us.items())
        if None not in self._sets:
            saved["stream_sets"] = [(key, *each) for key, each in self._sets.items()]
        self._home.write_json(_FILE, saved)
