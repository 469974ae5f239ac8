"""Writing a pipeline's results: idempotently where the format allows it, and never over another job's."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict

from pyspark.errors import AnalysisException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import Matcher
from sardonyx.spark.hadoop import HadoopPath
from sardonyx.spark.inputs.listing import FILE_SOURCES
from sardonyx.spark.pipeline.delta import SINGLE_RUN, DeltaTable
from sardonyx.spark.pipeline.location import resolved, source_files
from sardonyx.spark.pipeline.messages import as_messages, kafka_record_bytes
from sardonyx.spark.pipeline.results import Owner, outcome_rows, store_fields, stored_fields
from sardonyx.spark.pipeline.rows import EXACT_TIMES
from sardonyx.spark.pipeline.settings import FILE_FORMATS, PipelineSettings, SinkSettings, SourceSettings
from sardonyx.spark.schemas import KIND_AND_DUE, UNCERTAINTY, field_types
from sardonyx.spark.streams.checkpoint import Checkpoint

__all__ = ["Sink", "open_sink"]

_BATCH = re.compile(r"batch_id=(\d+)")
_STAGING = "_sardonyx-staging"
_TABLE = re.compile(r"part-.*|[^._].*=.*|_delta_log|_spark_metadata")
"""Entries that show that a directory is a table already."""
_RUN_FILES = "_SARDONYX_FILES"
_FOREIGN = re.compile(r"[^._].*|_.*=.*|_delta_log|_spark_metadata|_SARDONYX|_sardonyx\.json")
"""Entries that a reader takes for data, or that mark another kind of table."""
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
    sink, directory, table = settings.sink, None, None
    fields = field_types(settings.explosion().schema)
    if settings.with_uncertainty:
        fields = StructType([*UNCERTAINTY, *fields])
    if sink.location is not None and sink.format in ("delta", *FILE_FORMATS):
        directory = HadoopPath(spark, sink.location, sink.options)
        if sink.overwrite:
            _check_not_source(spark, settings.source, directory)
        if sink.format == "delta":
            table = DeltaTable(spark, sink, directory)
            if checkpoint is None:
                return _DeltaRun(sink, directory, table)
        elif sink.by_outcome or (checkpoint is not None and sink.path is not None):
            return _BatchDirectories(sink, checkpoint, directory, fields)
        elif checkpoint is None:
            return _RunFiles(sink, directory, fields)
    if checkpoint is None:
        return Sink(sink, None)
    if checkpoint.last_batch < 0 and sink.format not in ("console", "noop"):
        has_rows = None  # a writer may not be allowed to read a sink such as Kafka
        if directory is not None:
            has_rows = any(map(_TABLE.fullmatch, directory.names())) if table is None else table.has_rows()
        _check_new_stream(settings, checkpoint, has_rows)
    if table is not None:
        table.check_version(checkpoint, settings.allow_state_loss)
    return Sink(sink, checkpoint)


def _check_new_stream(settings: PipelineSettings, checkpoint: Checkpoint, has_rows: bool | None) -> None:
    start, kind = f"checkpoint {checkpoint.folder} is new, so the stream starts at batch 0", settings.sink.format
    if has_rows and not settings.allow_state_loss:
        raise SettingsError(
            f"{start}, but the {kind} sink has rows already, which it might duplicate. Restore the checkpoint that "
            "wrote them, use another sink, or set allow_state_loss (--allow-state-loss) for one run to append anyway"
        )
    if has_rows is not False:
        _LOG.warning("%s: results that the %s sink has of the same documents are duplicated", start, kind)


def _check_not_source(spark: SparkSession, source: SourceSettings, sink: HadoopPath) -> None:
    """The results of an earlier run can be the documents of this run, which must not replace them."""
    if source.format.lower() not in (*FILE_SOURCES, "delta"):
        return
    files = source_files(spark, source)
    if root := files.root or files.option("path"):
        read, written = (resolved(each) for each in (HadoopPath(spark, root, source.options), sink))
        if f"{read}/".startswith(f"{written}/"):
            raise SettingsError(f"sink.overwrite would replace the source, which is in {sink}: use another sink")


def _refuse_foreign(directory: HadoopPath, names: Iterable[str]) -> None:
    """Raise `SettingsError` if some entries, which no run has recorded, are data."""
    if foreign := list(filter(_FOREIGN.fullmatch, names)):
        raise SettingsError(
            f"the sink {directory} holds {min(foreign)}, which no single run has recorded as its own in this format, "
            "and sink.overwrite does not delete such files: move them away, or use another sink"
        )


def _exists(directory: HadoopPath) -> AnalysisException:
    """Spark's own error for this case advises a mode, which is no setting of a pipeline."""
    return AnalysisException(
        f"[PATH_ALREADY_EXISTS] the sink {directory} already exists: set sink.overwrite (--overwrite) to replace the "
        "results of an earlier run, or use another sink"
    )


