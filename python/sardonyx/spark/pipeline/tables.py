"""The sink of a pipeline without subscriptions: a folder for each table of `sardonyx convert`."""

from __future__ import annotations

import json
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial

import pyarrow as pa
from pyspark import StorageLevel
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.pipeline.advice import DocumentAdvice
from sardonyx.spark.schemas import FILE_PATH, arrow_type, field_types
from sardonyx.spark.settings import FILE_FORMATS, PipelineSettings
from sardonyx.spark.sinks.changes import definitions
from sardonyx.spark.sinks.parquet import MapDocuments, ParquetOutput, RowTask, storage_for_workers
from sardonyx.spark.sinks.results import FIELDS_FILE, store_fields
from sardonyx.spark.sinks.run_files import RunFiles, in_parallel
from sardonyx.spark.sinks.writing import TABLE_ENTRY, Sink, check_not_source, open_table, writer_options
from sardonyx.spark.sources.documents import check_payload, file_reader
from sardonyx.spark.sources.file_columns import FileColumns
from sardonyx.spark.sources.files import FileSource, TaskInput, Work
from sardonyx.spark.sources.frames import map_in_workers
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.tasks.results import TABLE_COUNTS, TableTask, runs_of
from sardonyx.tables.converter import Converter
from sardonyx.tables.layouts import DEAD_LETTERS, Layout, LinkedTables, OneTable

__all__ = ["TableLoader"]

_PACKED = StructType().add("name", "string").add("content", "binary")
"""Rows of a table as a message of Arrow. The last row of a task has no name, and holds its counts and tables."""
_MESSAGE_BYTES = 4 * 1024 * 1024
_LOG = logging.getLogger("sardonyx")


class TableLoader:
    """Parses the documents of each batch once, and writes all tables. Not thread-safe."""

    repeats_replays = False
    """As for a `Sink`. Each table takes a batch only once."""

    def __init__(
        self,
        spark: SparkSession,
        settings: PipelineSettings,
        checkpoint: Checkpoint | None,
        direct: FileSource | None,
        findings: DocumentAdvice,
    ) -> None:
        """Writes nothing; raises the errors of `open_sink`."""
        fields, sink = settings.typed_fields(), settings.sink
        assert fields is not None
        self._sink, self._direct, self._findings = sink, direct, findings
        self._converter = partial(Converter, fields, _layout(settings, fields), file_reader(settings, spark))
        self._schemas = self._converter(datetime.now(UTC)).schemas
        self._file_columns = FileColumns.of(spark, settings)
        self._paths = [pa.field(FILE_PATH, pa.string())] * settings.source._has_paths
        self._types = {
            name: self._file_columns.schema(spark, field_types(kind)) for name, kind in self._schemas.items()
        }
        self._directory = None if sink.location is None else HadoopPath(spark, sink.location, sink.options)
        self._files: RunFiles | None = None
        """The files of a single run. Otherwise each table has one of the `_sinks`."""
        self._staged: list[str] = []
        self._sinks: dict[str, Sink] = {}
        self._has_written = False
        if self._directory is not None:
            if sink.overwrite:
                check_not_source(spark, settings.source, self._directory)
            if checkpoint is None and sink.format in FILE_FORMATS:
                self._files = RunFiles(self._directory, sink.overwrite)
                return
            self._check_entries(self._directory)
        options = {name: value for name, value in sink.options.items() if name != "path"}
        defined = definitions(settings, fields)
        for name, columns in self._types.items():
            path = None if self._directory is None else f"{self._directory}/{name}"
            of_table = settings.model_copy(update={"sink": sink.model_copy(update={"path": path, "options": options})})
            self._sinks[name] = open_table(spark, of_table, checkpoint, columns, defined[name])

    def _check_entries(self, directory: HadoopPath) -> None:
        names = sorted(set(directory.names()) - self._types.keys())
        if taken := next(filter(TABLE_ENTRY.fullmatch, names), None):
            raise SettingsError(f"the sink {directory} holds another table ({taken}): use an empty directory")
        if other := next((name for name in names if not name.startswith(("_", "."))), None):
            _LOG.warning("the sink %s also holds %s, which is no table of these fields, and stays", directory, other)

    def claim(self) -> None:
        """Make sure that the tables are this run's, before a batch is pinned."""
        for sink in self._sinks.values():
            sink.claim()

    def write(self, rows: DataFrame, batch_id: int, arrival: datetime) -> dict[str, int]:
        """Write the tables for the rows of a source, and return the counts. A single run then needs `commit`."""
        over_documents = partial(_map_documents if self._direct is None else self._direct.map, rows)
        task = TableTask(self._converter(arrival), self._findings.collector)
        counts = Counter(dict.fromkeys(TABLE_COUNTS, 0))
        if self._files is None:
            self._write_with_spark(over_documents, task, counts, partial(self._append, batch_id))
        elif not self._paths and (storage := storage_for_workers(rows.sparkSession, self._sink)) is not None:
            self._staged = ParquetOutput(storage, self._files.stage(), self._schemas).run(over_documents, task, counts)
        else:
            self._write_with_spark(over_documents, task, counts, partial(self._stage, self._files, self._files.stage()))
        self._has_written, totals = True, dict(counts)
        self._findings.end_batch(totals)
        return totals

    def _write_with_spark(
        self, over_documents: MapDocuments, task: RowTask, counts: Counter[str], save: Callable[[str, DataFrame], None]
    ) -> None:
        """Spark writes one table in each job, so the rows of all tables wait on the executors' disks."""
        types = {name: field_types(pa.schema([*schema, *self._paths])) for name, schema in self._schemas.items()}
        schemas = {name: pa.schema(arrow_type(columns)) for name, columns in types.items()}
        packed = over_documents(partial(_pack, task, schemas), _PACKED).persist(StorageLevel.DISK_ONLY)
        try:
            filled: set[str] = set()
            for row in packed.where("name IS NULL").collect():
                tables, task_counts = json.loads(row.content)
                filled.update(tables)
                counts.update(task_counts)
            # Children are stored before their parents, so that a crash leaves no invoice without its lines or errors.
            for name, columns in types.items() if self._directory is None else reversed(types.items()):
                # The first batch of a run creates the tables, and only that batch can replace an earlier attempt.
                if name in filled or not self._has_written:
                    messages = packed.where(sf.col("name") == name)
                    table = map_in_workers(messages, partial(_unpack, schemas[name]), columns)
                    table = self._file_columns.add(table, str(name == DEAD_LETTERS))
                    save(name, table if name in filled else table.limit(0))
        finally:
            packed.unpersist()

    def _append(self, batch_id: int, name: str, table: DataFrame) -> None:
        self._sinks[name].write(table, batch_id, None)

    def _stage(self, files: RunFiles, folder: str, name: str, table: DataFrame) -> None:
        options = {option: value for option, value in writer_options(self._sink).items() if option != "path"}
        table.write.options(**options).save(f"{folder}/{name}", self._sink.format)
        self._staged += files.staged(name)

    def commit(self) -> None:
        """Make the files of a single run visible."""
        if self._files is not None and self._directory is not None:
            self._files.commit(self._staged, partial(self._store_schemas, self._directory))

    def _store_schemas(self, directory: HadoopPath) -> None:
        store_fields(directory, StructType())  # the tables may replace results that had fields
        in_parallel(lambda name: directory.write(f"{name}/{FIELDS_FILE}", self._types[name].json()), self._types)

    def close(self) -> None:
        """Delete the temporary files of a single run, also after a failure."""
        if self._files is not None:
            self._files.discard()


