"""Kafka records, independent of the client that reads or writes them."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import NamedTuple

from sardonyx.inputs.messages import MessageReader, Reading, header_texts
from sardonyx.model import DeadLetter

__all__ = ["UNREADABLE", "Headers", "Received", "Record", "read_record"]

Headers = Sequence[tuple[str, bytes]]

UNREADABLE: Headers = (("", b""),)
"""Stands for the headers of a record that the client cannot decode."""
_UNREADABLE_FAULT = DeadLetter("invalid_field", "the name of one of its headers is not UTF-8")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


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


def read_record(reader: MessageReader, record: Received, topic: str, texts: Mapping[str, str] | None = None) -> Reading:
    """A record as a message with the name `TOPIC-PARTITION-OFFSET`. `texts` are its `header_texts`, if at hand."""
    key, value, headers, partition, offset, sent_us, _ = record
    sent = None if sent_us is None else _since_1970(sent_us if sent_us >= 0 else time.time_ns() // 1000)
    name, place = f"{topic}-{partition}-{offset}", f"{topic}, partition {partition}, offset {offset}"
    reading = reader.read(value, texts or header_texts(headers), name, key=key, sent=sent, place=place)
    if headers is UNREADABLE:
        return reading._replace(message=reading.message._replace(fault=_UNREADABLE_FAULT))
    return reading


@lru_cache(maxsize=16)  # under load, many records share a millisecond
def _since_1970(microseconds: int) -> datetime | None:
    """None for a time of no year, which producers can give to records."""
    try:
        return _EPOCH + timedelta(microseconds=microseconds)
    except OverflowError:
        return None