def _with_kind(fields: StructType, results: DataFrame) -> StructType:
    """The columns to record for `read_results`: the fields, after `kind` and `due` if the results have these."""
    is_missing = "due" in results.columns and "due" not in fields.names
    return StructType([*KIND_AND_DUE, *fields]) if is_missing else fields


def _writer_options(sink: SinkSettings) -> dict[str, str]:
    defaults = {"parquet": _PARQUET_OPTIONS, "json": EXACT_TIMES, "xml": EXACT_TIMES}
    return defaults.get(sink.format, {}) | sink.options


class Sink:
    """Any format of Spark: a stream appends to it, and a single run creates it."""

    def __init__(self, settings: SinkSettings, checkpoint: Checkpoint | None) -> None:
        self._settings = settings
        self._checkpoint = checkpoint
        self.oversized_records = 0
        """How many rows of the last batch were too large for Kafka, and became dead letters."""

    @property
    def repeats_replays(self) -> bool:
        """Whether a batch that is written again is in the sink twice."""
        return self._settings.format not in ("console", "delta", "noop")

    def claim(self) -> None:
        """Make sure that the sink is this run's, before a batch is pinned."""

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher) -> None:  # noqa: ARG002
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
                if {"due", "uncertainty"} & {*rows.columns}:  # these columns may come while the stream runs
                    writer = writer.options(mergeSchema="true")
        writer.format(sink.format).options(**_writer_options(sink)).save(sink.path)

    def finish(self, batch_id: int, matcher: Matcher, counts: Mapping[str, int]) -> None:
        """Store what is known of a batch once its rows are written."""


class _DeltaRun(Sink):
    """The Delta table of a single run, whose commit is marked, so that a rerun replaces no rows of others."""

    def __init__(self, settings: SinkSettings, directory: HadoopPath, table: DeltaTable) -> None:
        super().__init__(settings, None)
        self._directory, self._table = directory, table
        if table.exists():
            if not settings.overwrite:
                raise _exists(directory)
            table.check_replaceable()
        elif settings.overwrite and "_delta_log" not in (names := directory.names()):
            _refuse_foreign(directory, names)  # Delta would write beside them, and its VACUUM would delete them

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher) -> None:  # noqa: ARG002
        """Create the table, or replace its rows."""
        sink, writer = self._settings, results.write.options(userMetadata=SINGLE_RUN)
        if sink.overwrite:
            writer = writer.mode("overwrite").options(partitionOverwriteMode="static")
            if self._table.exists() and not self._table.has_columns(results):
                _LOG.warning("the results have other columns than %s, whose schema is replaced", self._directory)
                writer = writer.options(overwriteSchema="true")  # it also drops partitioning and comments
        writer.format("delta").options(**sink.options).save(sink.path)


class _RunFiles(Sink):
    """The files of a single run, whose names are recorded, so that a rerun deletes no others."""

    def __init__(self, settings: SinkSettings, directory: HadoopPath, fields: StructType) -> None:
        super().__init__(settings, None)
        self._directory, self._fields = directory, fields
        self._is_staged = directory.exists()
        """Earlier results then stay until the new ones are complete."""
        if self._is_staged and not settings.overwrite and directory.names():
            raise _exists(directory)
        self._previous = self._checked_files() if self._is_staged else []

    def _checked_files(self) -> list[str]:
        """The files of earlier runs; raises `SettingsError` if the directory has other data."""
        recorded = set((self._directory.read(_RUN_FILES) or b"").decode(errors="replace").splitlines())
        names = self._directory.names()
        _refuse_foreign(self._directory, (name for name in names if name not in recorded))
        return [name for name in names if name in recorded]

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher) -> None:  # noqa: ARG002
        """Write the files, beside earlier ones if the directory exists."""
        self._fields = _with_kind(self._fields, results)
        options = {name: value for name, value in _writer_options(self._settings).items() if name != "path"}
        writer = results.write.format(self._settings.format).options(**options)
        if self._is_staged:
            writer.save(f"{self._directory}/{_STAGING}", mode="overwrite")
        else:
            writer.save(str(self._directory))

    def finish(self, batch_id: int, matcher: Matcher, counts: Mapping[str, int]) -> None:  # noqa: ARG002
        """Record the files, and put them in the place of earlier ones. After a crash, a rerun can replace both."""
        directory = self._directory
        names = directory.names(_STAGING if self._is_staged else None)
        written = [name for name in names if not name.startswith(("_", "."))]  # a session may rename `part-`
        directory.write(_RUN_FILES, "".join(f"{name}\n" for name in (*self._previous, *written)))
        store_fields(directory, self._fields)
        if not self._is_staged:
            return
        for name in ("_SUCCESS", *self._previous):
            directory.delete(name)
        for name in (*written, *{"_SUCCESS"}.intersection(names)):
            directory.replace(f"{_STAGING}/{name}", name)
        directory.delete(_STAGING)


