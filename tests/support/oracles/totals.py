"""The arithmetic of GROUP and HAVING by definition: every window is added up anew, in Python's decimals."""

import re
from collections.abc import Collection
from decimal import Decimal, localcontext
from typing import Any, NamedTuple

from tests.support.oracles.join_queries import Group, Message

_NUMBER = re.compile(r"[ \t\r\n]*([+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)[ \t\r\n]*")


class Share(NamedTuple):
    """A node that counts for a key: a root for `count()`, and otherwise a node of the aggregated variable."""

    message: Message
    place: tuple[Any, ...]
    value: str


def number(text: str) -> Decimal | None:
    """The summand in a string-value, or None if it is no number."""
    found = _NUMBER.fullmatch(text)
    return Decimal(found[1]) if found else None


def aggregate(group: Group, shares: Collection[Share]) -> Decimal:
    """The total of distinct shares; a sum has as many decimals as the summand with most."""
    if group.aggregate == "sum":
        with localcontext(prec=100):
            return sum((Decimal(share.value) for share in shares), Decimal(0))
    return Decimal(len(shares if group.aggregate == "count" else {share.value for share in shares}))


def crossing(group: Group, shares: Collection[Share], time_us: int) -> str | None:
    """The total at a time, if the condition holds with the shares of that time and not without them."""
    window = [
        share
        for share in shares
        if share.message.timestamp_us <= time_us
        if group.window_us is None or time_us - share.message.timestamp_us <= group.window_us
    ]
    total = aggregate(group, window)
    before = aggregate(group, [share for share in window if share.message.timestamp_us < time_us])
    return f"{total:f}" if _holds(group, total) and not _holds(group, before) else None


def _holds(group: Group, total: Decimal) -> bool:
    return total > Decimal(group.threshold) if group.comparison == ">" else total >= Decimal(group.threshold)
