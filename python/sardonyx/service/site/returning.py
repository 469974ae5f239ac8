"""A site returns the service's own documents. The store drops them as duplicates, unless retention has deleted them."""

from __future__ import annotations

from datetime import datetime

from sardonyx.kafka.records import Received
from sardonyx.routing.records import SERVICE
from sardonyx.routing.shards import header
from sardonyx.service.service import Service

__all__ = ["has_expired", "mark"]

_MARGIN_SECONDS = 60
"""A document may expire between this check and the store's."""


def mark(service: Service, arrival: datetime) -> str:
    """The header `SERVICE` of a document that was stored at this time."""
    return f"{service.identity}:{int(arrival.timestamp())}"


def has_expired(service: Service, record: Received) -> bool:
    """Whether a record of `matched` is the service's own document, and older than `keep_days`.

    Younger ones are published, since a restored store may lack them.
    """
    sender, _, stored = header(record, "source").decode(errors="replace").rpartition(":")
    if sender != f"{SERVICE}:{service.identity}" or not stored.isdecimal():
        return False
    stream = service.settings.streams.get(header(record, "stream").decode(errors="replace"))
    if stream is None or stream.keep_days is None:
        return False
    return float(stored) + stream.keep_days * 86_400 <= service.clock.now().timestamp() + _MARGIN_SECONDS
