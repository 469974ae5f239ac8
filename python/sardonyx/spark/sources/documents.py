"""Reading a pipeline's documents, the same way whatever the settings of the session."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import unquote

import pyarrow as pa
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, IntegralType, StringType, StructType, TimestampType

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.messages import CONTENT_HEADERS
from sardonyx.inputs.rows import DocumentColumns, is_parquet
from sardonyx.notification_ids import FileIds
from sardonyx.profiles import Profile
from sardonyx.spark.accumulators import collector
from sardonyx.spark.column.population import local_dtd
from sardonyx.spark.jvm.hadoop import AUTHORITY, HadoopPath, without_authority
from sardonyx.spark.jvm.plans import in_session
from sardonyx.spark.portability import from_arrow
from sardonyx.spark.schemas import FILE_PATH, REASON
from sardonyx.spark.settings import PipelineSettings, SourceSettings
from sardonyx.spark.settings.tuning import source_session
from sardonyx.spark.sources.access import direct_storage
from sardonyx.spark.sources.envelopes import unwrapped, unwrapped_runs
from sardonyx.spark.sources.files import IS_REPLACED, FileSource
from sardonyx.spark.sources.frames import run_lookups
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES, SourceFiles
from sardonyx.spark.sources.kafka_frames import (
    FINGERPRINT,
    PARTITION_COLUMNS,
    STATED,
    fingerprint,
    headers_of,
    read_task,
    transport_time,
)
from sardonyx.spark.sources.messages import headers_named
from sardonyx.spark.sources.options import is_on, pipeline_files, source_files, without_marks
from sardonyx.spark.sources.reader import REPLACED, SplitReader
from sardonyx.spark.sources.records import document_rows, payload_rows
from sardonyx.spark.sources.skipped.checks import OpenedFiles
from sardonyx.spark.sources.storage import LocalStorage, Storage
from sardonyx.spark.sources.table_logs import refuse_tables

__all__ = ["LOCAL_TIME", "PipelineSource", "check_payload", "file_ids", "file_reader", "for_fields", "open_documents"]

LOCAL_TIME = "sardonyx_local_time"
"""The column with the text of a header `timestamp` that has no zone, if the source reads that header."""
_STATED_TIME, _NAME = "sardonyx_stated_time", "sardonyx_name"
_LISTING_OPTIONS = ("fs.", "pathglobfilter", "recursivefilelookup", "modifiedbefore", "modifiedafter")


class PipelineSource(NamedTuple):
    """The input of a pipeline."""

    rows: DataFrame
    """The documents, or with `files` a listing, so that no payload needs to pass through the JVM."""
    files: FileSource | None = None
    documents: Callable[[DataFrame], DataFrame] = lambda rows: rows
    """Turns some of the `rows` into the `document_id`, `payload`, `stream` and `timestamp` of each document.

    Files, records and extracted documents also have `error`, the reason for a missing payload.
    For a prefilter, messages keep their `original` payload or get the `suffix` of their part, and
    Kafka's records keep `key` and `headers`. Otherwise a stream from Kafka keeps `topic` and `partition`,
    and records that are matched have the column `FINGERPRINT` if their positions can be their ids."""
    opened: OpenedFiles | None = None


def open_documents(spark: SparkSession, settings: PipelineSettings) -> PipelineSource:
    """A pipeline's source, as a listing if its documents need no SQL. Raises `SettingsError` and Spark's errors."""
    (found, place), source = _load(spark, settings), settings.source
    is_files = source.format == "binaryFile" and source.is_read_by_tasks
    opened = OpenedFiles() if is_files and settings.checkpoint is not None else None
    files = _file_source(spark, settings, place, opened)
    profile = None if source.profile is None else Profile.load(source.profile)
    has_defaults = source.is_of_transport("document_id") and source.is_of_transport("timestamp")
    needs_sql = not has_defaults or source.payload != "content" or source.stream_column or settings.prefilter
    if is_files and files.transport == "direct" and not needs_sql:
        if profile is not None and profile.envelopes:
            files = replace(files, unwrap=partial(unwrapped_runs, profile.model_dump(), settings.limits, source.stream))

        def documents(listing: DataFrame) -> DataFrame:
            rows = _listed_documents(listing, files)
            return rows if profile is None else unwrapped(rows, profile, settings.limits)

        listing = _listing(found, _columns(found, settings, place), place)
        listing = listing.withColumn("timestamp", transport_time(settings.joins))
        return PipelineSource(in_session(spark, listing), replace(files, cuts=_has_offsets(source)), documents, opened)
    is_loaded_once = settings.subscriptions is None and settings.checkpoint is None
    is_plain_table = source.format == "parquet" and is_loaded_once and not (profile and profile.envelopes)
    if is_plain_table and (table := _parquet_source(spark, found, source, place, files)):
        return table
    return PipelineSource(in_session(spark, _documents(found, settings, place, files)), opened=opened)


def file_ids(spark: SparkSession, source: SourceSettings) -> FileIds | None:
    """The folder of a source whose documents are named after their files."""
    if source.format != "binaryFile" or not source.is_of_transport("document_id"):
        return None
    place = source_files(spark, source)
    if place.root is None:
        return FileIds("")
    return FileIds((without_authority(place.root) if place.is_local else place.root).rstrip("/") + "/")


def _has_offsets(source: SourceSettings) -> bool:
    return source.record is not None and source.record_ids == "offset"


def _file_source(
    spark: SparkSession, settings: PipelineSettings, place: SourceFiles, opened: OpenedFiles | None
) -> FileSource:
    """Ids are relative to the source's folder, and a file that has vanished is a dead letter."""
    source, is_stream = settings.source, settings.checkpoint is not None
    is_files = source.format == "binaryFile"
    storage = _direct_storage(spark, source, place) if is_files else None
    if is_files and place.root:
        refuse_tables([place.root], lambda path: HadoopPath(spark, path, source.options).exists())
    reports = None if opened is None else collector(spark.sparkContext, opened)
    reader = SplitReader(
        storage or LocalStorage(("/",)),
        file_reader(settings, spark),
        source.stream,
        DocumentColumns(optional=(), reported=("stream", "timestamp")) if is_files else None,
        waits=is_stream or source.record is not None,
        on_open=None if reports is None else lambda path, times: reports.add([(path, times)]),
        splits_rows=source.record != settings.record,
    )
    files = FileSource(
        reader, "direct" if storage else "chunks", source.options, name=_NAME, has_paths=source._has_paths
    )
    return replace(files, cuts=_has_offsets(source) and not is_stream)  # a stream's plan has no place to verify cuts


