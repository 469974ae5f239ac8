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

The rows of a pipeline with `fields` have further columns, whose Spark schema is in `_sardonyx-schema/fields.json`.
That file also lists `kind`, `due` and `uncertainty`, once a batch has had joins. In the layout by outcome,
notifications and dead letters share the column `kind`.

Spark's readers skip that folder when they read the directory, but can be given the file in it. They never open
`_SARDONYX_FIELDS`, which is all that release 0.3.0 wrote. A stream also keeps its `changes.Definition` in that folder.

A pipeline without subscriptions has a directory in the flat layout for each table, whose `fields.json` lists all
columns, including `document_id`. Without a checkpoint, one `_SARDONYX_FILES` above the tables lists all their files.
"""

from __future__ import annotations

import json
import os
import posixpath
from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import unquote

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import LongType, StructField, StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import quoted
from sardonyx.spark.jvm.hadoop import HadoopPath, escaped
from sardonyx.spark.portability import binary_files, empty_frame, is_connect
from sardonyx.spark.schemas import JOINED, REASON
from sardonyx.spark.settings import FILE_FORMATS
from sardonyx.system.storage.remote import child
from sardonyx.tables.layouts import DOCUMENTS

__all__ = [
    "FIELDS_FILE",
    "INCOMPLETE",
    "SCHEMA_FOLDER",
    "Owner",
    "incomplete_message",
    "outcome_rows",
    "read_results",
    "store_fields",
    "stored_fields",
]

_BATCH_ID, _GENERATION, _OFFSET = (StructField(name, LongType()) for name in ("batch_id", "generation", "offset"))
BY_OUTCOME = StructType([*JOINED.fields[:-1], _GENERATION, *REASON.fields, _OFFSET])
_RESULTS = StructType([*JOINED.fields, _BATCH_ID, _GENERATION, _OFFSET])
_MARKERS = {False: "_SARDONYX", True: "_sardonyx.json"}
SCHEMA_FOLDER = "_sardonyx-schema"
FIELDS_FILE, _OLD_FIELDS = f"{SCHEMA_FOLDER}/fields.json", "_SARDONYX_FIELDS"
INCOMPLETE = "_SARDONYX_INCOMPLETE"
"""Marks a sink and its tables while a single run deletes earlier files and moves its own files into place."""
_OUTCOMES = ("outcome=notification", "outcome=dead_letter")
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
                except ValueError, KeyError, TypeError:
                    raise SettingsError(f"{directory}/{name} is damaged, or not Sardonyx's: move it away") from None
        return None

    def mark(self, directory: HadoopPath) -> None:
        """Write the directory's marker."""
        kind = "jsonl" if self.format == "json" else self.format
        directory.write(_MARKERS[self.by_outcome], json.dumps({"format": kind, "run": self.run}))


def incomplete_message(sink: str) -> str:
    """The error message for a sink that has the marker `INCOMPLETE`."""
    return (
        f"the results in {sink} are incomplete, because a run has not finished moving its files there: unless that "
        "run is still active, repeat it with sink.overwrite (--overwrite)"
    )


def stored_fields(directory: HadoopPath) -> StructType:
    """The typed columns that the results in a directory have; raises `SettingsError` if their record is damaged."""
    for name in (FIELDS_FILE, _OLD_FIELDS):
        if (content := directory.read(name)) is not None:
            return _recorded_fields(content, f"{directory}/{name}")
    return StructType()


def _recorded_fields(content: bytes, path: str) -> StructType:
    try:
        return StructType.fromJson(json.loads(content))
    except ValueError, KeyError, TypeError:
        raise SettingsError(f"{path} is damaged, or not Sardonyx's: move it away") from None