class _BatchDirectories(Sink):
    """Files in a directory for each batch, which a replay replaces; `results.py` has the layouts."""

    def __init__(
        self, settings: SinkSettings, checkpoint: Checkpoint | None, directory: HadoopPath, fields: StructType
    ) -> None:
        super().__init__(settings, checkpoint)
        self._directory = directory
        self._claimed = False
        self._owner = self._checked_owner()
        self._fields = fields if checkpoint is None else self._with_earlier_fields(fields)

    @property
    def repeats_replays(self) -> bool:
        """A replay replaces the directory of its batch."""
        return False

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
            if taken := [name for name in names if _TABLE.fullmatch(name)]:
                raise self._refusal(f"another table ({min(taken)})", "use an empty directory")
        elif last < 0 or (found is not None and found.run != run):
            raise self._refusal("results of another run", "use the checkpoint that wrote them, or an empty directory")
        elif max(batches) > last:
            raise self._refusal(
                f"results up to batch {max(batches)}, but the checkpoint ends at batch {last}",
                "use the checkpoint that wrote them, or move the later batches away",
            )
        elif found is not None and found.format != self._settings.format:
            raise self._refusal(f"{found.format} files", f"keep sink.format {found.format}, or use an empty directory")
        return Owner(run, self._settings.format, by_outcome)

    def _with_earlier_fields(self, fields: StructType) -> StructType:
        """The fields of all batches; raises `SettingsError` if one changes its type, since Spark cannot read both."""
        if not self._directory.has("batch_id=*"):
            return fields
        known = {field.name.lower(): field for field in stored_fields(self._directory)}
        for field in fields:
            earlier = known.setdefault(field.name.lower(), field)
            if earlier != field:
                held = f"the field {earlier.name!r} of the type {earlier.dataType.simpleString()}"
                raise self._refusal(held, "keep its spelling and type, or give the changed field a new name")
        return StructType(list(known.values()))

    def _refusal(self, held: str, remedy: str) -> SettingsError:
        return SettingsError(f"the sink {self._directory} holds {held}: {remedy}")

    def claim(self) -> None:
        """Mark the directory on the first call; raises `SettingsError` if another pipeline has taken it."""
        found = Owner.of(self._directory)
        if self._claimed and found == self._owner:
            return
        self._owner, self._claimed = self._checked_owner(), True
        if self._checkpoint is not None:
            store_fields(self._directory, self._fields)
        if found != self._owner:
            self._owner.mark(self._directory)
        elif self._checkpoint is None:
            _LOG.warning("replacing the results of the previous run in %s", self._directory)

    def write(self, results: DataFrame, batch_id: int, matcher: Matcher) -> None:
        """Write or replace the directory of a batch."""
        if Owner.of(self._directory) != self._owner:
            raise self._refusal("the marker of another running pipeline", "give each pipeline its own sink")
        if (fields := _with_kind(self._fields, results)) != self._fields:
            self._fields = fields
            if self._checkpoint is not None:
                store_fields(self._directory, fields)
        writer, name = results.write, f"batch_id={batch_id}"
        if self._owner.by_outcome:
            # A single run replaces results that no replay would bring back, so they stay until `finish`.
            writer, name = outcome_rows(results, matcher.generation.number).write.partitionBy("outcome"), _STAGING
        writer = writer.options(**_writer_options(self._settings)).option("partitionOverwriteMode", "static")
        writer.save(f"{self._directory}/{name}", self._settings.format, "overwrite")

    def finish(self, batch_id: int, matcher: Matcher, counts: Mapping[str, int]) -> None:
        """In the layout by outcome, write the manifest and the refused subscriptions, and publish the batch."""
        if not self._owner.by_outcome:
            return
        generation = {"generation": matcher.generation.number}
        refused = f"refused/generation={matcher.generation.number}.jsonl"
        if matcher.refused and (self._checkpoint is None or not self._directory.has(refused)):
            rows = ({"outcome": "dead_letter", **generation, **asdict(letter)} for letter in matcher.refused)
            self._directory.write(refused, "".join(f"{json.dumps(row)}\n" for row in rows))
        manifest = {"batch_id": batch_id, **generation, "counts": counts}
        self._directory.write(f"{_STAGING}/_manifest.json", json.dumps(manifest))
        self._directory.replace(_STAGING, f"batch_id={batch_id}")
        if self._checkpoint is None:
            store_fields(self._directory, self._fields)
