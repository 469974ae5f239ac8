"""Reading a pipeline's documents, the same way whatever the settings of the session."""

from __future__ import annotations

import posixpath
import re
from dataclasses import replace
from functools import partial
from typing import Any

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, IntegralType, StringType

from sardonyx.errors import SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.messages import CONTENT_HEADERS
from sardonyx.inputs.rows import DocumentColumns
from sardonyx.profiles import Profile
from sardonyx.spark.column.population import local_dtd
from sardonyx.spark.hadoop import HadoopPath
from sardonyx.spark.jvm.plans import in_session
from sardonyx.spark.portability import try_timestamp
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.settings.tuning import private_session, tuning
from sardonyx.spark.sources.access import direct_storage
from sardonyx.spark.sources.chunks import chunk_rows
from sardonyx.spark.sources.direct import (
    DirectSource,
    ListedFileReader,
    ListedFiles,
    ParquetFiles,
    cut_dumps,
    note_opened,
    plain_parquet,
)
from sardonyx.spark.sources.envelopes import unwrapped, unwrapped_runs
from sardonyx.spark.sources.hadoop_listing import SourceFiles, without_authority
from sardonyx.spark.sources.kafka_frames import (
    PARTITION_COLUMNS,
    STATED,
    headers_of,
    known_headers,
    read_task,
    transport_time,
)
from sardonyx.spark.sources.messages import headers_named
from sardonyx.spark.sources.options import source_files
from sardonyx.spark.sources.reader import SplitReader
from sardonyx.spark.sources.records import document_rows
from sardonyx.spark.sources.skipped.checks import OpenedFiles
from sardonyx.spark.sources.storage import LocalStorage, Storage

__all__ = ["check_payload", "file_reader", "source_documents", "source_rows"]

_SQL_SETTINGS = {
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.timestampType": "TIMESTAMP_LTZ",
    "spark.sql.caseSensitive": "false",
    # A value that an expression cannot convert becomes null. Otherwise its batch would fail on every retry.
    "spark.sql.ansi.enabled": "false",
    "spark.sql.legacy.sizeOfNull": "false",
    "spark.sql.legacy.timeParserPolicy": "CORRECTED",
    "spark.sql.streaming.schemaInference": "true",
}
"""How the source and its SQL expressions are interpreted, unless `PipelineSettings.spark` says otherwise."""

_STATED_TIME = "sardonyx_stated_time"


def source_documents(spark: SparkSession, settings: PipelineSettings, opened: OpenedFiles | None = None) -> DataFrame:
    """`document_id`, `payload`, `stream` and `timestamp` of each document; a stream if there is a checkpoint.

    Files, records and extracted documents also have `error`, the reason for a missing payload. The tasks of files
    report to `opened`. For a prefilter, messages keep their `original` payload or get the `suffix` of their part, and
    Kafka's records keep `key` and `headers`. Otherwise a stream from Kafka keeps `topic` and `partition`. Raises
    `SettingsError`, and Spark's errors.
    """
    found, files = _load(spark, settings)
    return in_session(spark, _documents(found, settings, files, opened))


def source_rows(
    spark: SparkSession, settings: PipelineSettings, opened: OpenedFiles | None
) -> tuple[DataFrame, DirectSource | None]:
    """If the workers can read the files themselves, a `DirectSource` after its rows. Otherwise `source_documents`."""
    (found, files), source = _load(spark, settings), settings.source
    if (
        files.root is not None
        and _is_plain(settings)
        and (storage := _storage_for_workers(spark, settings, files)) is not None
    ):
        reader = file_reader(settings, spark)
        if source.format == "binaryFile":
            on_open = None if opened is None else partial(note_opened, opened.accumulator)
            splits = ListedFileReader(storage, reader, source.stream, None, _waits(settings), on_open)
            profile, unwrap = _profile_with_envelopes(settings), None
            if profile is not None:
                unwrap = partial(unwrapped_runs, profile.model_dump(), settings.limits, source.stream)

            def unpack(listing: DataFrame) -> DataFrame:
                documents = _listed_documents(settings, reader, files, opened, listing)
                return documents if profile is None else unwrapped(documents, profile, settings.limits)

            return in_session(spark, _listing(found, settings, files.root)), ListedFiles(splits, unpack, unwrap)
        if (uris := plain_parquet(found, source)) is not None:
            root, columns = f"{without_authority(files.root)}/", DocumentColumns(source.payload, source.document_id)
            names = {uri: uri.partition(root)[2] or posixpath.basename(uri) for uri in uris}
            return in_session(spark, found), ParquetFiles(SplitReader(storage, reader, None, columns), names)
    return in_session(spark, _documents(found, settings, files, opened)), None


