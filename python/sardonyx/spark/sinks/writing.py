"""Writing a pipeline's results: idempotently where the format allows it, and never over another job's."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from functools import partial

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import Matcher
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.schemas import JOINED_IN_FULL, KIND_AND_DUE, UNCERTAINTY, field_types
from sardonyx.spark.settings import FILE_FORMATS, PipelineSettings, SinkSettings, SourceSettings
from sardonyx.spark.sinks.changes import Definition, SchemaMerger, definitions
from sardonyx.spark.sinks.delta import SINGLE_RUN, DeltaTable
from sardonyx.spark.sinks.messages import as_messages, kafka_record_bytes
from sardonyx.spark.sinks.results import SCHEMA_FOLDER, Owner, outcome_rows, store_fields, stored_fields
from sardonyx.spark.sinks.rows import EXACT_TIMES
from sardonyx.spark.sinks.run_files import STAGING, RunFiles, exists_error, refuse_foreign
from sardonyx.spark.sources.file_columns import FileColumns
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES
from sardonyx.spark.sources.options import resolved, source_files
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.tables.layouts import DOCUMENTS

__all__ = ["TABLE_ENTRY", "RunDirectory", "Sink", "check_not_source", "open_sink", "open_table", "writer_options"]

_BATCH = re.compile(r"batch_id=(\d+)")
TABLE_ENTRY = re.compile(r"part-.*|[^._].*=.*|_delta_log|_spark_metadata")
"""Entries that show that a directory is a table already."""
_DEFINITION = f"{SCHEMA_FOLDER}/definition.json"
_CHECKPOINT_DEFINITION = "sardonyx-fields.json"
_SHOWN_CHANGES = 3
_PARQUET_OPTIONS = {
    "parquet.page.size.row.check.min": "1",
    "parquet.page.size.row.check.max": "10",
    "parquet.block.size": str(32 * 1024 * 1024),
}
"""By default, Parquet's writer looks at its memory only every 100 to 10,000 rows, and a result can have megabytes."""
_LOG = logging.getLogger("sardonyx")


def open_sink(spark: SparkSession, settings: PipelineSettings, checkpoint: Checkpoint | None) -> Sink:
    """The sink of a run, unchanged.

    Raises `SettingsError` if it holds results that this run neither continues nor may replace, and `AnalysisException`
    if a single run finds results without `sink.overwrite`.
    """
    fields = FileColumns.of(spark, settings).schema(spark, field_types(settings.explosion().schema))
    if settings.with_uncertainty:
        fields = StructType([*UNCERTAINTY, *fields])
    sink = open_table(spark, settings, checkpoint, fields, definitions(settings, settings.typed_fields())[DOCUMENTS])
    taken = map(str.lower, [*fields.names, *sink.field_names])
    sink.has_uncertainty_field = not settings.with_uncertainty and "uncertainty" in taken
    return sink


def open_table(
    spark: SparkSession,
    settings: PipelineSettings,
    checkpoint: Checkpoint | None,
    fields: StructType,
    definition: Definition,
) -> Sink:
    """`open_sink` for rows with some typed columns."""
    sink, directory, table = settings.sink, None, None
    if sink.location is not None and sink.format in ("delta", *FILE_FORMATS):
        directory = HadoopPath(spark, sink.location, sink.options)
        if sink.overwrite:
            check_not_source(spark, settings.source, directory)
        if sink.format == "delta":
            table = DeltaTable(spark, sink, directory)
            if checkpoint is None:
                return _DeltaRun(sink, directory, table)
        elif sink.by_outcome or (checkpoint is not None and sink.path is not None):
            return _BatchDirectories(settings, checkpoint, directory, fields, definition)
        elif checkpoint is None:
            return RunDirectory(sink, directory, fields)
    if checkpoint is None or sink.format in ("console", "noop"):
        return Sink(sink, checkpoint)
    if checkpoint.last_batch < 0:
        has_rows = None  # a writer may not be allowed to read a sink such as Kafka
        if directory is not None:
            has_rows = any(map(TABLE_ENTRY.fullmatch, directory.names())) if table is None else table.has_rows()
        _check_new_stream(settings, checkpoint, has_rows)
    if table is None or directory is None:
        return _connector_stream(settings, checkpoint, definition)
    table.check_version(checkpoint, settings.allow_state_loss)
    if table.exists():  # Delta Lake itself decides which changes of type it accepts
        definition = _continued(settings, directory, definition, lambda: table.rows().columns)
    store = partial(_store_definition, directory, definition)
    return Sink(sink, checkpoint, store if definition.columns else None, definition)


