"""What a stream tells its joins about time with each batch. It is logged with the batch, so a replay does the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

from sardonyx.joins.progress import InputProgress

__all__ = ["UNTIMED", "Advance", "JoinTimes", "SetTime", "Timing"]


class SetTime(NamedTuple):
    """The time of one stream set after a batch, in microseconds."""

    clock_us: int | None
    """Its largest timestamp."""
    due_us: int | None
    """Its first deadline."""
    lateness_us: int | None
    """`StreamSet.lateness_us`; None if it is unknown, so that the setting applies."""


JoinTimes = Mapping[int, SetTime]
"""By the id of a stream set."""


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
    advances: Sequence[Advance] = ()
    """The idle time of single stream sets; it passes after the documents."""
    shared_time: Literal["all", "without_stream"] | None = None
    """In a converted log, the joins whose deadlines the documents of any stream have fired. A replay must do so too."""

    def logged(self) -> dict[str, Any]:
        """The fields as JSON has them."""
        lists = {"progress": list(map(list, self.progress)), "advances": list(map(list, self.advances))}
        return self._asdict() | lists

    @classmethod
    def of_logged(cls, logged: Mapping[str, Any]) -> Timing:
        """From a record with the fields of `logged`."""
        progress = [InputProgress(*each) for each in logged["progress"]]
        advances = [Advance(*each) for each in logged["advances"]]
        return cls(progress, logged["advance_us"], advances, logged["shared_time"])


UNTIMED = Timing()
"""No input is behind, and only documents move time."""
