"""What a stream tells its joins about time with each batch. It is logged with the batch, so a replay does the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from sardonyx.joins.progress import InputProgress

__all__ = ["Advance", "JoinTimes", "Timing"]

JoinTimes = Mapping[int | None, tuple[int | None, int | None]]
"""By the id of a stream set, its largest timestamp and its first deadline in microseconds. Where the stream sets have
no clocks of their own, the key None stands for all of them."""


class Advance(NamedTuple):
    """Idle time that has passed for one stream set. Times are microseconds."""

    stream_set_id: int
    clock_us: int
    """The largest timestamp of the stream set. A document of the batch that moves it ends the idle time."""
    time_us: int
    """What is due before this time fires."""


class Timing(NamedTuple):
    """The time of one batch."""

    progress: Sequence[InputProgress] = ()
    """The inputs that are not caught up after the batch."""
    advance_us: int | None = None
    """In a batch without documents, the time before which the deadlines of all stream sets fire."""
    has_clock: bool = False
    """Whether time passes for each stream set by itself, so that documents fire no deadlines of other streams."""
    advances: Sequence[Advance] = ()
    """With a clock, the idle time of the stream sets; it passes after the documents."""
