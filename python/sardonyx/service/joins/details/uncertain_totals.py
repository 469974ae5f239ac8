"""Which notifications of totals a missing document may have caused, and which outages may have hidden one."""

from __future__ import annotations

import operator
from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from decimal import Decimal

from sardonyx.joins.outline import Formula, JoinOutline
from sardonyx.store.details import Outage

__all__ = ["may_affect", "may_depend_on_absence"]

_OPERATORS = {">": operator.gt, ">=": operator.ge, "<": operator.lt, "<=": operator.le}
_MONOTONIC = {("count", ">"), ("sum", ">"), ("max", ">"), ("min", "<")}
"""Comparisons that stay true if the window gets a further document, each with the first character of its operator."""
_ROUNDING = timedelta(seconds=1)
"""The most by which a stored arrival time is rounded down."""


def may_depend_on_absence(outline: JoinOutline, totals: Sequence[str]) -> bool:
    """Whether the condition of a total holds only with a comparison that a further document could make false.

    `totals` are the aggregates of the result. Without them, any comparison may have decided.
    """
    monotonic = [(outline.aggregates[place][0], sign[0]) in _MONOTONIC for place, sign, _ in outline.comparisons]
    if outline.formula is None or all(monotonic):
        return False
    if outline.has_constructor or len(totals) != len(outline.aggregates):
        return True

    def is_reached(formula: Formula) -> bool:
        if not isinstance(formula, int):
            word, operands = formula
            return (all if word == "and" else any)(map(is_reached, operands))
        place, sign, constant = outline.comparisons[formula]
        return monotonic[formula] and bool(
            totals[place] and _OPERATORS[sign](Decimal(totals[place]), Decimal(constant))
        )

    return not is_reached(outline.formula)


def may_affect(
    outage: Outage,
    window: tuple[datetime, datetime],
    arrival: datetime | None,
    streams: Collection[str] | None,
    dated: Collection[str],
    delay: timedelta,
) -> bool:
    """Whether an outage may have kept a document out of the window of a total that has waited for its sources.

    `arrival` is that of the notification's document. The total reads `streams`, or all streams for None.
    `delay` is its lateness plus `grace`.
    """
    if outage.cause == "backlog" and outage.stream in dated:
        return False  # its documents keep their timestamps, and were read before the total fired
    start, end = window
    if outage.cause in ("bypassed", "lost") or arrival is None or not start - _ROUNDING <= arrival <= start + delay:
        return True
    # The document that has left the window came on time, so event time and the wall clock roughly agree.
    is_dated = any(streams is None or stream in streams for stream in dated)
    ends_before = outage.until is not None and outage.until < min(start, arrival)
    return not ends_before and outage.since <= (end + delay if is_dated else end)
