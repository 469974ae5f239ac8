"""Adding up the rescued values of a stage's tasks, for one warning with their number. Needs classic Spark."""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from sardonyx.spark.portability import Py4JError

if TYPE_CHECKING:
    from pyspark import SparkContext

    from sardonyx.fields.tally import FieldTally

__all__ = ["REMEDY", "RescuedTotals", "TaskRescues"]

REMEDY = "for columns, draft the fields from more documents (samples), or from documents with such values"
_REMEMBERED_STAGES = 100
_POLL_SECONDS = 0.2


class TaskRescues(NamedTuple):
    """The report of one task, also if it has rescued nothing."""

    stage: int
    partition: int
    attempt: int
    """Spark's id of the attempt. Speculation and the loss of an executor can make several attempts succeed."""
    tally: FieldTally | None
    """None if the task has rescued no value."""


@dataclass
class _Stage:
    tally: FieldTally | None = None
    attempts: dict[int, int] = field(default_factory=dict)
    """For each partition, the attempt that counts."""
    tasks: int | None = None
    logged_values: int = 0
    is_watched: bool = False


class RescuedTotals:
    """Thread-safe. The warning comes with the last task of a stage, and so before the user's action returns.

    Some tasks may never report, as in a union with other rows, and a task of `coalesce` reports several times. So a
    thread waits for the end of the stage, and gives the warning if it is still due.
    """

    def __init__(self, context: SparkContext, warn: Callable[[str, str], None]) -> None:
        """`warn` gets a scope and a message."""
        self._context = context
        self._warn = warn
        self._stages: OrderedDict[tuple[str, int], _Stage] = OrderedDict()
        self._lock = threading.Lock()

    def add(self, scope: str, task: TaskRescues) -> None:
        """Count a task's values for the function with a `scope`."""
        with self._lock:
            stage = self._stages.setdefault((scope, task.stage), _Stage())
            self._stages.move_to_end((scope, task.stage))
            if len(self._stages) > _REMEMBERED_STAGES:
                self._stages.popitem(last=False)
            if stage.attempts.setdefault(task.partition, task.attempt) != task.attempt:
                return
            if stage.tally is None:
                stage.tally = task.tally
            elif task.tally is not None:
                stage.tally.merge(task.tally)
            if stage.tally is None or stage.tally.rescued_values == stage.logged_values:
                return
            stage.tasks = stage.tasks or self._task_count(task.stage)
            if len(stage.attempts) == stage.tasks and not stage.logged_values:
                self._log(scope, stage)
            elif not stage.is_watched:
                stage.is_watched = True
                watch = partial(self._log_at_end, scope, task.stage, stage)
                threading.Thread(target=watch, name="sardonyx-rescued-values", daemon=False).start()

    def _task_count(self, stage_id: int) -> int | None:
        with suppress(Py4JError, AttributeError):  # the context has been stopped
            found = self._context.statusTracker().getStageInfo(stage_id)
            return None if found is None else found.numTasks
        return None

    def _log_at_end(self, scope: str, stage_id: int, stage: _Stage) -> None:
        with suppress(Py4JError, AttributeError, OSError):  # the context has been stopped
            time.sleep(_POLL_SECONDS)
            while threading.main_thread().is_alive() and stage_id in self._context.statusTracker().getActiveStageIds():
                time.sleep(_POLL_SECONDS)
        with self._lock:
            stage.is_watched = False
            self._log(scope, stage)

    def _log(self, scope: str, stage: _Stage) -> None:
        if stage.tally is not None and stage.tally.rescued_values > stage.logged_values:
            self._warn(scope, f"{'in all, ' * bool(stage.logged_values)}{stage.tally.rescued_summary(REMEDY)}")
            stage.logged_values = stage.tally.rescued_values
