"""Which documents are undated, and the timestamps that they get from their arrival. All times are microseconds."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from datetime import timedelta
lazy from difflib import get_close_matches

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.model import Document
from sardonyx.setting_values import JoinValues
from sardonyx.system.arrays import array_of
from sardonyx.system.durations import microseconds

__all__ = ["ArrivalClock", "are_undated", "is_meant_for", "is_undated"]


def is_undated(document: Document, settings: JoinValues) -> bool:
    """Whether a document has no timestamp, and `JoinSettings.timestamps` has no XPath for its stream.

    >>> from sardonyx import JoinSettings
    >>> settings = JoinSettings(timestamps={"shop": "/*/@at"})
    >>> [is_undated(Document("a", "<a/>", stream), settings) for stream in ("shop", "news")]
    [False, True]
    """
    return document.timestamp is None and document.stream not in (settings.timestamps or ())


def are_undated(documents: pa.RecordBatch | pa.Table, declared: Iterable[str] | None) -> pa.Array:
    """`is_undated` for rows with a `timestamp` and a `stream`; `declared` are the streams that have an XPath."""
    is_declared = pc.is_in(documents["stream"].cast(pa.string()), array_of(list(declared or ()), pa.string()))
    return pc.and_not(documents["timestamp"].is_null(), is_declared)


def is_meant_for(declared: Collection[str], stream: str | None, index: _core.Index) -> bool:
    """Whether the XPaths of the `declared` streams were probably meant for a joined document of another `stream`.

    An undated stream beside dated streams is correct, unless a declared name looks like a slip for its name.
    """
    read_streams = {name for name, _ in index.input_streams()}
    unread_names = [name for name in declared if name not in read_streams]
    if stream is None:
        return bool(unread_names)
    lower_cases = [name.lower() for name in unread_names]
    return "*" in declared or bool(get_close_matches(stream.lower(), lower_cases, cutoff=0.8))


class ArrivalClock:
    """Gives undated documents strictly increasing timestamps, since `NEXT` and heartbeats need a later partner.

    For one thread.

    >>> clock = ArrivalClock(tolerance=timedelta(microseconds=100))
    >>> clock.stamp(1000, count=3), clock.stamp(990), clock.read(995), clock.stamp(500)
    (1000, 1003, 1003, 500)
    """

    def __init__(self, tolerance: timedelta) -> None:
        """The wall clock is set back a little at times. If that is by more than `tolerance`, it was wrong before."""
        self._tolerance_us = microseconds(tolerance)
        self.last_us = 0
        """The last time that it gave."""
        self.offset_us = 0
        """How far it is ahead of the wall clock, after `Broker.advance` has let a duration pass."""

    def read(self, now_us: int) -> int:
        """When a dated document arrives that comes now: not before the last document."""
        return self._move(now_us, self.last_us)

    def stamp(self, now_us: int, count: int = 1) -> int:
        """The first timestamp for some undated documents that come now. The others follow a microsecond apart."""
        first_us = self._move(now_us, self.last_us + 1)
        self.last_us += count - 1
        return first_us

    def _move(self, now_us: int, least_us: int) -> int:
        now_us += self.offset_us
        self.last_us = least_us if now_us < least_us <= now_us + self._tolerance_us else now_us
        return self.last_us
