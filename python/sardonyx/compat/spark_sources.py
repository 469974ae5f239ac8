"""The documents of a `SourceConfig`, with the columns and ids that they had."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Iterable
from typing import Any
from urllib.parse import unquote, urlsplit

from pyspark.errors import AnalysisException
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.compat.spark_config import SourceConfig
from sardonyx.spark.column.population import given_limits
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.sources.documents import _below, open_documents
from sardonyx.spark.sources.hadoop_listing import ANY_FILE_AGE
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.sources.options import source_files
from sardonyx.system.locations import uri_scheme
from sardonyx.system.storage import Location, open_folder

_COLUMNS = "document_id string, payload {}, stream string, timestamp timestamp, source_error string"
_NOT_JSON = json.dumps({"kind": "source_format", "message": "the line is not a JSON object of a document"})


def read_documents(spark: SparkSession, source: SourceConfig, limits: Any = None, dated: Collection[str] = ()) -> Any:
    """All documents of a source. Those of the streams `dated` do not get the time of their file."""
    documents = _documents(spark, source, limits, dated, streaming=False)
    empty = _empty(spark, source, documents.inputFiles())
    return documents if empty is None else documents.unionByName(empty)


def stream_documents(spark: SparkSession, source: SourceConfig, limits: Any = None, dated: Collection[str] = ()) -> Any:
    """The same as a stream, without empty files."""
    return _documents(spark, source, limits, dated, streaming=True)


def empty_documents(
    spark: SparkSession, source: SourceConfig, checkpoint: Location, batch_id: int,
    limits: Any = None, dated: Collection[str] = (),  # noqa: ARG001
) -> DataFrame | None:  # fmt: skip
    """The empty files of a micro-batch, which Spark logs in its checkpoint and then skips."""
    logs = SparkLogs(open_folder(checkpoint, "checkpoint", spark))

    def log(number: int) -> list[Any]:
        folder = logs.folder / "sources" / "0"
        content = folder.read_plain(str(number)) or folder.read_plain(f"{number}.compact") or b""
        return [json.loads(line) for line in content.splitlines()[1:]]

    start, end = (logs.file_offset(n) + 1 for n in (batch_id - 1, batch_id))
    files = (file["path"] for n in range(start, end) for file in log(n) if file["batchId"] == n)
    return _empty(spark, source, files)


def _located(source: SourceConfig) -> str:
    return source.path if uri_scheme(source.path) else os.path.abspath(source.path)


def _root(spark: SparkSession, source: SourceConfig) -> str:
    return source_files(spark, source.settings()).root or ""


def _relative(name: Column, source: SourceConfig) -> Column:
    """Ids were relative also below a path with escaped wildcards, where today's are absolute."""
    root = re.sub(r"\\(.)", r"\1", re.sub(r"/[^/]*(?<!\\)[*?\[{].*", "", _located(source)))
    root = root if os.path.isdir(root) else os.path.dirname(root)
    return sf.regexp_replace(name, f"^(?:file:(?://)?)?{re.escape(root)}/", "")


def _empty(spark: SparkSession, source: SourceConfig, uris: Iterable[str]) -> DataFrame | None:
    paths = [unquote(urlsplit(uri).path) for uri in uris if uri.startswith("file:")]
    rows = [
        (path, b"", source.stream, None, None) for path in paths if os.path.isfile(path) and not os.path.getsize(path)
    ]
    if not rows or source.kind not in ("files", "records"):
        return None
    name = sf.concat(_below("document_id", _root(spark, source)), sf.lit("#0" if source.record else ""))
    return spark.createDataFrame(rows, _COLUMNS.format("binary")).withColumn("document_id", _relative(name, source))


def _documents(spark: SparkSession, source: SourceConfig, limits: Any, dated: Collection[str], streaming: bool) -> Any:
    today, path = source.settings(), _located(source)
    if today.format == "binaryFile":
        today = today.model_copy(update={"timestamp": "timestamp(null)"} if source.stream in dated else {})
        checkpoint = "unused" if streaming else None
        settings = PipelineSettings(source=today, subscriptions="", checkpoint=checkpoint, limits=given_limits(limits))
        opened = open_documents(spark, settings)
        files = opened.documents(opened.rows)
        error = sf.expr("to_json(error)" if "error" in files.columns else "string(null)")
        name = _relative(sf.col("document_id"), source)
        return files.withColumns({"document_id": name, "source_error": error}).drop("error")
    reader: Any = (spark.readStream if streaming else spark.read).options(**ANY_FILE_AGE, **today.options)
    stream = sf.coalesce(sf.col("stream").cast("string"), sf.lit(source.stream))
    if source.kind == "parquet":
        try:
            rows = reader.schema(spark.read.options(**today.options).parquet(path).schema).parquet(path)
        except AnalysisException:  # no file yet
            rows = reader.schema(_COLUMNS.format("binary")).parquet(path)
        return rows.withColumn("stream", stream if "stream" in rows.columns else sf.lit(source.stream).cast("string"))
    lines = reader.json(path, _COLUMNS.format("string"), columnNameOfCorruptRecord="source_error")
    lines = lines.withColumn("file", sf.expr("url_decode(replace(_metadata.file_path, '+', '%2B'))"))
    unnamed = sf.concat(
        _below("file", _root(spark, source)), sf.expr("'#' || left(sha2(coalesce(source_error, payload, ''), 256), 16)")
    )
    of_file = sf.when(stream.isin(*dated), None).otherwise(sf.col("_metadata.file_modification_time"))
    return lines.select(
        sf.coalesce(sf.expr("if(source_error IS NULL, document_id, null)"), _relative(unnamed, source)).alias(
            "document_id"
        ),
        "payload",
        stream.alias("stream"),
        sf.coalesce("timestamp", of_file).alias("timestamp"),
        sf.when(sf.col("source_error").isNotNull(), _NOT_JSON).alias("source_error"),
    )
