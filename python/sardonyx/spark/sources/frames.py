"""Running a plan on Spark, through interfaces that Spark Connect has too."""

from __future__ import annotations

import logging
import pickle
import re
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.accumulators import ArrowFunction, logging_on_driver
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.portability import is_connect
from sardonyx.spark.sources.planning import Cluster, plan_tasks, run_here
from sardonyx.spark.sources.reader import Split, SplitReader
from sardonyx.spark.task_overhead import reduce_task_overhead, reusing_batch_memory

__all__ = ["EXPANSION", "SplitFunction", "expansion", "map_in_workers", "over_splits", "run_lookups", "size_hint"]

type SplitFunction = Callable[[Iterator[Split]], Iterator[pa.RecordBatch]]

_DRIVER_LOOKUPS = 32
EXPANSION = 16
"""The assumed growth of data by decompression, and by notifications. Too low a guess makes Spark broadcast a large
result and run out of memory, whereas adaptive execution corrects too high a guess."""
_COMPRESSED = (".gz", ".gzip", ".tgz", ".zip", ".zst", ".zstd", ".bz2", ".xz", ".parquet")
_BYTES_PER_ROW = 32
"""Gives an estimate of two to four times the input, which Spark reduces when a query selects some of the columns."""
_BYTE_SIZE = re.compile(r"\s*([0-9]+)([kmgtp]?)")
_LOG = logging.getLogger("sardonyx")


def size_hint(growth: int) -> str:
    """A null column in SQL. Spark scales its estimate of a plan by the rows' width, with 100 bytes for each binary."""
    return f"CAST(NULL AS array<struct<{', '.join(f'b{number}: binary' for number in range(growth))}>>) AS size_hint"


def expansion(files: Sequence[Sequence[Any]]) -> int:
    """The assumed ratio of content to stored bytes, for pairs of a path and a size."""
    compressed = sum(size for path, size in files if path.lower().endswith(_COMPRESSED))
    return 1 + (EXPANSION - 1) * compressed // max(sum(size for _, size in files), 1)


def over_splits(
    spark: SparkSession,
    files: Sequence[Split],
    reader: SplitReader,
    function: SplitFunction,
    schema: StructType,
    growth: int,
) -> DataFrame:
    """The rows that a function makes of each task of `plan_tasks`. To cut large files, this call runs a job."""
    size = _BYTE_SIZE.match(str(spark.conf.get("spark.sql.files.maxPartitionBytes")).lower())
    task_bytes = max(int(size[1]) << 10 * "bkmgtp".index(size[2]), 1) if size else 1 << 27
    cluster = Cluster(_slots(spark), task_bytes, partial(_run_tasks, spark), partial(run_lookups, spark))
    tasks = plan_tasks(files, reader, cluster, _LOG.warning)
    # Every worker gets the whole plan, which may have a million files, and unpacks only the splits of its task.
    packed = [_packed(list(zip(*splits, strict=True))) for splits in tasks]
    # Spark chooses joins by the size that it derives from this range, and assumes that the filter keeps all rows.
    bits = (sum(file.size for file in files) // (_BYTES_PER_ROW * max(len(tasks), 1))).bit_length()
    starts = spark.range(0, len(tasks) << bits, 1, max(len(tasks), 1)).where(f"(id & {(1 << bits) - 1}) = 0")
    hint = size_hint(growth * expansion([(file.path, file.size) for file in files]))
    numbers = starts.selectExpr(f"shiftright(id, {bits}) AS id", hint)
    return map_in_workers(numbers, partial(_work_on, packed, function), schema)


def map_in_workers(frame: DataFrame, function: ArrowFunction, schema: StructType) -> DataFrame:
    """`mapInArrow` of a function whose warnings reach the driver."""
    return frame.mapInArrow(for_workers(logging_on_driver(partial(_in_task, function), frame.sparkSession)), schema)


def run_lookups(spark: SparkSession, functions: Sequence[Callable[[], Any]]) -> Sequence[Any]:
    """Call functions that read metadata. A client of Spark Connect may not see the files, so it asks the workers."""
    if len(functions) <= (0 if is_connect(spark) else _DRIVER_LOOKUPS):
        return run_here(functions)
    return _run_tasks(spark, functions, len(functions) // _DRIVER_LOOKUPS + 1)


def _run_tasks(spark: SparkSession, functions: Sequence[Callable[[], Any]], partitions: int | None = None) -> list[Any]:
    numbers = spark.range(0, len(functions), 1, partitions or max(len(functions), 1))
    call = partial(_call, [_packed(function) for function in functions])
    with described("inspecting files", spark):
        rows = map_in_workers(numbers, call, StructType().add("result", "binary")).collect()
    outcomes = [_unpacked(row[0]) for row in rows]
    if errors := [error for _, error in outcomes if error is not None]:
        raise errors[0]
    return [result for result, _ in outcomes]


def _slots(spark: SparkSession) -> int:
    if given := spark.conf.get("spark.sql.files.minPartitionNum", None):
        return int(given)
    if is_connect(spark):  # a range has a partition for each core
        partitions = spark.range(1 << 16).selectExpr("spark_partition_id() AS number")
        return int(partitions.selectExpr("max(number) + 1").collect()[0][0])
    return spark.sparkContext.defaultParallelism


def _packed(value: object) -> bytes:
    return zlib.compress(pickle.dumps(value), 1)


def _unpacked(data: bytes) -> Any:
    return pickle.loads(zlib.decompress(data))  # noqa: S301  # only this job's driver and workers write the data


def _in_task(function: ArrowFunction, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    reduce_task_overhead()
    with reusing_batch_memory():
        yield from function(batches)


def _numbers(batches: Iterable[pa.RecordBatch]) -> Iterator[int]:
    return (number for batch in batches for number in batch["id"].to_pylist())


def _work_on(
    packed: Sequence[bytes], work: SplitFunction, batches: Iterable[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    for number in _numbers(batches):
        yield from work(map(Split, *_unpacked(packed[number]), strict=False))


def _call(functions: Sequence[bytes], batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """A row for each function: its result, or the mistake of the user's that it has found."""
    for number in _numbers(batches):
        outcome: tuple[Any, Exception | None]
        try:
            outcome = _unpacked(functions[number])(), None
        except (FileNotFoundError, SettingsError) as error:
            outcome = None, error
        yield pa.record_batch({"result": [_packed(outcome)]})
