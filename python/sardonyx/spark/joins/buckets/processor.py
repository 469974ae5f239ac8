"""The stateful operator of a stream, whose keys are buckets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pandas as pd
from pyspark import TaskContext
from pyspark.sql.streaming.stateful_processor import StatefulProcessor, StatefulProcessorHandle

from sardonyx.spark.joins.buckets.segments import STATE_NAME, BucketState, scratch_directory
from sardonyx.spark.jvm.slot import Slot

__all__ = ["BucketProcessor"]


class BucketProcessor(StatefulProcessor):
    """Runs the `BucketTask` in a slot."""

    def __init__(self, slot: Slot) -> None:
        self._slot = slot

    def init(self, handle: StatefulProcessorHandle) -> None:
        """Declare the state; its name and types are part of the checkpoint."""
        self._store = handle.getMapState(STATE_NAME, "name string", "content binary")

    def handleInputRows(self, key: Any, rows: Iterator[pd.DataFrame], timerValues: Any) -> Iterator[pd.DataFrame]:  # noqa: N802, N803, ARG002
        """Join the packets of one bucket."""
        label, task = int(key[0]), TaskContext.get()
        query = (task and task.getLocalProperty("sql.streaming.queryId")) or self._slot.name
        state = BucketState(self._store, scratch_directory() / "sardonyx-segments" / f"{query}.{label}")
        packets = (packet for frame in rows for packet in frame.itertuples(index=False, name=None))
        for packet in self._slot.value().join(label, packets, state):
            yield pd.DataFrame([packet], columns=["label", "kind", "content"])

    def close(self) -> None:
        """Nothing outlives a bucket's batch."""
