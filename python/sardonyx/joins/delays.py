"""How long the undated documents of a join may be delayed before the join loses results."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from typing import NamedTuple

from sardonyx import _core
from sardonyx.joins.outline import outline_of

__all__ = ["DelayLimit", "delay_limits"]

_OPERATOR = re.compile(r"(JOIN|FOLLOWED BY|(?:NOT )?PRECEDED BY|NEXT) within (?:(.+) TO )?(.+)")
_UNIT_SECONDS = {"d": 86_400, "h": 3600, "min": 60, "s": 1, "ms": 1e-3, "us": 1e-6}


class DelayLimit(NamedTuple):
    """The delay of one side of an operator at which even documents that were sent together no longer pair."""

    side: frozenset[str | None]
    """The streams of that side. None stands for every stream."""
    streams: frozenset[str | None]
    """The streams of both sides."""
    seconds: float
    """0 if the operator depends on the order of the documents."""
    seconds_in_order: float
    """The limit if one input keeps all documents in order, so that a delay only changes the gaps between them."""
    reads_derived: bool
    """Whether the join reads a stream that a join publishes."""


def delay_limits(index: _core.Index, subscription_id: str) -> Iterator[DelayLimit]:
    """The limits of both sides of each operator that makes pairs or looks back. Thread-safe; it parses the query.

    >>> from sardonyx import Broker
    >>> broker = Broker()
    >>> broker.register("j", "s/a[@k->a] FOLLOWED BY{a = b, -90 s TO 1 h} t/b[@k->b]", language="xscl")
    >>> [(*limit.side, limit.seconds) for limit in delay_limits(broker.index, "j")]
    [('s', 90), ('t', 3600)]
    """
    outline = outline_of(index, subscription_id)
    if outline is None or (outline.operators in ((), ("absence",)) and not outline.look_back_us):
        return
    lines = index.explain_join(subscription_id, [])["lines"]  # an outline has only the last window
    operators = filter(None, (_OPERATOR.fullmatch(line["text"]) for line in lines))
    # Between equal blocks, the order decides only which document is on which side.
    is_symmetric = outline.blocks == (outline.blocks[0],) * 2 and not outline.has_condition
    for block, operator in enumerate(operators, 1):
        name, lower, upper = operator[1], _seconds(operator[2] or "0 s"), _seconds(operator[3])
        if name.endswith("PRECEDED BY"):
            lower, upper = -upper, 0
        elif name == "JOIN":
            lower = -upper
        # An outage stretches one gap, and its backlog shrinks the next ones, perhaps below a positive lower bound.
        in_order = abs(lower) or math.inf, abs(upper) or math.inf
        if name in ("NEXT", "NOT PRECEDED BY"):
            lower = upper = 0
        elif is_symmetric and lower <= 0:
            upper = max(-lower, upper)
            lower = -upper
        left, right = frozenset(outline.streams[:block]), frozenset([outline.streams[block]])
        yield DelayLimit(left, left | right, max(-lower, 0), in_order[0], outline.reads_derived)
        yield DelayLimit(right, left | right, upper, in_order[1], outline.reads_derived)


def _seconds(duration: str) -> float:
    """Read a duration of an explanation, such as `-1 h 30 min`."""
    if duration == "INF":
        return math.inf
    seconds = sum(int(count) * _UNIT_SECONDS[unit] for count, unit in re.findall(r"(\d+) (\w+)", duration))
    return -seconds if duration.startswith("-") else seconds
