"""A changing index for functions of a streaming plan, whose closures are fixed when the query starts.

In the JVM each Python function has a mutable list of broadcasts, which is serialised anew with every stage. Replacing
an entry before a micro-batch runs makes every executor of that batch, also a new one, fetch that broadcast. A local
property tells the tasks which it is. Classic Spark only.
"""

from __future__ import annotations

import base64
import pickle
import uuid
from collections.abc import Iterator
from typing import Any

from pyspark import TaskContext
from pyspark.sql import DataFrame, SparkSession

from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.worker import IndexReference

__all__ = ["IndexSlot"]


class IndexSlot:
    """Put it into closures, `bind` their DataFrame, and `fill` it in `foreachBatch`. For one query at a time."""

    def __init__(self, name: str | None = None) -> None:
        self._name = name or f"sardonyx.index.{uuid.uuid4().hex}"
        self._lists: list[Any] = []
        self._index: ShippedIndex | None = None
        self._listed: Any = None

    def __reduce__(self) -> tuple[type[IndexSlot], tuple[str]]:
        return IndexSlot, (self._name,)

    def bind(self, frame: DataFrame) -> None:
        """Find the Python functions of a DataFrame that hold this slot. Call it once, before `fill`."""
        of_bytes = getattr(frame.sparkSession._jvm, "scala.reflect.ClassTag").Byte()
        for node in _tree(frame._jdf.queryExecution().analyzed()):
            for expression in (each for root in _items(node.expressions()) for each in _tree(root)):
                if expression.nodeName() == "PythonUDF":
                    function = expression.func()
                    # A large closure is itself a broadcast, and may hold the slot too.
                    if len(function.broadcastVars()) or self._name.encode() in function.command().toArray(of_bytes):
                        self._lists.append(function.broadcastVars())

    def fill(self, index: ShippedIndex) -> None:
        """Give an index to the jobs that this thread starts from now on."""
        context = SparkSession.active().sparkContext
        reference = index.reference()
        wanted = None if reference.broadcast is None else reference.broadcast._jbroadcast
        if wanted is not self._listed:
            for broadcasts in self._lists:
                if self._listed is not None:
                    broadcasts.remove(self._listed)
                if wanted is not None:
                    broadcasts.add(wanted)
        self._index, self._listed = index, wanted  # a listed broadcast must not be destroyed
        context.setLocalProperty(self._name, base64.b64encode(pickle.dumps(reference)).decode())
        context._pickled_broadcast_vars.clear()  # or PySpark would attach it to the next function that it pickles

    def reference(self) -> IndexReference:
        """In a task: the index of its micro-batch."""
        task = TaskContext.get()
        filled = None if task is None else task.getLocalProperty(self._name)
        if filled is None:
            raise RuntimeError("this job has no index: evaluate a micro-batch inside foreachBatch, in its own thread")
        reference: IndexReference = pickle.loads(base64.b64decode(filled))  # noqa: S301 - from the driver
        return reference


def _items(sequence: Any) -> Iterator[Any]:
    return map(sequence.apply, range(sequence.size()))


def _tree(root: Any) -> Iterator[Any]:
    nodes = [root]
    while nodes:
        yield (node := nodes.pop())
        nodes += _items(node.children())