def _is_plain(settings: PipelineSettings) -> bool:
    """Whether the documents need neither SQL expressions nor a separate Spark step before matching."""
    source = settings.source
    if source.format == "binaryFile":
        has_defaults = source.is_of_transport("document_id") and source.is_of_transport("timestamp")
        return has_defaults and source.payload == "content" and source.stream_column is None and not settings.prefilter
    is_loaded_once = settings.subscriptions is None and settings.checkpoint is None
    return source.format == "parquet" and is_loaded_once and _profile_with_envelopes(settings) is None


def _profile_with_envelopes(settings: PipelineSettings) -> Profile | None:
    profile = None if settings.source.profile is None else Profile.load(settings.source.profile)
    return profile if profile is not None and profile.envelopes else None


def _storage_for_workers(spark: SparkSession, settings: PipelineSettings, files: SourceFiles) -> Storage | None:
    """None if only Hadoop can open the files."""
    source = settings.source
    if files.root is None:
        return None
    if files.is_local and source.record is not None:  # a dump whose subfolder has vanished is a dead letter
        return LocalStorage((without_authority(files.root),))
    ignores_errors = files.option("ignoreCorruptFiles") or str(spark.conf.get("spark.sql.files.ignoreCorruptFiles"))
    if ignores_errors.lower() == "true" and not files.is_local:  # only the JVM's readers obey it
        return None
    return direct_storage(spark, str(HadoopPath(spark, files.root or "/", source.options)), source.options)


def _listing(found: DataFrame, settings: PipelineSettings, root: str) -> DataFrame:
    """The rows for `ListedFiles`, with the columns that the documents of each file share."""
    shared = {"document_id": _below("path", root), "stream": sf.lit(settings.source.stream).cast("string")}
    listing = _select(
        found, **shared, timestamp=sf.col("modificationTime"), path=sf.col("path"), length=sf.col("length")
    )
    return listing.withColumn("timestamp", transport_time(settings.joins)) if settings.joins.timestamps else listing


def _listed_documents(
    settings: PipelineSettings, reader: FileReader, files: SourceFiles, opened: OpenedFiles | None, listing: DataFrame
) -> DataFrame:
    found = _unpacked(listing, settings, reader, files, opened)
    return found.selectExpr("concat(document_id, suffix) AS document_id", "payload", "stream", "`timestamp`", "error")


def _load(spark: SparkSession, settings: PipelineSettings) -> tuple[DataFrame, SourceFiles]:
    """The source as Spark's reader gives it, in a private session."""
    # Spark binds these settings when it analyses a plan, and packs files as the reader's session says. So a private
    # copy of the session reads, and the caller's, unchanged, gets the plan: a query is then among its `streams`.
    source, files = settings.source, source_files(spark, settings.source)
    interpreted = {name: settings.spark.get(name, value) for name, value in _SQL_SETTINGS.items()}
    private = private_session(spark, interpreted | tuning(spark, settings, has_local_documents=files.is_local))
    reader: Any = (private.read if settings.checkpoint is None else private.readStream).format(source.format)
    if source.columns is not None:
        reader = reader.schema(source.columns)
    return reader.options(**files.options).load(*([] if files.path is None else [files.path])), files


