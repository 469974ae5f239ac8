"""The two layouts of a directory of results, and reading either.

Flat, the default; a run without a checkpoint writes its files directly into the directory, and lists them in
`_SARDONYX_FILES`:

    _SARDONYX                             JSON: `run`, the id of the stream that writes here, and `format`
    batch_id=N/                           rows of `schemas.JOINED`

By outcome (`SinkSettings.by_outcome`):

    _sardonyx.json                        the same; `run` is null without a checkpoint
    batch_id=N/outcome=notification/      rows of `BY_OUTCOME`; likewise `outcome=dead_letter`
    batch_id=N/_manifest.json             the batch's generation and counts
    refused/generation=N.jsonl            subscriptions that a generation refused

The rows of a pipeline with `fields` have further columns, whose Spark schema is in `_SARDONYX_FIELDS`, as JSON. That
file also lists `kind` and `due`, once a batch has had subscriptions with deadlines, and `uncertainty`. In the layout by
outcome, notifications and dead letters share the column `kind`.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import LongType, StructField, StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import quoted
from sardonyx.spark.hadoop import HadoopPath
from sardonyx.spark.pipeline.settings import FILE_FORMATS
from sardonyx.spark.portability import require_classic
from sardonyx.spark.schemas import JOINED, REASON

__all__ = ["Owner", "outcome_rows", "read_results", "store_fields", "stored_fields"]

_BATCH_ID, _GENERATION, _OFFSET = (StructField(name, LongType()) for name in ("batch_id", "generation", "offset"))
BY_OUTCOME = StructType([*JOINED.fields[:-1], _GENERATION, *REASON.fields, _OFFSET])
_RESULTS = StructType([*JOINED.fields, _BATCH_ID, _GENERATION, _OFFSET])
_MARKERS = {False: "_SARDONYX", True: "_sardonyx.json"}
_FIELDS = "_SARDONYX_FIELDS"
_NOTIFICATION_KINDS = ("match", "absence", "total")


@dataclass(frozen=True, slots=True)
class Owner:
    """Which stream writes a directory of results, and how."""

    run: str | None
    format: str
    by_outcome: bool

    @classmethod
    def of(cls, directory: HadoopPath) -> Owner | None:
        """What the directory's marker says, if it has one; raises `SettingsError` for another file of that name."""
        for by_outcome, name in _MARKERS.items():
            if (content := directory.read(name)) is not None:
                try:
                    found = json.loads(content)
                    return cls(found["run"], "json" if found["format"] == "jsonl" else found["format"], by_outcome)
                except (ValueError, KeyError, TypeError):
                    raise SettingsError(f"{directory}/{name} is damaged, or not Sardonyx's: move it away") from None
        return None

    def mark(self, directory: HadoopPath) -> None:
        """Write the directory's marker."""
        kind = "jsonl" if self.format == "json" else self.format
        directory.write(_MARKERS[self.by_outcome], json.dumps({"format": kind, "run": self.run}))


def stored_fields(directory: HadoopPath) -> StructType:
    """The typed columns that the results in a directory have; raises `SettingsError` if their record is damaged."""
    content = directory.read(_FIELDS)
    try:
        return StructType() if content is None else StructType.fromJson(json.loads(content))
    except (ValueError, KeyError, TypeError):
        raise SettingsError(f"{directory}/{_FIELDS} is damaged, or not Sardonyx's: move it away") from None


def store_fields(directory: HadoopPath, fields: StructType) -> None:
    """Record the typed columns, because JSON has no types, and the files of a stream may have different columns."""
    if fields.names:
        directory.write(_FIELDS, fields.json())
    elif directory.exists(_FIELDS):
        directory.delete(_FIELDS)


def outcome_rows(results: DataFrame, generation: int) -> DataFrame:
    """Rows of `schemas.JOINED` as rows of `BY_OUTCOME`, with their `outcome` and their fields."""
    added = {
        "outcome": sf.when(sf.col("error").isNull(), "notification").otherwise("dead_letter"),
        "generation": sf.lit(generation).cast("long"),
        "offset": sf.lit(None).cast("long"),
    }
    added |= {name: sf.col(f"error.{quoted(name)}") for name in REASON.names}
    if "kind" in results.columns:
        added["kind"] = sf.coalesce("kind", "error.kind")
    fields = (quoted(name) for name in results.columns[len(JOINED) :] if name != "kind")
    return results.withColumns(added).select("outcome", *BY_OUTCOME.names, *fields)


def read_results(spark: SparkSession, path: str | os.PathLike[str], file_format: str | None = None) -> DataFrame:
    """Read the files that a pipeline wrote to `path`, in either layout and by any release.

    The columns are `document_id`, `subscription_id`, `notification_id`, `result`, `document_ids` and `error` (null for
    notifications), then `batch_id`, `generation` and the `offset` of an error, each null where it was not stored:
    only the layout of release 3cc8c1a has the last two. `kind` and `due` follow if subscriptions have had deadlines,
    and then `uncertainty` and the `fields`, if the pipeline has had these. `file_format` is the sink's; by default it
    is detected. Thread-safe. Raises `SettingsError` with Spark Connect, and if the directory holds no results.

        read_results(spark, "results").where("error IS NULL")
    """
    require_classic("read_results", spark)
    directory = HadoopPath(spark, os.fspath(path))
    owner, fields = Owner.of(directory), stored_fields(directory)
    batches = "batch_id=*" if owner is not None or directory.has("batch_id=*") else ""
    kind = file_format or (_detected_format(directory, batches) if owner is None else owner.format)
    rows = spark.createDataFrame([], StructType([*_RESULTS, *fields]))

    def load(pattern: str, schema: StructType) -> DataFrame:
        further = (field for field in fields if field.name not in schema.names)
        reader = spark.read.schema(StructType([*schema, *further, _BATCH_ID])).option("basePath", str(directory))
        return reader.load(directory.matching(pattern), kind)

    if owner is None or not owner.by_outcome:
        parts = [load(batches, JOINED)] if directory.has(batches) else []
    else:
        outcomes = "batch_id=*/outcome={notification,dead_letter}"
        parts = [load(outcomes, BY_OUTCOME)] if directory.has(outcomes) else []
        if directory.has(refused := "refused/generation=*.jsonl"):
            parts.append(spark.read.schema(BY_OUTCOME).json(directory.matching(refused)))
        error = sf.when(~sf.col("kind").isin(*_NOTIFICATION_KINDS), sf.struct(*REASON.names))
        parts = [part.withColumn("error", error) for part in parts]
    for part in parts:
        rows = rows.unionByName(part, allowMissingColumns=True)
    if "kind" in fields.names:  # batches without the column had only matches
        rows = rows.withColumn("kind", sf.when(sf.col("error").isNull(), sf.coalesce("kind", sf.lit("match"))))
    return rows.select(*_RESULTS.names, *map(quoted, fields.names))


def _detected_format(directory: HadoopPath, batches: str) -> str:
    for kind in FILE_FORMATS:
        if directory.has(f"{batches}/part-*.{kind}*"):
            return kind
    raise SettingsError(f"{directory} holds no results of a pipeline; give the path of its sink")