def store_fields(directory: HadoopPath, fields: StructType) -> None:
    """Record the typed columns, because JSON has no types, and the files of a stream may have different columns."""
    if fields.names:
        directory.write(FIELDS_FILE, fields.json())
    if directory.exists(_OLD_FIELDS):  # it would count again once the other record is deleted
        directory.delete(_OLD_FIELDS)
    if not fields.names and directory.exists(FIELDS_FILE):
        directory.delete(SCHEMA_FOLDER)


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
    the last two need `SinkSettings.by_outcome`. `kind`, `due` and `uncertainty` follow if any batch has had them, as
    batches with joins do, and then the `fields`. `file_format` is the sink's; by default it is detected. Thread-safe.
    Raises `SettingsError` if the directory holds no results or those of an interrupted commit, and on Spark Connect
    for typed columns in an older format. That error names the remedy.

    For a pipeline without subscriptions, give the folder of one table, such as `tables/lines`. The result has the
    columns that any batch of that table has had, each with its widest type.

        read_results(spark, "results").where("error IS NULL")
    """
    directory = _Directory(spark, os.fspath(path))
    fields, in_batches = directory.fields(), directory.files("batch_id=*")
    if not in_batches and directory.has(INCOMPLETE):
        raise SettingsError(incomplete_message(directory.path))
    if not (fields.names or in_batches) and directory.has(f"{DOCUMENTS}/{FIELDS_FILE}"):
        raise SettingsError(f"{directory.path} holds several tables; give the folder of one, such as {DOCUMENTS}")
    by_outcome = [file for file in in_batches if _folder_name(file).startswith("outcome=")]
    refused = directory.files("refused/generation=*.jsonl") if by_outcome or not in_batches else []
    alone = [] if in_batches or refused else directory.files("[!_.]*")
    kind = file_format or _detected_format(in_batches or [file for file in alone if "/part-" in file])
    if kind is None and (in_batches or not (refused or directory.has(f"{{{','.join(_MARKERS.values())}}}"))):
        raise SettingsError(f"{directory.path} holds no results of a pipeline; give the path of its sink")
    if "document_id" in fields.names:
        if kind is None:
            return empty_frame(spark, fields)
        return spark.read.schema(fields).load(escaped(directory.path), kind).select(*map(quoted, fields.names))
    rows = empty_frame(spark, StructType([*_RESULTS, *fields]))

    def load(paths: Iterable[str], schema: StructType) -> DataFrame:
        further = (field for field in fields if field.name not in schema.names)
        reader = spark.read.schema(StructType([*schema, *further, _BATCH_ID])).option("basePath", directory.path)
        return reader.load(sorted(set(map(escaped, paths))), kind)

    if by_outcome or refused:
        outcomes = [file for file in by_outcome if _folder_name(file) in _OUTCOMES]
        parts = [load(map(posixpath.dirname, outcomes), BY_OUTCOME)] if outcomes else []
        parts += [spark.read.schema(BY_OUTCOME).json(list(map(escaped, refused)))] if refused else []
        error = sf.when(~sf.col("kind").isin(*_NOTIFICATION_KINDS), sf.struct(*REASON.names))
        parts = [part.withColumn("error", error) for part in parts]
    elif in_batches:
        parts = [load(map(posixpath.dirname, in_batches), JOINED)]
    else:
        parts = [load([directory.path], JOINED)] if alone and kind else []
    for part in parts:
        rows = rows.unionByName(part, allowMissingColumns=True)
    if "kind" in fields.names:  # batches without the column had only matches
        rows = rows.withColumn("kind", sf.when(sf.col("error").isNull(), sf.coalesce("kind", sf.lit("match"))))
    return rows.select(*_RESULTS.names, *map(quoted, fields.names))


@dataclass(frozen=True, slots=True)
class _Directory:
    """A directory as Spark's public readers show it: without the files whose names begin with `_` or `.`."""

    spark: SparkSession
    path: str

    def files(self, pattern: str) -> list[str]:
        """The paths of the files that match a glob pattern, or are in folders that do."""
        found = self._read(pattern)
        return [] if found is None else sorted(set(map(unquote, found.inputFiles())))

    def has(self, pattern: str) -> bool:
        """Whether anything matches a glob pattern, even a hidden file."""
        return self._read(pattern) is not None

    def fields(self) -> StructType:
        """`stored_fields`."""
        if (found := self._read(FIELDS_FILE)) is not None and (row := found.select("content").first()) is not None:
            return _recorded_fields(bytes(row[0]), child(self.path, FIELDS_FILE))
        if not self.has(_OLD_FIELDS):
            return StructType()
        if is_connect(self.spark):
            raise SettingsError(
                f"Spark Connect cannot read {child(self.path, _OLD_FIELDS)}, in which release 0.3.0 has recorded the "
                f"columns: copy that file to {child(self.path, FIELDS_FILE)}, or run the pipeline again"
            )
        return stored_fields(HadoopPath(self.spark, self.path))

    def _read(self, pattern: str) -> DataFrame | None:
        reader = self.spark.read.option("recursiveFileLookup", "true")
        try:
            # Given one path that is a pattern or is missing, Spark logs a stack trace.
            return binary_files(reader, [child(escaped(self.path), pattern)] * 2)
        except FileNotFoundError:
            return None


def _folder_name(file: str) -> str:
    return posixpath.basename(posixpath.dirname(file))


def _detected_format(files: list[str]) -> str | None:
    extensions = {extension for file in files for extension in posixpath.basename(file).split(".")[1:]}
    return next((kind for kind in FILE_FORMATS if kind in extensions), None)