def _layout(settings: PipelineSettings, fields: Fields) -> Layout:
    """The tables that the fields become."""
    if not settings.linked:
        return OneTable(fields, settings._free_names().explode)
    tables = LinkedTables(fields, settings.source.record)
    if settings.source.record_ids == "number" and (without_keys := LinkedTables(fields)).schemas != tables.schemas:
        _LOG.warning("the tables lack file_id and file_offset: set source.record_ids (--record-ids) to offset")
        return without_keys
    return tables


def _map_documents(documents: DataFrame, work: Work, schema: StructType) -> DataFrame:
    """`FileSource.map` for the documents of a `PipelineSource`."""
    check_payload(documents)
    columns = [
        "document_id",
        "payload",
        "string(NULL) AS stream",
        *{"error", FILE_PATH}.intersection(documents.columns),
    ]
    paths = list[str]() if FILE_PATH in columns else None  # each task gets its own copy
    rows = documents.selectExpr(*columns)
    return map_in_workers(rows, lambda batches: work(TaskInput(runs_of(batches, paths), paths)), schema)


def _pack(task: RowTask, schemas: Mapping[str, pa.Schema], documents: TaskInput) -> Iterator[pa.RecordBatch]:
    counts: Counter[str] = Counter()
    tables, schema = set(), pa.schema(arrow_type(_PACKED))
    for name, rows in task(documents, counts):
        tables.add(name)
        message_rows = max(len(rows) * _MESSAGE_BYTES // max(rows.nbytes, 1), 1)
        for batch in rows.cast(schemas[name]).to_batches(message_rows):
            yield pa.record_batch([[name], [batch.serialize().to_pybytes()]], schema=schema)
    yield pa.record_batch([[None], [json.dumps([sorted(tables), counts]).encode()]], schema=schema)


def _unpack(schema: pa.Schema, packed: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    return (pa.ipc.read_record_batch(message.as_buffer(), schema) for batch in packed for message in batch["content"])
