"""What tasks tell the driver beside their rows, through Spark's accumulators. Needs classic Spark.

Spark delivers the values of a task when that task has succeeded, before its job ends.
"""

from __future__ import annotations

import logging
import uuid
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from typing import TYPE_CHECKING, Any

from pyspark import Accumulator, AccumulatorParam
from pyspark.sql import SparkSession

from sardonyx.spark.portability import is_connect

if TYPE_CHECKING:
    from pyspark import SparkContext

__all__ = ["collector", "logging_on_driver"]

TASK_WARNINGS = 20
"""How many warnings of one task the driver repeats; the others are counted."""

_REMEMBERED = 1000
_LOG = logging.getLogger("sardonyx")

ArrowFunction = Callable[[Iterable[Any]], Iterator[Any]]


class _Extending(AccumulatorParam[Any]):
    def zero(self, value: Any) -> list[Any]:  # noqa: ARG002
        return []

    def addInPlace(self, value1: Any, value2: Any) -> Any:  # noqa: N802
        value1.extend(value2)
        return value1


def collector(context: SparkContext, target: Any) -> Accumulator[Any]:
    """An accumulator to which tasks add lists. A thread of the driver passes their items to `target.extend`."""
    return context.accumulator(target, _Extending())


def logging_on_driver(function: ArrowFunction, spark: SparkSession) -> ArrowFunction:
    """A function of a task's batches whose warnings reach the driver's logger `sardonyx`, not only an executor's file.

    Returns the function itself on Spark Connect, which has no accumulators.
    """
    if is_connect(spark):
        return function
    return partial(_relayed, function, _warnings(spark.sparkContext), uuid.uuid4().hex)


@cache
def _warnings(context: SparkContext) -> Accumulator[Any]:
    return collector(context, _DriverLog())


class _DriverLog:
    """Logs each warning once, although Spark may evaluate a DataFrame several times."""

    def __init__(self) -> None:
        self._recent: OrderedDict[tuple[str, str], None] = OrderedDict()

    def extend(self, warnings: Iterable[tuple[str, str]]) -> None:
        for scope, message in warnings:
            if (scope, message) not in self._recent:
                self._recent[scope, message] = None
                _LOG.warning("%s", message)
                if len(self._recent) > _REMEMBERED:
                    self._recent.popitem(last=False)


class _TaskLog(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.messages: list[str] = []
        self.omitted = 0

    def emit(self, record: logging.LogRecord) -> None:
        if len(self.messages) < TASK_WARNINGS:
            self.messages.append(record.getMessage())
        else:
            self.omitted += 1


def _relayed(function: ArrowFunction, warnings: Accumulator[Any], scope: str, batches: Iterable[Any]) -> Iterator[Any]:
    log = _TaskLog()
    _LOG.addHandler(log)
    try:
        yield from function(batches)
    finally:
        _LOG.removeHandler(log)
    if log.omitted:
        log.messages[-1] += f" (and {log.omitted:,} more warnings of the same task)"
    warnings.add([(scope, message) for message in log.messages])