def _connector_stream(settings: PipelineSettings, checkpoint: Checkpoint, definition: Definition) -> Sink:
    """A stream into a sink such as Kafka or JDBC, which has no place for the definition, so the checkpoint keeps it."""
    if checkpoint.last_batch >= 0:
        if (content := checkpoint.folder.read(_CHECKPOINT_DEFINITION)) is None:
            definition = replace(definition, is_enforced=False)
        else:
            stored = Definition.from_json(content, f"{checkpoint.folder}/{_CHECKPOINT_DEFINITION}")
            definition = _confirmed(settings, f"the {settings.sink.format} sink", stored, definition)
    store = partial(checkpoint.folder.write, _CHECKPOINT_DEFINITION, definition.to_json().encode())
    return Sink(settings.sink, checkpoint, store if definition.columns else None, definition)


def _continued(
    settings: PipelineSettings, directory: HadoopPath, new: Definition, stored_columns: Callable[[], list[str]]
) -> Definition:
    """The definition to store for a sink that has rows; raises `SettingsError` for a change that is not confirmed."""
    if (content := directory.read(_DEFINITION)) is None:
        if settings.subscriptions is None:  # no release wrote such a table
            return new
        earlier = [name for name in stored_columns() if name not in JOINED_IN_FULL.names]
        if new.columns and (lost := [name for name in earlier if name not in new.columns]):
            _LOG.warning(
                "the sink %s has the column %r, which new rows lack. If you have changed explode, its rows mix two "
                "meanings", directory, lost[0],
            )  # fmt: skip
        return replace(new, is_enforced=not earlier)
    return _confirmed(
        settings, f"the sink {directory}", Definition.from_json(content, f"{directory}/{_DEFINITION}"), new
    )


def _confirmed(settings: PipelineSettings, sink: str, stored: Definition, new: Definition) -> Definition:
    """Both definitions together; raises `SettingsError` for a change of meaning that is not confirmed."""
    if changes := list(stored.changes(new)):
        more = f"; and {len(changes) - _SHOWN_CHANGES:,} more changes" if len(changes) > _SHOWN_CHANGES else ""
        found = f"the rows in {sink} have another meaning: {'; '.join(changes[:_SHOWN_CHANGES])}{more}"
        if stored.is_enforced and not settings.allow_field_changes:
            raise SettingsError(
                f"{found}. Give a changed field a new name, use a new sink and checkpoint, or set allow_field_changes "
                "(--allow-field-changes) until the next batch is written, to mix both meanings"
            )
        _LOG.warning("%s. Earlier rows stay as they are", found)
    return stored.updated(new)


def _store_definition(directory: HadoopPath, definition: Definition) -> None:
    if definition.columns and directory.read(_DEFINITION) != definition.to_json().encode():
        directory.write(_DEFINITION, definition.to_json())


def _check_new_stream(settings: PipelineSettings, checkpoint: Checkpoint, has_rows: bool | None) -> None:
    start, kind = f"checkpoint {checkpoint.folder} is new, so the stream starts at batch 0", settings.sink.format
    if has_rows and not settings.allow_state_loss:
        raise SettingsError(
            f"{start}, but the {kind} sink has rows already, which it might duplicate. Restore the checkpoint that "
            "wrote them, use another sink, or set allow_state_loss (--allow-state-loss) for one run to append anyway"
        )
    if has_rows is not False:
        _LOG.warning("%s: results that the %s sink has of the same documents are duplicated", start, kind)


