"""The Kafka records that the prefilter writes. The service reads each as it would have read the source's message."""

from __future__ import annotations

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf
from pyspark.sql.types import StringType

from sardonyx.inputs.messages import CONTENT_HEADERS, FAULT, HEADERS, LONGEST_NAME, NAME, PART, SENT
from sardonyx.kafka import completion
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.sinks.messages import kafka_record_bytes
from sardonyx.spark.sources.messages import NO_HEADERS, headers_named

__all__ = ["forwarded_records"]

_HEADER_BYTES = 10
"""What Kafka adds to the name and value of a header, at most."""


def forwarded_records(documents: DataFrame, settings: PipelineSettings) -> DataFrame:
    """A row for each document with the column `matches`; only nulls for a document that is not wanted.

    The value is the original one if that fits. A document that cannot be forwarded has a `refusal`, and its record
    tells the service so. `is_dated` says whether a header replaces `timestamp`.
    `outline` is the content type of a value that is one.
    """
    source, has = settings.source, set(documents.columns)
    nothing = sf.lit(None).cast("binary")
    own, key = (sf.col("headers"), sf.col("key")) if "headers" in has else (sf.expr(NO_HEADERS), nothing)
    original = sf.col("original") if "original" in has else nothing
    failure = _failure("matches.failure_kind", "matches.failure")
    is_sent = sf.col("matches.payload").isNotNull() | failure.isNotNull()
    # What cannot be unpacked into one document here, such as an archive, is left to the service.
    failure = sf.when(original.isNull() | sf.col("document_id").isNull(), failure)
    if "error" in has:
        failure = sf.coalesce(_failure("error.kind", "error.message"), failure)
    sent = {
        "document_id": sf.col("document_id"),
        "timestamp": sf.col("timestamp"),
        "key": key if source.key_is_id else nothing,
        "headers": _headers(documents, settings, own),
        "original": sf.when(sf.col("matches.content_type").isNull(), original),
        "outline": sf.col("matches.content_type"),
        "decoded": sf.col("matches.payload"),
        "failure": failure,
        "is_dated": _has(own, "timestamp"),
    }
    rows = documents.select(*(sf.when(is_sent, column).alias(name) for name, column in sent.items()))

    room, advice = kafka_record_bytes(settings.sink.options)
    is_reported = settings.checkpoint is not None
    room -= is_reported * (len(completion.HEADER) + _HEADER_BYTES)
    headers, key_bytes = sf.col("headers"), sf.coalesce(sf.length("key"), sf.lit(0))
    used = sf.aggregate(
        headers, key_bytes, lambda n, it: n + sf.length(it["key"]) + sf.length(it["value"]) + _HEADER_BYTES
    )
    is_original, is_decoded = (sf.length(name) + used <= room for name in ("original", "decoded"))
    is_too_large = headers.isNotNull() & ~sf.coalesce(is_original | is_decoded, sf.lit(False))
    too_large = sf.when(is_too_large, _failure(sf.lit("limit"), sf.lit(advice)))
    rows = rows.withColumns({"failure": sf.coalesce("failure", too_large), "is_original": is_original})

    def by_form(failed: Column, original: Column, decoded: Column) -> Column:
        return sf.when(sf.col("failure").isNotNull(), failed).when(sf.col("is_original"), original).otherwise(decoded)

    fault = _header(
        FAULT, sf.format_string("%s: the prefilter cannot forward it: %s", "failure.kind", "failure.message")
    )
    with_fault = sf.transform(sf.concat(headers, sf.array(fault)), lambda it: _header(it["key"], _cut(it["value"])))
    unlabelled = headers_named(headers, [name for name in HEADERS if name not in CONTENT_HEADERS])
    labelled = sf.concat(unlabelled, sf.array(_header("content-type", sf.col("outline"))))
    written = by_form(with_fault, headers, sf.when(sf.col("outline").isNull(), unlabelled).otherwise(labelled))
    if is_reported:
        written = sf.concat(written, sf.array(_header(completion.HEADER, sf.lit(""))))
    return rows.select(
        by_form(_cut(sf.col("key")), sf.col("key"), sf.col("key")).alias("key"),
        by_form(sf.lit("").cast("binary"), sf.col("original"), sf.col("decoded")).alias("value"),
        written.alias("headers"),
        sf.when(sf.col("failure").isNotNull(), sf.struct("document_id", "failure.message")).alias("refusal"),
        "timestamp",
        "is_dated",
        sf.when(sf.col("failure").isNull(), sf.col("outline")).alias("outline"),
    )


def _headers(documents: DataFrame, settings: PipelineSettings, own: Column) -> Column:
    """What the source implies, then the message's `own` headers, then what the settings say: the last header counts."""
    source, name, timestamp = settings.source, sf.col("document_id"), _iso_timestamp(documents)
    implied, settled = {}, {"stream": sf.col("stream")}
    if not source.is_of_transport("document_id"):
        settled["document-id"] = name
    else:
        if "suffix" in documents.columns:
            name, settled[PART] = name.substr(sf.lit(1), sf.length(name) - sf.length("suffix")), sf.col("suffix")
        implied[NAME] = implied["idempotency-key"] = name
    if source.is_of_transport("timestamp"):
        # With `arrival-time`, the time yields to `joins.timestamps` of the service.
        implied["timestamp"] = implied["arrival-time"] = sf.when(~_has(own, "timestamp"), timestamp)
        implied[SENT] = sf.when(_has(own, "timestamp"), timestamp)
    else:
        settled["timestamp"] = timestamp
    first, last = ([sf.array(_header(*each)) for each in texts.items()] for texts in (implied, settled))
    return headers_named(sf.concat(*first, own, *last), HEADERS)


def _has(headers: Column, name: str) -> Column:
    return sf.exists(headers, lambda each: each["key"] == name)


def _header(name: str | Column, value: Column) -> Column:
    return sf.struct(sf.lit(name).alias("key"), value.cast("binary").alias("value"))


def _cut(value: Column) -> Column:
    """The record that reports a failure must fit, whatever made the document too large."""
    return sf.substring(value, 1, LONGEST_NAME)


def _failure(kind: str | Column, message: str | Column) -> Column:
    return sf.when(sf.isnotnull(kind), sf.named_struct(sf.lit("kind"), kind, sf.lit("message"), message))


def _iso_timestamp(documents: DataFrame) -> Column:
    """Text is in ISO 8601 already, or invalid, which the service reports."""
    if isinstance(documents.schema["timestamp"].dataType, StringType):
        return sf.col("timestamp")
    return sf.date_format("timestamp", "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX")
