"""Carrying the state of a running join from the hash buckets to the serial bucket, when it gets a publisher.

A bucket can read only its own part of Spark's state store. So before the batch runs, a separate job reads the state
that the last batch committed, through Spark's data source for state, and the driver broadcasts the join's units.
"""

from __future__ import annotations

import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyspark.sql import SparkSession

from sardonyx.spark.joins.buckets.segments import STATE_NAME, BucketState, scratch_directory
from sardonyx.spark.joins.buckets.task import SERIAL, BucketTask
from sardonyx.spark.jvm.queries import Execution

if TYPE_CHECKING:
    from pyspark import Broadcast

__all__ = ["carried_segments"]


def carried_segments(
    spark: SparkSession, batch_id: int, task: BucketTask, moved: list[str]
) -> tuple[Broadcast[bytes], ...]:
    """Inside `foreachBatch`: segments with the state that the `moved` joins had before this batch."""

    def carry(rows: Iterable[Any]) -> Iterator[bytes]:
        with tempfile.TemporaryDirectory(dir=scratch_directory()) as folder:
            stores: dict[int, _Spool] = defaultdict(lambda: _Spool(Path(folder)))
            for label, name, content in rows:
                stores[label].updateValue((name,), (content,))
            for label, store in stores.items():
                yield from task.carry(BucketState(store, Path(folder) / str(label)), moved)

    context = spark.sparkContext
    checkpoint = Execution.with_id(spark, str(context.getLocalProperty("sql.streaming.queryId"))).checkpoint()
    state = spark.read.format("statestore").options(stateVarName=STATE_NAME, batchId=batch_id - 1).load(checkpoint)
    pieces = state.selectExpr("key.label", "user_map_key.name", "user_map_value.content").where(f"label != {SERIAL}")
    return tuple(map(context.broadcast, pieces.rdd.mapPartitions(carry).toLocalIterator()))


class _Spool:
    """A `segments.Store` in files, because a bucket's state need not fit into memory."""

    def __init__(self, folder: Path) -> None:
        self._folder = Path(tempfile.mkdtemp(dir=folder))

    def containsKey(self, key: tuple[str]) -> bool:  # noqa: N802
        return self._file(key).exists()

    def getValue(self, key: tuple[str]) -> tuple[bytes] | None:  # noqa: N802
        return (self._file(key).read_bytes(),) if self.containsKey(key) else None

    def updateValue(self, key: tuple[str], value: tuple[bytes]) -> None:  # noqa: N802
        self._file(key).write_bytes(value[0])

    def removeKey(self, key: tuple[str]) -> None:  # noqa: N802
        self._file(key).unlink()

    def _file(self, key: tuple[str]) -> Path:
        return self._folder / key[0].replace("/", ".")
