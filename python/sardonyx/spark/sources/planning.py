"""Dividing files among tasks: large files are cut, and small files share a task."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from math import ceil
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx.inputs.files import Warn
from sardonyx.inputs.ranges import DumpFile, RunTasks, plan_ranges
from sardonyx.inputs.rows import RowGroups, is_parquet
from sardonyx.spark.sources.reader import Split, SplitReader
from sardonyx.spark.sources.storage import LocalStorage, Storage

__all__ = ["Cluster", "plan_tasks", "run_here"]

_LOCAL_OPEN_BYTES, _REMOTE_OPEN_BYTES = 4 * 1024, 256 * 1024
"""The cost of opening a file, as the number of bytes that could be read in that time."""
_LEAST_TASK_BYTES = 1024 * 1024
_LEAST_RANGE_BYTES = 32 * 1024 * 1024
"""A smaller dump is read in less time than the job that would verify its cuts."""
_RANGE_FACTOR = 8
"""Ranges may be so many times as large as other tasks: all but the last range of a dump are scanned beforehand."""


def run_here(functions: Sequence[Callable[[], Any]]) -> list[Any]:
    """`RunTasks` in this process."""
    return [function() for function in functions]


class Cluster(NamedTuple):
    """The Spark settings that the planner needs."""

    slots: int
    """How many tasks run at once."""
    task_bytes: int
    """The most bytes that a task should read."""
    run_tasks: RunTasks = run_here
    run_lookups: RunTasks = run_here
    """For functions that read only metadata."""


def plan_tasks(splits: Sequence[Split], reader: SplitReader, cluster: Cluster, warn: Warn) -> list[list[Split]]:
    """The splits of each task, in the order of the given whole files. No task is empty."""
    open_bytes = _LOCAL_OPEN_BYTES if isinstance(reader.storage, LocalStorage) else _REMOTE_OPEN_BYTES
    total = sum(split.size for split in splits) + open_bytes * len(splits)
    task_bytes = max(_share(total, cluster.slots, cluster.task_bytes), min(_LEAST_TASK_BYTES, cluster.task_bytes))
    large = [split for split in splits if split.size > task_bytes]
    tables = [split for split in large if reader.is_table(split) and is_parquet(split.name)]
    lookups = [partial(_cut_table, reader.storage, split, task_bytes) for split in tables]
    parts = dict(zip(tables, cluster.run_lookups(lookups), strict=True))
    if reader.reader.record is not None and reader.reader.by_offset and cluster.slots > 1:
        share = _share(total, cluster.slots, _RANGE_FACTOR * cluster.task_bytes)
        range_bytes = max(share, min(_LEAST_RANGE_BYTES, cluster.task_bytes))
        dumps = [split for split in large if split.size > range_bytes and not reader.is_table(split)]
        parts |= zip(dumps, _cut_dumps(dumps, reader, range_bytes, cluster, warn), strict=True)
    if parts:
        splits = list(chain.from_iterable(parts.get(split) or [split] for split in splits))
    spans = _even_spans([split.size + open_bytes for split in splits], ceil(total / task_bytes))
    return [list(splits[span.start : span.stop]) for span in spans]


def _share(total: int, slots: int, most_bytes: int) -> int:
    """The bytes of equal tasks that leave no slot idle in their last round."""
    rounds = max(ceil(total / (slots * most_bytes)), 1)
    return ceil(total / (slots * rounds))


def _even_spans(weights: Sequence[int], count: int) -> list[range]:
    """At most `count` consecutive ranges of items, of about equal weight.

    >>> _even_spans([1, 1, 1, 1, 8], 3)
    [range(0, 4), range(4, 5)]
    """
    total, before, starts = sum(weights) + 1, 0, dict[int, int]()
    for position, weight in enumerate(weights):
        starts.setdefault((before + weight // 2) * count // total, position)
        before += weight
    bounds = [*starts.values(), len(weights)]
    return list(map(range, bounds, bounds[1:], strict=False))


def _cut_table(storage: Storage, split: Split, task_bytes: int) -> list[Split]:
    """The parts of a Parquet file; none if it is to be read whole."""
    import pyarrow.parquet  # slow to import

    try:
        version = storage.version(split.path)
        with storage.open(split.path) as file:
            metadata = pyarrow.parquet.read_metadata(file)
    except OSError, pa.ArrowException:  # the task that reads the file reports it
        return []
    groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
    sizes, parts, first_row = [group.total_byte_size + 1 for group in groups], [], 1
    total = sum(sizes)
    for span in _even_spans(sizes, ceil(split.size / task_bytes)):
        rows = range(first_row, first_row + sum(groups[number].num_rows for number in span))
        size = split.size * sum(sizes[span.start : span.stop]) // total
        parts.append(split._replace(size=size, version=version, part=RowGroups(span, rows)))
        first_row = rows.stop
    return parts if len(parts) > 1 else []


def _cut_dumps(
    dumps: Sequence[Split], reader: SplitReader, range_bytes: int, cluster: Cluster, warn: Warn
) -> list[list[Split]]:
    """The parts of each dump; none for a dump that is to be read whole."""
    dumps = cluster.run_lookups([partial(_with_version, reader.storage, split) for split in dumps])
    files = [DumpFile(split.name, split.size, partial(reader.storage.open, split.path)) for split in dumps]
    planned = plan_ranges(files, reader.reader, range_bytes, cluster.run_tasks, warn)
    return [
        [split._replace(size=part.end - part.start, part=part) for part in ranges]
        for split, ranges in zip(dumps, planned, strict=True)
    ]


def _with_version(storage: Storage, split: Split) -> Split:
    try:
        version = storage.version(split.path)
    except OSError:  # the file stays whole, and the task that reads it reports the error
        return split._replace(size=0)
    return split._replace(size=version[0], version=version)