def _direct_storage(spark: SparkSession, source: SourceSettings, place: SourceFiles) -> Storage | None:
    """None if only Hadoop can open the files."""
    if place.is_local:  # a dump whose subfolder has vanished is a dead letter
        return LocalStorage(() if source.record is None else (without_authority(place.root or "/"),))
    if place.root is None or is_on(spark, source.options, "ignoreCorruptFiles"):  # only the JVM's readers obey it
        return None
    return direct_storage(spark, str(HadoopPath(spark, place.root or "/", source.options)), source.options)


def _parquet_source(
    spark: SparkSession, table: DataFrame, source: SourceSettings, place: SourceFiles, files: FileSource
) -> PipelineSource | None:
    """The listing of a Parquet table, or None if only Spark can compute its payloads and ids."""
    types, uris = {field.name: field.dataType for field in table.schema}, list(map(unquote, table.inputFiles()))
    if not (
        isinstance(types.get(source.payload), BinaryType | StringType)
        and isinstance(types.get(source.document_id), IntegralType | StringType)
        and (source.record, source.extract, source.columns) == (None, None, None)
        and all(name.lower().startswith(_LISTING_OPTIONS) for name in source.options)
        and all(is_parquet(uri) and f"/{source.document_id}=" not in uri for uri in uris)
        and (storage := _direct_storage(spark, source, place))
    ):
        return None
    sizes = [size for size, _ in run_lookups(spark, [partial(storage.version, uri) for uri in uris])]
    schema = StructType().add("path", "string").add("length", "long")
    listing = _listing(from_arrow(spark, pa.table([uris, sizes], schema.names), schema), {}, place)
    reader = SplitReader(storage, FileReader(), None, DocumentColumns(source.payload, source.document_id, ()))
    return PipelineSource(listing, replace(files, reader=reader, transport="direct", cuts=True))


def _listing(found: DataFrame, columns: dict[str, Column], place: SourceFiles) -> DataFrame:
    """The rows for a `FileSource`, with the columns that the documents of each file share."""
    shared = {name: column for name, column in columns.items() if name != "payload"}
    shared |= {name: sf.col(name) for name in ("path", "length", IS_REPLACED) if name in found.columns}
    return _select(found, **shared, **{_NAME: sf.col("path") if place.root is None else _below("path", place.root)})


def _listed_documents(listing: DataFrame, files: FileSource) -> DataFrame:
    columns = ["payload", "stream", "`timestamp`", "error", *[FILE_PATH] * files.has_paths]
    document_id = "if(is_row, suffix, concat(document_id, suffix)) AS document_id"
    return document_rows(listing, files).selectExpr(document_id, *columns)


