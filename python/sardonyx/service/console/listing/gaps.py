"""Why a document that has arrived may be missing from the result of a search."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from itertools import islice
from typing import NamedTuple

from sardonyx.service.accounts.account import Account
from sardonyx.service.console.listing.filters import Filters
from sardonyx.service.console.listing.words import Words
from sardonyx.store.reading.history import first_arrival
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.document_search import DocumentReads

__all__ = ["Gaps", "gaps_of"]

_LETTERS, _LETTER_BYTES = 200, 64 * 1024
_OUTLINES = 10_000
_SHOWN = 5


class Trace(NamedTuple):
    """A document that has arrived, and is not stored."""

    document_id: str
    arrived_at: datetime
    dead_letter: int | None = None


@dataclass(slots=True)
class Gaps:
    """The reasons why a search of the stored documents may miss a document."""

    traces: list[Trace] = field(default_factory=list)
    """Refused and unwanted documents that fit the search."""
    has_refused: bool = False
    """Whether there are refused documents. They may be too many or too damaged to be searched."""
    selective_streams: list[str] = field(default_factory=list)
    """The streams that store only the documents that match a subscription."""
    retention: dict[float, list[str]] = field(default_factory=dict)
    """The streams that delete old documents, by the days for which they keep them."""
    beginnings: dict[str, datetime] = field(default_factory=dict)
    """When the oldest document of some other streams arrived. These may have had a retention earlier."""


def gaps_of(account: Account, filters: Filters) -> Gaps:
    """The gaps in the streams that a search covers. It blocks."""
    scope, population, gaps = account.scope, account.stages.publishing.population, Gaps()
    reads = DocumentReads(account.store, scope, filters.stream or None)

    def is_searched(stream: str) -> bool:
        is_visible = scope.streams is None or stream in scope.streams
        return is_visible and stream != NOTICES and filters.stream in ("", stream)

    for stream, days in sorted(population.keep_days.items()):
        if days is not None and is_searched(stream):
            gaps.retention.setdefault(days, []).append(stream)
    others = (stream for stream in account.stored_streams() if population.keep_days.get(stream) is None)
    for stream in islice((stream for stream in others if is_searched(stream) and not prefix_in(stream)), _SHOWN):
        if (arrival := first_arrival(account.store, stream)) is not None:
            gaps.beginnings[stream] = arrival
    outlined = reads.outlined_streams()
    prefiltered = (stream for stream in population.streams.filtered.copy() if stream and is_searched(stream))
    gaps.selective_streams = sorted({*outlined, *prefiltered})
    words = Words(filters.wanted)
    for letter in islice(reads.refused(_LETTER_BYTES), _LETTERS if filters.q else 1):
        gaps.has_refused, name = True, letter.document_id or ""
        if filters.q and len(gaps.traces) < _SHOWN and words.are_in(name, letter.payload or b""):
            gaps.traces.append(Trace(name, letter.refused_at, letter.number))
    for stream in outlined[:_SHOWN] if filters.q else ():
        gaps.traces += (Trace(*row) for row in reads.outlines(stream, filters.wanted, _OUTLINES, _SHOWN))
    return gaps
