"""Kafka records, independent of the client that reads or writes them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

__all__ = ["UNREADABLE", "UNREADABLE_REASON", "Headers", "Received", "Record"]

Headers = Sequence[tuple[str, bytes]]

UNREADABLE: Headers = (("", b""),)
"""Stands for the headers of a record that the client cannot decode."""
UNREADABLE_REASON = "the name of one of its headers is not UTF-8"


class Record(NamedTuple):
    """A Kafka record to write. At a site, its topic is `link.SITE`, `notifications`, `matched` or `dead-letters`."""

    topic: str
    key: bytes
    value: bytes
    headers: Headers = ()


class Received(NamedTuple):
    """A record as any client of Kafka reads it."""

    key: bytes | None
    value: bytes | None
    headers: Iterable[tuple[str, bytes | None]] | None
    partition: int
    offset: int
    sent_us: int | None = None
    """The record's own time, in microseconds since 1970; negative if Kafka has none, and then the clock counts."""
    neighbour: str | None = None
    """At a site, whose link it comes from; None if it was published there."""
