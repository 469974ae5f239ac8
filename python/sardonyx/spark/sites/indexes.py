"""A changing broker as Spark's tasks get it: a saved index, and a broadcast of its recent edits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyspark.sql import SparkSession

from sardonyx.broker import Broker
from sardonyx.generations import clean, publish_generation
from sardonyx.routing.history import History
from sardonyx.routing.versions import Versions
from sardonyx.settings import Limits
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.system.storage import Location

if TYPE_CHECKING:
    from pyspark import Broadcast

__all__ = ["LatestHistory", "LatestIndex"]


class LatestIndex:
    """Publishes the generations of a broker in a folder. Not thread-safe."""

    def __init__(self, broker: Broker, folder: Location, limits: Limits) -> None:
        self._broker, self._folder, self._limits = broker, folder, limits
        self._latest: tuple[int, ShippedIndex] | None = None

    def shipped(self) -> ShippedIndex:
        """The broker as it is now; saved again only after a change. Raises `OSError`."""
        generation = self._broker.generation
        if self._latest is None or self._latest[0] != generation:
            published = publish_generation(self._broker, self._folder)
            self._latest = (generation, ShippedIndex(published, self._limits, transient=True))
            clean(self._folder)
        return self._latest[1]


class LatestHistory:
    """Broadcasts the edits of a site's transformations. For one thread, between its jobs."""

    def __init__(self, spark: SparkSession, versions: Versions) -> None:
        self._spark, self._versions = spark, versions
        self._history: History | None = None
        self._broadcast: Broadcast[History] | None = None

    def shipped(self) -> Broadcast[History] | None:
        """None if the history is empty. Call it after `LatestIndex.shipped`, so that it has the index's edits."""
        history = self._versions.history()
        if history is not self._history:
            if self._broadcast is not None:
                self._broadcast.destroy()
                self._broadcast = None
            if history.edits or history.gap:
                self._broadcast = self._spark.sparkContext.broadcast(history)
            self._history = history
        return self._broadcast