def check_not_source(spark: SparkSession, source: SourceSettings, sink: HadoopPath) -> None:
    """The results of an earlier run can be the documents of this run, which must not replace them."""
    if source.format.lower() not in (*FILE_SOURCES, "delta"):
        return
    files = source_files(spark, source)
    if root := files.root or files.option("path"):
        read, written = (resolved(each) for each in (HadoopPath(spark, root, source.options), sink))
        if f"{read}/".startswith(f"{written}/"):
            raise SettingsError(f"sink.overwrite would replace the source, which is in {sink}: use another sink")


def _with_join_columns(fields: StructType, results: DataFrame) -> StructType:
    """The columns to record for `read_results`: the fields, after the further columns of joins that results have."""
    of_joins = [*KIND_AND_DUE, *UNCERTAINTY]
    missing = {*results.columns} - {*fields.names}
    if not any(field.name in missing for field in of_joins):
        return fields
    stored = {field.name: field for field in fields}
    leading = [stored.pop(field.name, field) for field in of_joins if field.name in missing or field.name in stored]
    return StructType([*leading, *stored.values()])


def writer_options(sink: SinkSettings) -> dict[str, str]:
    """The options for Spark's writer."""
    defaults = {"parquet": _PARQUET_OPTIONS, "json": EXACT_TIMES, "xml": EXACT_TIMES}
    return defaults.get(sink.format, {}) | sink.options


class Sink:
    """Any format of Spark: a stream appends to it, and a single run creates it."""

    def __init__(
        self,
        settings: SinkSettings,
        checkpoint: Checkpoint | None,
        store_definition: Callable[[], None] | None = None,
        definition: Definition | None = None,
    ) -> None:
        """A stream with fields has `store_definition`, and its Delta table takes added fields."""
        self._store_definition, self._claimed = store_definition, False
        self._settings = settings
        self._checkpoint = checkpoint
        self.field_names = [] if definition is None else definition.field_names
        """The fields of this run and of the earlier runs of a stream."""
        self.has_uncertainty_field = False
        """Whether a column of the user's has the name `uncertainty`, so that the marks of joins cannot have it."""
        self.oversized_records = 0
        """How many rows of the last batch were too large for Kafka, and became dead letters."""
        self.repeats_replays = settings.format not in ("console", "delta", "noop")
        """Whether a batch that is written again is in the sink twice."""

    def claim(self) -> None:
        """Make sure that the sink is this run's, before a batch is pinned."""
        if self._store_definition is not None and not self._claimed:
            self._store_definition()
            self._claimed = True

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher | None) -> None:  # noqa: ARG002
        """Write the rows of a batch, with the columns of `schemas.JOINED`, perhaps the optional ones, and fields."""
        sink = self._settings
        if sink.format == "console":
            results.write.save(format="noop", mode="append")  # for the counts: `show` stops at the rows it prints
            results.show(**{"truncate": False, **sink.options})  # type: ignore[arg-type]
            return
        if sink.format != "kafka":
            self._save(results, batch_id)
            return
        records = as_messages(results, sink.options).persist()
        try:
            self.oversized_records = records.selectExpr("count_if(is_oversized)").collect()[0][0]
            self._save(records.drop("is_oversized"), batch_id)
        finally:
            records.unpersist()
        if self.oversized_records:
            _LOG.warning(
                "batch %s: dead letters replace %s of its results, because %s",
                batch_id, self.oversized_records, kafka_record_bytes(sink.options)[1],
            )  # fmt: skip

    def _save(self, rows: DataFrame, batch_id: int) -> None:
        sink, writer = self._settings, rows.write
        if self._checkpoint is not None:
            writer = writer.mode("append")
            if sink.format == "delta":
                writer = writer.options(txnAppId=self._checkpoint.stream_id, txnVersion=str(batch_id))
                if self._store_definition or {"due", "uncertainty"} & {*rows.columns}:  # these may come in any batch
                    writer = writer.options(mergeSchema="true")
        writer.format(sink.format).options(**writer_options(sink)).save(sink.path)

    def finish(self, batch_id: int, matcher: Matcher | None, counts: Mapping[str, int]) -> None:
        """Store what is known of a batch once its rows are written."""

    def close(self) -> None:
        """Delete the temporary files of a single run, also after a failure."""


