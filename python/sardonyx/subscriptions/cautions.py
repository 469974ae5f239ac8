"""Warnings of queries that register, but may mislead or are tried one by one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container

import pyarrow as pa

from sardonyx import _core

__all__ = ["REASONS_TOLD", "UNINDEXED", "Cautions", "caution"]

REASONS_TOLD = 20
UNINDEXED = "queries have this form"
"""Words of the warning about subscriptions that are tried one by one."""


def caution(subscription_id: str, reason: str, place: str | None = None, others: int = 0) -> str:
    """The warning of a subscription; `place` is where it came from, and so many `others` have the same reason.

    >>> caution("7", "it is slow", "rules.csv:3", 1200)
    "rules.csv:3: subscription '7' (and 1,200 more) is registered, but note: it is slow"
    """
    where, more = "" if place is None else f"{place}: ", f" (and {others:,} more)" if others else ""
    return f"{where}subscription {subscription_id!r}{more} is registered, but note: {reason}"


class Cautions:
    """Gathers the warnings of one registration: each reason once, with its first subscription. Not thread-safe."""

    def __init__(self) -> None:
        self._first: dict[str, tuple[str, str | None]] = {}
        self._counts: Counter[str] = Counter()
        self._untold = 0

    def add(
        self, index: _core.Index, ids: pa.ChunkedArray, skipped: Container[int], locate: Callable[[int], str] | None
    ) -> None:
        """Look at the rows of a batch in an index, but for the `skipped` ones; `locate` says where a row came from."""
        for row, reason in index.warnings(ids):
            if row in skipped:
                continue
            if reason not in self._first and len(self._first) < REASONS_TOLD:
                self._first[reason] = ids[row].as_py(), None if locate is None else locate(row)
            if reason in self._first:
                self._counts[reason] += 1
            else:
                self._untold += 1

    def warnings(self) -> list[str]:
        """A line for each of the first reasons, and the number of further warnings."""
        told = [caution(name, reason, place, self._counts[reason] - 1) for reason, (name, place) in self._first.items()]
        return [*told, f"{self._untold:,} more warnings of misleading or slow queries"] if self._untold else told
