"""`Progress` and `Summary`, made of today's `BatchReport`."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import asdict, astuple, dataclass, replace
from operator import add, attrgetter
from typing import Any

JOIN_COUNTS = (
    "count_if(error IS NOT NULL AND subscription_id IS NOT NULL) undecided_pairs",
    "count_if(error IS NOT NULL AND subscription_id IS NULL) unjoined_documents",
)
"""SQL for the errors among joined rows."""


@dataclass(frozen=True)
class BatchCounts:
    """The counts of one batch or several."""

    documents: int = 0
    matched_documents: int = 0
    dead_letters: int = 0
    notifications: int = 0
    undecided_pairs: int = 0
    unjoined_documents: int = 0
    repetitions: int = 0
    payload_bytes: int = 0
    oldest_timestamp_us: int | None = None
    unmatched_documents = property(lambda self: self.documents - self.matched_documents - self.dead_letters)

    @classmethod
    def of(cls, counts: Mapping[str, Any]) -> BatchCounts:
        """From `BatchReport.counts`, or a manifest of either release."""
        known = {name: counts[name] for name in cls.__dataclass_fields__ if name in counts}
        return cls(**known) + cls(notifications=counts.get("joined", 0))

    def __add__(self, other: BatchCounts) -> BatchCounts:
        (*mine, first), (*theirs, second) = astuple(self), astuple(other)
        oldest = min({first, second} - {None}, default=None)
        return replace(BatchCounts(*map(add, mine, theirs)), oldest_timestamp_us=oldest)


@dataclass(frozen=True)
class JoinProgress:
    """The join state after a batch."""

    watermark_us: int | None
    state_documents: int
    state_units: int
    state_bytes: int

    @classmethod
    def of(cls, stats: Mapping[str, Any]) -> JoinProgress:
        """From `BatchReport.joins`."""
        return cls(stats["watermark_us"], *(stats[f"join_state_{name}"] for name in ("documents", "units", "bytes")))


@dataclass(frozen=True)
class Progress:
    """A batch whose results are in the sink."""

    batch_id: int
    generation: int
    counts: BatchCounts
    total: BatchCounts
    duration_s: float
    lag_s: float | None
    joins: JoinProgress | None = None
    warning: str | None = None
    documents_per_s = property(lambda self: self.duration_s and self.counts.documents / self.duration_s)
    mb_per_s = property(lambda self: self.duration_s and self.counts.payload_bytes / 1e6 / self.duration_s)


@dataclass(frozen=True)
class Summary:
    """A whole run."""

    counts: BatchCounts
    batches: int
    refused_subscriptions: int
    generations: tuple[int, ...]
    duration_s: float
    interrupted: bool = False
    documents = property(attrgetter("counts.documents"))
    matched_documents = property(attrgetter("counts.matched_documents"))
    unmatched_documents = property(attrgetter("counts.unmatched_documents"))
    dead_letters = property(attrgetter("counts.dead_letters"))
    notifications = property(attrgetter("counts.notifications"))
    unjoined_documents = property(attrgetter("counts.unjoined_documents"))


class Totals:
    """Adds up the batches of a run."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.summary = Summary(BatchCounts(), 0, 0, (), 0.0)

    def add(self, report: Any, warning: str | None = None) -> Progress:
        """Count a `BatchReport`."""
        counts, before = BatchCounts.of(report.counts), self.summary
        generations = tuple(dict.fromkeys((*before.generations, report.generation)))
        total, elapsed = before.counts + counts, time.monotonic() - self.started
        self.summary = Summary(total, before.batches + 1, report.refused_subscriptions, generations, elapsed)
        lag_s = None if counts.oldest_timestamp_us is None else time.time() - counts.oldest_timestamp_us / 1e6
        joins = JoinProgress.of(report.joins) if report.joins else None
        return Progress(report.batch_id, report.generation, counts, total, report.duration_s, lag_s, joins, warning)

    def json_keys(self, report: Any) -> dict[str, Any]:
        """The old keys for a line of `run --json`; counts that today's pipeline does not take are null."""
        progress, summary = asdict(self.add(report)), asdict(self.summary)
        for counts in (progress["counts"], progress["total"], summary["counts"]):
            counts.update(dict.fromkeys(counts.keys() - report.counts.keys()))
        return {"progress": progress, "summary": summary}