def _documents(
    found: DataFrame, settings: PipelineSettings, files: SourceFiles, opened: OpenedFiles | None
) -> DataFrame:
    source, streaming = settings.source, settings.checkpoint is not None
    spark, root = found.sparkSession, files.root
    is_files = source.format == "binaryFile"
    for name in ("payload", "document_id"):
        column = getattr(source, name)
        if column == name and column not in found.columns and not is_files:
            there = ", ".join(found.columns)
            raise SettingsError(f"source.{name} has to be given: the source has no column {name!r}, but {there}")
    document_id = sf.expr(source.document_id)
    if is_files and source.document_id == "document_id" and root is not None:
        document_id = _below("path", root)
    columns = {
        "document_id": document_id.cast("string"),
        "payload": sf.expr(source.payload),
        "stream": sf.coalesce(sf.expr(source.stream_column or "null").cast("string"), sf.lit(source.stream)),
        "timestamp": sf.expr(source.timestamp or "null"),
    }
    if source.format == "kafka" and streaming and not settings.prefilter:
        columns |= {name: sf.col(name) for name in PARTITION_COLUMNS}
    is_split = source.record is not None or source.extract is not None
    is_binary = not is_files and (source.format == "kafka" or not is_split) and _is_binary(found, columns["payload"])
    if settings.prefilter and is_binary and not is_split:
        columns["original"] = columns["payload"]
    if source.format == "kafka" and ("headers" in found.columns or source.key_is_id):
        found, columns = _with_headers(found, columns, settings, is_binary)
    has_paths = is_files or (source.extract is None and {"path", "modificationTime"} <= set(found.columns))
    if source.record is not None and has_paths:
        listing = found.select("path", "modificationTime", *["length"] * _cuts_dumps(settings))
        found = _unpacked(listing, settings, file_reader(settings, spark), files, opened)
        columns["document_id"] = sf.concat(columns["document_id"], "suffix")
        documents = _select(found, **columns | {"payload": sf.col("payload"), "error": sf.col("error")})
    elif is_files and source.is_read_by_tasks:
        about = {name: column for name, column in columns.items() if name != "payload"}
        listing = _select(found, **about, path=sf.col("path"))
        documents = _listed_documents(settings, file_reader(settings, spark), files, opened, listing)
    else:
        documents = _select(found, **columns)
        if is_split:
            documents = _decoded(documents, settings).select(*columns, "error", *["suffix"] * ("headers" in columns))
            documents = documents.drop("content_type")
    if source.profile is not None and not settings.prefilter:  # the service unwraps what it is handed
        documents = unwrapped(documents, Profile.load(source.profile), settings.limits)
    if source.timestamp and (
        settings.prefilter or not isinstance(documents.schema["timestamp"].dataType, IntegralType)
    ):
        documents = _in_session_zone(documents)  # whole numbers stay: joins tell dates, seconds and milliseconds apart
    if settings.joins.timestamps and source.is_of_transport("timestamp") and not settings.prefilter:
        documents = documents.withColumn("timestamp", transport_time(settings.joins))
    if _STATED_TIME in columns:
        documents = documents.withColumn("timestamp", sf.coalesce(_STATED_TIME, "timestamp")).drop(_STATED_TIME)
    return documents


def _with_headers(
    records: DataFrame, columns: dict[str, Column], settings: PipelineSettings, is_binary: bool
) -> tuple[DataFrame, dict[str, Column]]:
    """Kafka's records, and their columns as keys and headers say. An expression in the settings outranks a header."""
    source, nothing = settings.source, sf.lit(None).cast("binary")
    has_own_id, has_own_time = source.is_of_transport("document_id"), source.is_of_transport("timestamp")
    own = headers_of(records, known_headers(with_times=has_own_time))
    key, headers = sf.col("key") if source.key_is_id else nothing, own
    if settings.prefilter:  # only these headers decide whether a document is wanted; the service reads the others
        key, headers = nothing, headers_named(own, ("stream", *CONTENT_HEADERS))
    task, read = read_task(source.stream, settings.joins, settings.limits), sf.col(STATED)
    value = columns["payload"] if is_binary else nothing
    records = records.withColumn(STATED, task.column(records.sparkSession, headers, key, value))
    named = sf.expr(source.stream_column or "null").cast("string")
    stated = {"stream": sf.coalesce(named, read["stream"], sf.lit(source.stream))}
    if is_binary:
        stated["payload"] = sf.coalesce(read["payload"], columns["payload"])
    if is_binary and source.record is not None:
        stated["content_type"] = read["content_type"]
    if settings.prefilter:
        stated |= {"key": sf.col("key"), "headers": own}
    else:
        if has_own_id:
            stated["document_id"] = sf.coalesce(read["document_id"], columns["document_id"])
        if has_own_time:
            stated[_STATED_TIME] = sf.timestamp_micros(read["timestamp_us"])
    return records, columns | stated


