"""A changing value for functions of a streaming plan, whose closures are fixed when the query starts.

In the JVM each Python function has a mutable list of broadcasts, which is serialised anew with every stage. Replacing
an entry before a micro-batch runs makes every executor of that batch, also a new one, fetch that broadcast. A local
property holds the pickled value. Classic Spark only.
"""

from __future__ import annotations

import base64
import pickle
import uuid
from collections.abc import Iterator
from typing import Any

from pyspark import TaskContext
from pyspark.sql import DataFrame, SparkSession

from sardonyx.spark.jvm.access import items, java_class, private

__all__ = ["Slot"]

_PURPOSE = 'joins_on="executors" in a stream'


class Slot:
    """Put it into small closures, `bind` their DataFrame, and `fill` it in `foreachBatch`. For one query at a time."""

    def __init__(self, name: str | None = None) -> None:
        self.name = name or f"sardonyx.slot.{uuid.uuid4().hex}"
        self._lists: list[Any] = []
        self._listed: set[Any] = set()

    def __reduce__(self) -> tuple[type[Slot], tuple[str]]:
        return Slot, (self.name,)

    @private(_PURPOSE)
    def bind(self, frame: DataFrame) -> None:
        """Find the Python functions of a DataFrame that hold this slot. Call it once, before `fill`."""
        of_bytes = java_class(frame.sparkSession, "scala.reflect.ClassTag").Byte()
        for node in _tree(frame._jdf.queryExecution().analyzed()):
            for expression in (each for root in items(node.expressions()) for each in _tree(root)):
                if expression.nodeName() == "PythonUDF":
                    function = expression.func()
                    if self.name.encode() in function.command().toArray(of_bytes):
                        self._lists.append(function.broadcastVars())

    @private(_PURPOSE)
    def fill(self, value: object) -> None:
        """Give a small value to the jobs that this thread starts from now on. Its broadcasts must outlive them."""
        context = SparkSession.active().sparkContext
        context.setLocalProperty(self.name, base64.b64encode(pickle.dumps(value)).decode())
        wanted = set(context._pickled_broadcast_vars)
        context._pickled_broadcast_vars.clear()  # or PySpark would attach them to the next function that it pickles
        for broadcasts in self._lists:
            for broadcast in self._listed - wanted:
                broadcasts.remove(broadcast._jbroadcast)
            for broadcast in wanted - self._listed:
                broadcasts.add(broadcast._jbroadcast)
        self._listed = wanted

    def value(self) -> Any:
        """In a task: the value of its micro-batch."""
        task = TaskContext.get()
        filled = None if task is None else task.getLocalProperty(self.name)
        if filled is None:
            raise RuntimeError("this micro-batch can be evaluated only inside `write` and `write_joined`")
        return pickle.loads(base64.b64decode(filled))  # noqa: S301 - from the driver


def _tree(root: Any) -> Iterator[Any]:
    nodes = [root]
    while nodes:
        yield (node := nodes.pop())
        nodes += items(node.children())
