"""Parquet files that the Python workers write, so that no value passes through the JVM.

Each attempt of a task writes files with new names, and returns these names as its result. Spark hands the driver the
result of one successful attempt for each task, and `RunFiles` commits only the files in these results.
"""

from __future__ import annotations

import json
import logging
import posixpath
import tempfile
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from pathlib import Path

import pyarrow as pa
import pyspark
from pyarrow import fs
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.spark.jvm.hadoop import HadoopPath, given_settings
from sardonyx.spark.settings import SinkSettings
from sardonyx.spark.sources.access import direct_storage
from sardonyx.spark.sources.files import TaskInput, Work
from sardonyx.spark.sources.storage import LocalStorage, Storage
from sardonyx.tables.layouts import NamedRows
from sardonyx.tables.writing import table_files

__all__ = ["MapDocuments", "ParquetOutput", "RowTask", "storage_for_workers"]

type RowTask = Callable[[TaskInput, Counter[str]], Iterator[NamedRows]]
"""Makes rows of a task's documents, and adds to the task's counts."""
type MapDocuments = Callable[[Work, StructType], DataFrame]
"""Applies a function to the documents of each task."""

_FILE_BYTES = 512 * 1024 * 1024
"""A task begins new files after rows of this size, because remote files wait on its disk until they are complete."""
_WRITER_SETTINGS = (
    "spark.sql.files.maxRecordsPerFile",
    "spark.sql.parquet.compression.codec",
    "spark.sql.parquet.outputTimestampType",
    "spark.sql.parquet.writeLegacyFormat",
    "spark.sql.sources.commitProtocolClass",
)
_LOG = logging.getLogger("sardonyx")


def storage_for_workers(spark: SparkSession, sink: SinkSettings) -> Storage | None:
    """The storage of a Parquet sink, or None if it needs Spark's writer, or the user has configured that writer."""
    if (
        sink.format != "parquet"
        or sink.location is None
        or any(name != "path" and not name.startswith("fs.") for name in sink.options)
        or any(spark.conf.get(name, None) is not None for name in _WRITER_SETTINGS)
        or given_settings(spark, sink.options, "parquet.")  # such as encryption
    ):
        return None
    return direct_storage(spark, str(HadoopPath(spark, sink.location, sink.options)), sink.options)


@dataclass(frozen=True, slots=True)
class ParquetOutput:
    """Writes each table into the subfolder of its name, which may be empty. Picklable."""

    storage: Storage
    folder: str
    schemas: Mapping[str, pa.Schema]

    def run(self, over_documents: MapDocuments, task: RowTask, counts: Counter[str]) -> list[str]:
        """Run the job, and add to the `counts`. Returns the files to commit, at least one for each table."""
        files: list[str] = []
        for row in over_documents(partial(self._attempt, task), StructType().add("result", "string")).collect():
            task_files, task_counts = json.loads(row[0])
            files += task_files
            counts.update(task_counts)
        filled = set(map(posixpath.dirname, files))
        empty = {name: schema for name, schema in self.schemas.items() if name not in filled}
        return files + replace(self, schemas=empty).write((name, empty[name].empty_table()) for name in empty)

    def _attempt(self, task: RowTask, documents: TaskInput) -> Iterator[pa.RecordBatch]:
        counts: Counter[str] = Counter()
        files = self.write(task(documents, counts))
        yield pa.record_batch({"result": [json.dumps([files, counts])]})

    def write(self, parts: Iterable[NamedRows]) -> list[str]:
        """Write rows into new files, and return their names below the folder. Raises `OSError`."""
        remaining = iter(parts)
        return [file for first in remaining for file in self._write_files(chain([first], remaining))]

    def _write_files(self, parts: Iterator[NamedRows]) -> list[str]:
        """Write at most one file for each table. It leaves the `parts` after `_FILE_BYTES` unread."""
        context = pyspark.TaskContext.get()
        base = f"part-{context.partitionId() if context else 0:05}-{uuid.uuid4().hex}.snappy.parquet"
        (filesystem, folder), is_local = self.storage.arrow(self.folder), isinstance(self.storage, LocalStorage)
        files, size = set(), 0
        with nullcontext(folder) if is_local else tempfile.TemporaryDirectory(prefix="sardonyx-") as local:
            paths = {name: Path(local, name, base) for name in self.schemas}
            with table_files(paths, self.schemas, _LOG.warning) as write:
                for name, rows in parts:
                    write([(name, rows)])
                    files.add(posixpath.join(name, base))
                    size += rows.nbytes
                    if size >= _FILE_BYTES:
                        break
            for file in () if is_local else files:
                fs.copy_files(f"{local}/{file}", f"{folder}/{file}", fs.LocalFileSystem(), filesystem)
        return sorted(files)