class _DeltaRun(Sink):
    """The Delta table of a single run, whose commit is marked, so that a rerun replaces no rows of others."""

    def __init__(self, settings: SinkSettings, directory: HadoopPath, table: DeltaTable) -> None:
        super().__init__(settings, None)
        self._directory, self._table = directory, table
        if table.exists():
            if not settings.overwrite:
                raise exists_error(directory)
            table.check_replaceable()
        elif settings.overwrite and "_delta_log" not in (names := directory.names()):
            refuse_foreign(directory, names)  # Delta would write beside them, and its VACUUM would delete them

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher | None) -> None:  # noqa: ARG002
        """Create the table, or replace its rows."""
        sink, writer = self._settings, results.write.options(userMetadata=SINGLE_RUN)
        if sink.overwrite:
            writer = writer.mode("overwrite").options(partitionOverwriteMode="static")
            if self._table.exists() and self._table.rows().dtypes != results.dtypes:
                _LOG.warning("the results have other columns than %s, whose schema is replaced", self._directory)
                writer = writer.options(overwriteSchema="true")  # it also drops partitioning and comments
        writer.format("delta").options(**sink.options).save(sink.path)


class RunDirectory(Sink):
    """The files of a single run's results."""

    def __init__(self, settings: SinkSettings, directory: HadoopPath, fields: StructType) -> None:
        super().__init__(settings, None)
        self._directory, self._fields = directory, fields
        self._files = RunFiles(directory, settings.overwrite)
        self._staged: list[str] | None = None

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher | None) -> None:  # noqa: ARG002
        """Write the files with Spark's writer. Earlier results stay until the new results are complete."""
        self._fields = _with_join_columns(self._fields, results)
        options = {name: value for name, value in writer_options(self._settings).items() if name != "path"}
        writer = results.write.format(self._settings.format).options(**options)
        if self._directory.exists():
            writer.save(self._files.stage())
            self._staged = self._files.staged()
        else:
            writer.save(str(self._directory))

    def write_with(self, write: Callable[[str], list[str]]) -> None:
        """Instead of `write`, call a function that writes files into a folder and returns their names."""
        self._staged = write(self._files.stage())

    def finish(self, batch_id: int, matcher: Matcher | None, counts: Mapping[str, int]) -> None:  # noqa: ARG002
        """Record the files, and put them in the place of earlier files."""
        if self._staged is not None:
            self._files.commit(self._staged, lambda: store_fields(self._directory, self._fields))
        else:
            self._files.adopt()
            store_fields(self._directory, self._fields)

    def close(self) -> None:
        """Delete the staged files that are left."""
        self._files.discard()


