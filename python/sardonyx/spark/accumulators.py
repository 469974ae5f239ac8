"""What tasks tell the driver beside their rows, through Spark's accumulators. Needs classic Spark.

Spark delivers the values of a task when that task has succeeded, before its job ends.
"""

from __future__ import annotations

import logging
import threading
import uuid
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import TYPE_CHECKING, Any

from pyspark import Accumulator, AccumulatorParam
from pyspark.sql import SparkSession

from sardonyx.spark.portability import is_connect
from sardonyx.spark.rescued_totals import RescuedTotals, TaskRescues

if TYPE_CHECKING:
    from pyspark import SparkContext

    from sardonyx.fields.details import LostDetails
    from sardonyx.fields.tally import FieldTally

__all__ = ["collector", "logging_on_driver", "relaying", "report_details", "report_rescued", "task_log", "warnings_of"]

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


def logging_on_driver(function: ArrowFunction, spark: SparkSession, scope: str | None = None) -> ArrowFunction:
    """A function of a task's batches whose warnings reach the driver's logger `sardonyx`, not only an executor's file.

    The driver logs a warning once for each `scope`; by default, that is this function.
    Returns the function itself on Spark Connect, which has no accumulators.
    """
    if is_connect(spark):
        return function
    return partial(_relayed, function, warnings_of(spark.sparkContext), scope or uuid.uuid4().hex)


@cache
def warnings_of(context: SparkContext) -> Accumulator[Any]:
    """The accumulator that `relaying` sends warnings to."""
    return collector(context, _DriverLog(context))


class _DriverLog:
    """Logs each warning once, although Spark may evaluate a DataFrame several times.

    Warnings with the same attribute `sardonyx_topic` count as equal. The `LostDetails` of a scope's tasks are merged,
    and logged only here, since a loss such as a varying order may show only across tasks.
    """

    def __init__(self, context: SparkContext) -> None:
        self._recent: OrderedDict[tuple[str, str], Any] = OrderedDict()
        self._lock = threading.Lock()
        self._rescued = RescuedTotals(context, lambda scope, message: self._log(scope, message, message))

    def extend(self, warnings: Iterable[tuple[str, str, str | LostDetails | TaskRescues]]) -> None:
        for scope, topic, content in warnings:
            if isinstance(content, TaskRescues):
                self._rescued.add(scope, content)
            else:
                self._log(scope, topic, content)

    def _log(self, scope: str, topic: str, content: str | LostDetails) -> None:
        with self._lock:
            if not isinstance(content, str):
                details = self._recent.setdefault((scope, topic), content)
                self._recent.move_to_end((scope, topic))
                details.merge(content.examples)
                details.log()
            elif (scope, topic) not in self._recent:
                self._recent[scope, topic] = None
                _LOG.warning("%s", content)
            if len(self._recent) > _REMEMBERED:
                self._recent.popitem(last=False)


class _TaskLog(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.messages: list[str] = []
        self.topics: dict[str, str] = {}
        """The topic of each message."""
        self.omitted = 0
        self.details: list[LostDetails] | None = None
        """The details for the driver; None unless the log belongs to `relaying`."""
        self.rescues: list[TaskRescues] = []

    def emit(self, record: logging.LogRecord) -> None:
        if len(self.messages) < TASK_WARNINGS:
            self.messages.append(message := record.getMessage())
            self.topics[message] = getattr(record, "sardonyx_topic", message)
        else:
            self.omitted += 1


def _relayed(function: ArrowFunction, warnings: Accumulator[Any], scope: str, batches: Iterable[Any]) -> Iterator[Any]:
    with relaying(warnings, scope):
        yield from function(batches)


@contextmanager
def relaying(warnings: Accumulator[Any], scope: str) -> Iterator[None]:
    """In a task: send the warnings of the block to the driver, which logs each once for a `scope`."""
    with task_log() as log:
        log.details = []
        yield
    warnings.add([(scope, log.topics.get(message, message), message) for message in log.messages])
    warnings.add([(scope, details.topic, details) for details in log.details])
    warnings.add([(scope, "", rescues) for rescues in log.rescues])


def report_details(details: LostDetails) -> None:
    """In a task: leave the details that fields have lost to the driver. Outside `relaying`, log them."""
    if (log := _relayed_log()) is None or log.details is None:
        details.log()
    else:
        log.details.append(details)


def report_rescued(tally: FieldTally) -> bool:
    """In a task: leave the count of rescued values to the driver. False outside `relaying`, and in a stream."""
    if (log := _relayed_log()) is None:
        return False
    from pyspark import TaskContext  # a client of Spark Connect may lack it

    if (task := TaskContext.get()) is None or task.getLocalProperty("sql.streaming.queryId") is not None:
        return False
    rescued = tally if tally.rescued_values else None
    log.rescues.append(TaskRescues(task.stageId(), task.partitionId(), task.taskAttemptId(), rescued))
    return True


def _relayed_log() -> _TaskLog | None:
    """The innermost log of the task, if it belongs to `relaying`."""
    log = next((each for each in reversed(_LOG.handlers) if isinstance(each, _TaskLog)), None)
    return None if log is None or log.details is None else log


@contextmanager
def task_log() -> Iterator[_TaskLog]:
    """In a task: collect the warnings of the block. Afterwards, `messages` has at most `TASK_WARNINGS` of them."""
    log = _TaskLog()
    _LOG.addHandler(log)
    try:
        yield log
    finally:
        _LOG.removeHandler(log)
    if log.omitted:
        log.messages[-1] += f" (and {log.omitted:,} more warnings of the same task)"