def _load(spark: SparkSession, settings: PipelineSettings) -> tuple[DataFrame, SourceFiles]:
    """The source as Spark's reader gives it, in a private session."""
    # Spark binds these settings when it analyses a plan, and packs files as the reader's session says. So a private
    # copy of the session reads, and the caller's, unchanged, gets the plan: a query is then among its `streams`.
    source, files = settings.source, pipeline_files(spark, settings)
    private = source_session(spark, settings, has_local_documents=files.is_local)
    reader: Any = (private.read if settings.checkpoint is None else private.readStream).format(source.format)
    if source.columns is not None:
        reader = reader.schema(source.columns)
    found = reader.options(**files.options).load(*([] if files.path is None else [files.path]))
    return without_marks(found) if source.format == "binaryFile" else found, files


def _columns(found: DataFrame, settings: PipelineSettings, place: SourceFiles) -> dict[str, Column]:
    """The columns of the documents, as the settings name them."""
    source, root, is_files = settings.source, place.root, settings.source.format == "binaryFile"
    for name in ("payload", "document_id"):
        column = getattr(source, name)
        if column == name and column not in found.columns and not is_files:
            there = ", ".join(found.columns)
            raise SettingsError(f"source.{name} has to be given: the source has no column {name!r}, but {there}")
    document_id = sf.expr(source.document_id)
    if is_files and source.document_id == "document_id" and root is not None:
        document_id = _below("path", root)
    # The service takes the time of a file for its arrival. Spark's own joins use it only if they are asked to.
    timestamp = source.timestamp or (
        "modificationTime" if is_files and settings.prefilter else "timestamp_micros(NULL)"
    )
    columns = {
        "document_id": document_id.cast("string"),
        "payload": sf.expr(source.payload),
        "stream": sf.coalesce(sf.expr(source.stream_column or "null").cast("string"), sf.lit(source.stream)),
        "timestamp": sf.expr(timestamp),
    }
    if source._has_paths:
        if source.format.lower() not in (*FILE_SOURCES, "delta"):
            raise SettingsError(f"path and partition columns need a source of files, not {source.format}")
        columns[FILE_PATH] = sf.expr("path" if is_files else "url_decode(replace(_metadata.file_path, '+', '%2B'))")
    return columns


def _documents(found: DataFrame, settings: PipelineSettings, place: SourceFiles, files: FileSource) -> DataFrame:
    source, streaming = settings.source, settings.checkpoint is not None
    columns, is_files = _columns(found, settings, place), source.format == "binaryFile"
    if source.format == "kafka" and streaming and not settings.prefilter:
        columns |= {name: sf.col(name) for name in PARTITION_COLUMNS}
    is_matched = settings.subscriptions is not None and not settings.prefilter
    if source.format == "kafka" and is_matched and source.is_of_transport("document_id"):
        columns[FINGERPRINT] = fingerprint()
    is_split = source.record is not None or source.extract is not None
    are_messages = not is_files and (source.format == "kafka" or not is_split)
    is_binary = are_messages and isinstance(found.select(columns["payload"]).schema[0].dataType, BinaryType)
    if settings.prefilter and is_binary and not is_split:
        columns["original"] = columns["payload"]
    if source.format == "kafka" and ("headers" in found.columns or source.key_is_id):
        found, columns = _with_headers(found, columns, settings, is_binary)
    has_paths = is_files or (source.extract is None and {"path", "modificationTime"} <= set(found.columns))
    if source.record is not None and has_paths:
        found = document_rows(_listing(found, {"modificationTime": sf.col("modificationTime")}, place), files)
        columns |= {FILE_PATH: sf.col("path")} if source._has_paths else {}
        in_file = sf.concat(columns["document_id"], "suffix")
        columns["document_id"] = sf.when(sf.col("is_row"), sf.col("suffix")).otherwise(in_file)
        documents = _select(found, **columns | {"payload": sf.col("payload"), "error": sf.col("error")})
    elif is_files and source.is_read_by_tasks:
        documents = _listed_documents(_listing(found, columns, place), files)
    else:
        if IS_REPLACED in found.columns:
            columns = _sparing_replaced(columns, source, place)
        documents = _select(found, **columns)
        if is_split:
            check_payload(documents)
            parts = payload_rows(documents, files.reader.reader).withColumn(
                "document_id", sf.concat("document_id", "suffix")
            )
            documents = parts.select(*columns, "error", *["suffix"] * ("headers" in columns)).drop("content_type")
        if IS_REPLACED in columns:
            reason = sf.struct(*map(sf.lit, ("source", REPLACED, None, None))).cast(REASON)
            error = sf.when(sf.col(IS_REPLACED), reason).otherwise(sf.col("error") if is_split else None)
            documents = documents.withColumn("error", error).drop(IS_REPLACED)
    if source.profile is not None and not settings.prefilter:  # the service unwraps what it is handed
        documents = unwrapped(documents, Profile.load(source.profile), settings.limits)
    # Joins read whole numbers themselves, to tell dates, seconds and milliseconds apart, and apply their `time_zone`.
    is_read_by_joins = settings.joins.time_zone or isinstance(documents.schema["timestamp"].dataType, IntegralType)
    if source.timestamp and (settings.prefilter or not is_read_by_joins):
        documents = _in_session_zone(documents)
    if settings.joins.timestamps and source.is_of_transport("timestamp") and not settings.prefilter:
        documents = documents.withColumn("timestamp", transport_time(settings.joins))
    if _STATED_TIME in columns:
        documents = documents.withColumn("timestamp", sf.coalesce(_STATED_TIME, "timestamp")).drop(_STATED_TIME)
    return documents