class _BatchDirectories(Sink):
    """Files in a directory for each batch, which a replay replaces; `results.py` has the layouts."""

    def __init__(
        self,
        settings: PipelineSettings,
        checkpoint: Checkpoint | None,
        directory: HadoopPath,
        fields: StructType,
        definition: Definition,
    ) -> None:
        super().__init__(settings.sink, checkpoint)
        self._directory = directory
        self.repeats_replays = False  # a replay replaces the directory of its batch
        self._owner = self._checked_owner()
        self._fields, self._definition = fields, definition
        if checkpoint is not None and directory.has("batch_id=*"):
            stored, merger = stored_fields(directory), SchemaMerger(str(directory), settings.sink.format)
            self._fields = merger.merge(stored, fields)
            self._definition = _continued(settings, directory, definition, stored.fieldNames)
            self.field_names = self._definition.field_names
            if merger.retyped:
                _LOG.warning(
                    "the type of %s differs between the files in %s: read them with read_results, or with a schema "
                    "that has the wider type, since mergeSchema fails", ", ".join(map(repr, merger.retyped)), directory,
                )  # fmt: skip

    def _checked_owner(self) -> Owner:
        """This run as the owner; raises `SettingsError` unless every batch in the directory is its own."""
        found, names, checkpoint = Owner.of(self._directory), self._directory.names(), self._checkpoint
        batches = [int(batch[1]) for batch in map(_BATCH.fullmatch, names) if batch]
        run, last = None, 0 if found else -1
        if checkpoint is not None:
            # If Spark's offsets were rewound, its next batch replaces one directory and would duplicate any later ones.
            run, last = checkpoint.stream_id, min(checkpoint.last_batch, checkpoint.logs.last_planned() + 1)
        # A directory keeps its layout, because Spark cannot read a mix of both.
        by_outcome = found.by_outcome if found else self._settings.by_outcome
        if batches and found is None:
            by_outcome = self._directory.has(f"batch_id={min(batches)}/{{outcome=*,_manifest.json}}")
        if not batches:
            if taken := [name for name in names if TABLE_ENTRY.fullmatch(name)]:
                raise self._refusal(f"another table ({min(taken)})", "use an empty directory")
            if DOCUMENTS in names and self._directory.exists(f"{DOCUMENTS}/{SCHEMA_FOLDER}"):
                raise self._refusal("the tables of a pipeline without subscriptions", "use an empty directory")
        elif last < 0 or (found is not None and found.run != run):
            raise self._refusal("results of another run", "use the checkpoint that wrote them, or an empty directory")
        elif max(batches) > last:
            raise self._refusal(
                f"results up to batch {max(batches)}, but the checkpoint ends at batch {last}",
                "use the checkpoint that wrote them, or move the later batches away",
            )
        elif found is not None and found.format != self._settings.format:
            raise self._refusal(f"{found.format} files", f"keep sink.format {found.format}, or use an empty directory")
        elif checkpoint is None and not self._settings.overwrite:
            raise exists_error(self._directory)
        return Owner(run, self._settings.format, by_outcome)

    def _refusal(self, held: str, remedy: str) -> SettingsError:
        return SettingsError(f"the sink {self._directory} holds {held}: {remedy}")

    def claim(self) -> None:
        """Mark the directory on the first call; raises `SettingsError` if another pipeline has taken it."""
        found = Owner.of(self._directory)
        if self._claimed and found == self._owner:
            return
        self._owner, self._claimed = self._checked_owner(), True
        if self._checkpoint is not None:
            _store_definition(self._directory, self._definition)
            store_fields(self._directory, self._fields)
        if found != self._owner:
            self._owner.mark(self._directory)

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher | None) -> None:
        """Write or replace the directory of a batch."""
        if Owner.of(self._directory) != self._owner:
            raise self._refusal("the marker of another running pipeline", "give each pipeline its own sink")
        if (fields := _with_join_columns(self._fields, results)) != self._fields:
            self._fields = fields
            if self._checkpoint is not None:
                store_fields(self._directory, fields)
        writer, name = results.write, f"batch_id={batch_id}"
        if self._owner.by_outcome and matcher is not None:
            # A single run replaces results that no replay would bring back, so they stay until `finish`.
            writer, name = outcome_rows(results, matcher.generation.number).write.partitionBy("outcome"), STAGING
        writer = writer.options(**writer_options(self._settings)).option("partitionOverwriteMode", "static")
        writer.save(f"{self._directory}/{name}", self._settings.format, "overwrite")

    def finish(self, batch_id: int, matcher: Matcher | None, counts: Mapping[str, int]) -> None:
        """In the layout by outcome, write the manifest and the refused subscriptions, and publish the batch."""
        if not self._owner.by_outcome or matcher is None:
            return
        generation = {"generation": matcher.generation.number}
        refused = f"refused/generation={matcher.generation.number}.jsonl"
        if matcher.refused and (self._checkpoint is None or not self._directory.has(refused)):
            rows = ({"outcome": "dead_letter", **generation, **asdict(letter)} for letter in matcher.refused)
            self._directory.write(refused, "".join(f"{json.dumps(row)}\n" for row in rows))
        manifest = {"batch_id": batch_id, **generation, "counts": counts}
        self._directory.write(f"{STAGING}/_manifest.json", json.dumps(manifest))
        self._directory.delete(f"batch_id={batch_id}")
        self._directory.move(STAGING, f"batch_id={batch_id}")
        if self._checkpoint is None:
            store_fields(self._directory, self._fields)