def _is_binary(frame: DataFrame, column: Column) -> bool:
    return isinstance(frame.select(column).schema[0].dataType, BinaryType)


def _waits(settings: PipelineSettings) -> bool:
    """Whether tasks wait for local files that are still being written."""
    return settings.checkpoint is not None or settings.source.record is not None


def _cuts_dumps(settings: PipelineSettings) -> bool:
    """Whether dumps are cut although their records enter the JVM. A stream's plan has no place to verify cuts."""
    source = settings.source
    has_offsets = source.record is not None and source.record_ids == "offset"
    return source.format == "binaryFile" and has_offsets and settings.checkpoint is None


def _unpacked(
    listing: DataFrame, settings: PipelineSettings, reader: FileReader, files: SourceFiles, opened: OpenedFiles | None
) -> DataFrame:
    """A row for each file, member or record. Files are streamed, so their size does not matter."""
    if _cuts_dumps(settings) and (storage := _storage_for_workers(listing.sparkSession, settings, files)):
        return cut_dumps(listing, SplitReader(storage, reader, columns=None))
    chunks = None if files.is_local else chunk_rows(listing, "path", settings.source.options)
    accumulator = None if opened is None else opened.accumulator
    return document_rows(listing, reader, chunks=chunks, suffix="suffix", waits=_waits(settings), opened=accumulator)


def check_payload(messages: DataFrame) -> None:
    """Raise `SettingsError` unless the column `payload` can hold documents."""
    kind = messages.schema["payload"].dataType
    if not isinstance(kind, BinaryType | StringType):
        raise SettingsError(f"source.payload must be binary or a string, but it is {kind.simpleString()}")


def _decoded(messages: DataFrame, settings: PipelineSettings) -> DataFrame:
    """A row for each document in the payloads of a table or a topic."""
    check_payload(messages)
    reader, named = file_reader(settings, messages.sparkSession), messages.withColumnRenamed("payload", "content")
    label = "content_type" if "content_type" in named.columns else None
    found = document_rows(named, reader, "document_id", content="content", content_type=label, suffix="suffix")
    return found.withColumn("document_id", sf.concat("document_id", "suffix"))


def file_reader(settings: PipelineSettings, spark: SparkSession) -> FileReader:
    """How the pipeline unpacks and splits files; raises `SettingsError`."""
    source = settings.source
    reader = FileReader.of(source.record, local_dtd(settings.dtd, spark), settings.limits, source.extract)
    fields = settings.typed_fields()
    rescues = fields is not None and fields.rescued is not None
    reader = replace(reader, needs_records=rescues or settings.subscriptions is None, needs_all_values=rescues)
    return replace(reader, trims=not settings.prefilter, by_offset=source.record_ids == "offset")


def _in_session_zone(documents: DataFrame) -> DataFrame:
    """Give timestamps without a zone that of the private session; joins would read them in the caller's."""
    given = sf.col("timestamp")
    instant = try_timestamp(given)
    if isinstance(documents.schema["timestamp"].dataType, StringType):  # invalid text stays, to be reported
        instant = sf.coalesce(sf.date_format(instant, "yyyy-MM-dd HH:mm:ss.SSSSSSXXX"), given)
    return documents.withColumn("timestamp", instant)


def _select(frame: DataFrame, **columns: Column) -> DataFrame:
    return frame.select(*(column.alias(name) for name, column in columns.items()))


def _below(path: str, root: str) -> Column:
    """The path of a file below `root`, or its name if it is that path."""
    authority = r"^(?:[A-Za-z][A-Za-z0-9+.-]*:(?://[^/]*)?)?"
    inner = sf.regexp_replace(path, f"{authority}{re.escape(without_authority(root))}(?:/+|$)", "")
    return sf.when(inner == "", sf.element_at(sf.split(path, "/"), -1)).otherwise(inner)