def _sparing_replaced(columns: dict[str, Column], source: SourceSettings, place: SourceFiles) -> dict[str, Column]:
    """The columns with `IS_REPLACED`. The user's expressions skip the row of a replaced file, which is empty."""
    is_read = ~sf.col(IS_REPLACED)
    name = sf.col("path") if place.root is None else _below("path", place.root)
    return columns | {
        "document_id": sf.when(is_read, columns["document_id"]).otherwise(name),
        "payload": sf.when(is_read, columns["payload"]),
        "stream": sf.when(is_read, columns["stream"]).otherwise(sf.lit(source.stream)),
        "timestamp": sf.when(is_read | sf.lit(source.is_of_transport("timestamp")), columns["timestamp"]),
        IS_REPLACED: sf.col(IS_REPLACED),
    }


def _with_headers(
    records: DataFrame, columns: dict[str, Column], settings: PipelineSettings, is_binary: bool
) -> tuple[DataFrame, dict[str, Column]]:
    """Kafka's records, and their columns as keys and headers say. An expression in the settings outranks a header."""
    source, nothing = settings.source, sf.lit(None).cast("binary")
    has_own_id, has_own_time = source.is_of_transport("document_id"), source.is_of_transport("timestamp")
    own = headers_of(records, with_times=has_own_time)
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
        if FINGERPRINT in columns:
            stated[FINGERPRINT] = fingerprint(read["document_id"])
        if has_own_time:
            stated[_STATED_TIME] = sf.timestamp_micros(read["timestamp_us"])
            stated[LOCAL_TIME] = read["local_time"]
    return records, columns | stated


def check_payload(messages: DataFrame) -> None:
    """Raise `SettingsError` unless the column `payload` can hold documents."""
    kind = messages.schema["payload"].dataType
    if not isinstance(kind, BinaryType | StringType):
        raise SettingsError(f"source.payload must be binary or a string, but it is {kind.simpleString()}")


def file_reader(settings: PipelineSettings, spark: SparkSession) -> FileReader:
    """How the pipeline unpacks and splits files; raises `SettingsError`."""
    source = settings.source
    reader = FileReader.of(source.record, local_dtd(settings.dtd, spark), settings.limits, source.extract)
    reader = for_fields(reader, settings.typed_fields())
    reader = replace(reader, needs_records=reader.needs_all_values or settings.subscriptions is None)
    return replace(reader, trims=not settings.prefilter, by_offset=source.record_ids == "offset")


def for_fields(reader: FileReader, fields: Fields | None) -> FileReader:
    """With a rescued column, no value may be lost, and a draft's own record leaves some files whole."""
    if fields is None:
        return reader
    return replace(reader, is_whole=fields._whole_files(reader.record), needs_all_values=fields.rescued is not None)


def _in_session_zone(documents: DataFrame) -> DataFrame:
    """Give timestamps without a zone that of the private session; joins would read them in the caller's."""
    given = sf.col("timestamp")
    instant = given.try_cast(TimestampType())
    if isinstance(documents.schema["timestamp"].dataType, StringType):  # invalid text stays, to be reported
        instant = sf.coalesce(sf.date_format(instant, "yyyy-MM-dd HH:mm:ss.SSSSSSXXX"), given)
    return documents.withColumn("timestamp", instant)


def _select(frame: DataFrame, **columns: Column) -> DataFrame:
    return frame.select(*(column.alias(name) for name, column in columns.items()))


def _below(path: str, root: str) -> Column:
    """The path of a file below `root`, or its name if it is that path."""
    inner = sf.regexp_replace(path, f"^(?:{AUTHORITY.pattern})?{re.escape(without_authority(root))}(?:/+|$)", "")
    return sf.when(inner == "", sf.element_at(sf.split(path, "/"), -1)).otherwise(inner)
