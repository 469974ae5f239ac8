"""The arithmetic of GROUP and HAVING by definition: every window is added up anew, in Python's decimals."""

import math
import operator
import re
from collections.abc import Collection, Iterable
from decimal import Decimal, localcontext
from fractions import Fraction
from itertools import pairwise
from typing import Any, NamedTuple

from tests.support.oracles.join_queries import Aggregate, Comparison, Group, Junction, Message

_OPERATORS = {">": operator.gt, ">=": operator.ge, "<": operator.lt, "<=": operator.le}
_NUMBER = re.compile(r"[ \t\r\n]*([+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)[ \t\r\n]*")


class Share(NamedTuple):
    """A node that counts for a key: a node of an aggregated variable, or a root if `variable` is None."""

    message: Message
    place: tuple[Any, ...]
    value: str
    variable: str | None


def number(text: str) -> Decimal | None:
    """The summand in a string-value, or None if it is no number."""
    found = _NUMBER.fullmatch(text)
    return Decimal(found[1]) if found else None


def selectable(group: Group, names: Iterable[str]) -> dict[str, Aggregate]:
    """What the variables of SELECT stand for, apart from keys."""
    numeric = [each for each in group.aggregates if each.reads_numbers]

    def meant(name: str) -> Aggregate:
        if name in ("total", "count"):
            return group.aggregates[0] if name == "total" else Aggregate("count")
        return next((each for each in numeric if each.function == name), Aggregate(name, numeric[0].variable))

    return {name: meant(name) for name in names if name not in group.keys}


def _values(aggregate: Aggregate, window: Collection[Share]) -> list[Any]:
    own = [share.value for share in window if share.variable == aggregate.variable]
    return [each for each in map(number, own) if each is not None] if aggregate.reads_numbers else own


def value(aggregate: Aggregate, window: Collection[Share]) -> Fraction | None:
    """An aggregate of distinct shares."""
    values = _values(aggregate, window)
    if not aggregate.reads_numbers:
        return Fraction(len(values if aggregate.function == "count" else set(values)))
    exact = [Fraction(each) for each in values]
    if aggregate.function == "sum":
        return Fraction(sum(exact))
    functions = {"avg": lambda all_: sum(all_) / len(all_), "min": min, "max": max}
    return functions[aggregate.function](exact) if exact else None


def written(aggregate: Aggregate, window: Collection[Share]) -> str:
    """With as many decimals as the value with most; an average has up to six more."""
    if (exact := value(aggregate, window)) is None:
        return ""
    numbers = _values(aggregate, window) if aggregate.reads_numbers else []
    least = max([0, *(-each.as_tuple().exponent for each in numbers)])
    rounded = Fraction(math.floor(exact * 10 ** (least + 6) + Fraction(1, 2)), 10 ** (least + 6))
    places = next(each for each in range(least, least + 7) if (rounded * 10**each).denominator == 1)
    with localcontext(prec=100):
        return f"{Decimal(int(rounded * 10**places)).scaleb(-places):f}"


def needs_whole_window(comparison: Comparison) -> bool:
    """Whether it says "fewer than", "always above" or "always below"."""
    function = comparison.aggregate.function
    return function != "avg" and comparison.operator[0] == (">" if function == "min" else "<")


def only_rises(group: Group) -> bool:
    """Whether HAVING only asks whether a count or a sum exceeds a threshold."""
    having = group.having
    is_total = group.aggregates[0].function in ("count", "distinct", "sum")
    return isinstance(having, Comparison) and is_total and having.operator[0] == ">"


class Crossing(NamedTuple):
    """The shares of the window in which the condition has become true, and the time of those that entered or left."""

    window: list[Share]
    cause_us: int


def crossing(group: Group, shares: Collection[Share], time_us: int) -> Crossing | None:
    """Whether the condition becomes true as the shares of a time enter the window, or then as its oldest leave."""
    start_us = -math.inf if group.window_us is None else time_us - group.window_us
    times = sorted({share.message.timestamp_us for share in shares if share.message.timestamp_us <= time_us})
    # The key is watched since its first document, or since the first after a pause longer than the window.
    pauses = (later for earlier, later in pairwise(times) if later - earlier > time_us - start_us)
    watched_us = max(pauses, default=min(times, default=time_us))
    full = [share for share in shares if start_us <= share.message.timestamp_us <= time_us]
    before = [share for share in full if share.message.timestamp_us < time_us]
    after = [share for share in full if share.message.timestamp_us > start_us]
    holds = _holds(group.having, full, watched_us < start_us)
    if time_us in times and holds and not _holds(group.having, before, watched_us < start_us):
        return Crossing(full, time_us)
    if start_us in times and not only_rises(group) and not holds and _holds(group.having, after, True):
        return Crossing(after, int(start_us))
    return None


def _holds(condition: Comparison | Junction, window: Collection[Share], is_whole: bool) -> bool:
    if isinstance(condition, Junction):
        return (all if condition.word == "and" else any)(_holds(each, window, is_whole) for each in condition.operands)
    found = value(condition.aggregate, window)
    if found is None or (needs_whole_window(condition) and not is_whole):
        return False
    return bool(_OPERATORS[condition.operator](found, Fraction(condition.threshold)))
