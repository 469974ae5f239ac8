"""How long the undated documents of a join may be delayed before the join loses results."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

from sardonyx import _core
from sardonyx.joins.outline import outline_of

__all__ = ["DelayLimit", "delay_limits"]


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
    is_mixed_look_back: bool = False
    """Whether the side is the predecessor of a `NOT PRECEDED BY` whose two different blocks may read one stream."""


def delay_limits(index: _core.Index, subscription_id: str) -> Iterator[DelayLimit]:
    """The limits of both sides of each operator that makes pairs or looks back. Thread-safe; it parses the query.

    >>> from sardonyx import Broker
    >>> broker = Broker()
    >>> broker.register("j", "s/a[@k->a] FOLLOWED BY{a = b, -90 s TO 1 h} t/b[@k->b]", language="xscl")
    >>> [(*limit.side, limit.seconds) for limit in delay_limits(broker.index, "j")]
    [('s', 90.0), ('t', 3600.0)]
    """
    outline = outline_of(index, subscription_id)
    if outline is None:
        return
    # Between equal blocks, the order decides only which document is on which side.
    is_symmetric = outline.blocks == (outline.blocks[0],) * 2 and not outline.has_condition
    for block, (operator, (lower_us, upper_us)) in enumerate(
        zip(outline.operators, outline.windows_us, strict=True), 1
    ):
        lower, upper = (lower_us or 0) / 1e6, math.inf if upper_us is None else upper_us / 1e6
        if operator == "absence" and not outline.look_back_us:
            continue  # the service makes up for the delays of its documents
        if operator == "join":
            lower = -upper
        # An outage stretches one gap, and its backlog shrinks the next ones, perhaps below a positive lower bound.
        in_order = abs(lower) or math.inf, abs(upper) or math.inf
        if operator in ("next", "absence"):
            lower = upper = 0
        elif is_symmetric and lower <= 0:
            upper = max(-lower, upper)
            lower = -upper
        left, right = frozenset(outline.streams[:block]), frozenset([outline.streams[block]])
        yield DelayLimit(left, left | right, max(-lower, 0), in_order[0], outline.reads_derived)
        request, partner = outline.blocks[block - 1 : block + 1]
        may_overlap = (
            outline.reads_derived or request.stream == partner.stream or None in (request.stream, partner.stream)
        )
        is_mixed = operator == "absence" and request != partner and may_overlap
        yield DelayLimit(right, left | right, upper, in_order[1], outline.reads_derived, is_mixed)
