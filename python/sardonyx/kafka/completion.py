"""`Completion`: how far a pipeline has passed its source on to a topic, for the service that reads the topic.

The pipeline commits it as the offset of partition 0 in a consumer group of its own, which has no members. So it needs
no further topic, and readers that do not know of it see nothing but one more header.
"""

from __future__ import annotations

import json
from datetime import datetime
from typing import NamedTuple

from sardonyx.model import from_microseconds, to_microseconds

__all__ = ["HEADER", "Completion", "group_of"]

HEADER = "sardonyx-progress"
"""Marks the records of a pipeline that reports, so that a reader looks for the report before it joins them."""


def group_of(topic: str) -> str:
    """The consumer group that has the report about a topic."""
    return f"{HEADER}-{topic}"


class Completion(NamedTuple):
    """All that the pipeline wants of what its source had at `until` is in the topic, before `offset`.

    >>> report = Completion(17, from_microseconds(5), 10.0, "5f0c")
    >>> Completion.of(17, report.metadata()) == report, Completion.of(17, "set by hand")
    (True, None)
    """

    offset: int
    until: datetime | None
    """None until the pipeline has first caught up."""
    interval_seconds: float
    """The usual time between two reports; 0 if it is unknown."""
    producer: str
    """Tells one pipeline from another."""

    def metadata(self) -> str:
        """The metadata of the committed offset."""
        until_us = self.until and to_microseconds(self.until)
        return json.dumps({"until_us": until_us, "interval_seconds": self.interval_seconds, "producer": self.producer})

    @classmethod
    def of(cls, offset: int, metadata: str | None) -> Completion | None:
        """From a committed offset; None if that is no report."""
        try:
            said = json.loads((metadata or "").removesuffix("\0"))
            until = None if said["until_us"] is None else from_microseconds(int(said["until_us"]))
            return cls(offset, until, float(said["interval_seconds"]), str(said["producer"]))
        except ValueError, LookupError, TypeError, OverflowError, RecursionError:
            return None
