"""A pipeline's results as records of Kafka."""

from __future__ import annotations

from collections.abc import Mapping

from pyspark.sql import DataFrame
from pyspark.sql import functions as sf

from sardonyx.spark.sinks.rows import EXACT_TIMES

__all__ = ["as_messages", "kafka_record_bytes"]

_KAFKA_REQUEST_BYTES = 1024 * 1024
"""The default of the producer's `max.request.size`."""
_KAFKA_OVERHEAD_BYTES = 128
_KAFKA_ID_CHARACTERS = 1024
"""What the dead letter for an oversized record keeps of each id."""


def kafka_record_bytes(options: Mapping[str, str]) -> tuple[int, str]:
    """How many bytes of content fit into a record of a Kafka sink, and the message for one that has more."""
    limit = int(options.get("kafka.max.request.size", _KAFKA_REQUEST_BYTES))
    message = f"the record exceeds {limit} bytes: raise kafka.max.request.size and the topic's max.message.bytes"
    return limit - _KAFKA_OVERHEAD_BYTES, message


def as_messages(results: DataFrame, options: Mapping[str, str]) -> DataFrame:
    """Results for Kafka: `notification_id` as key, which identifies duplicates, and JSON as value.

    A record that the producer would reject for its size, on every retry of the batch, becomes a dead letter.
    """
    room, message = kafka_record_bytes(options)
    error = sf.struct(sf.lit("limit").alias("kind"), sf.lit(message).alias("message")).alias("error")
    ids = [sf.substring(name, 1, _KAFKA_ID_CHARACTERS).alias(name) for name in ("document_id", "subscription_id")]
    as_json = {"ignoreNullFields": "true", **EXACT_TIMES}
    value, letter = (sf.to_json(row, as_json) for row in (sf.struct("*"), sf.struct(*ids, error)))
    key = sf.coalesce("notification_id", "document_id")
    records = results.select("document_id", "subscription_id", key.alias("key"), value.alias("value"))
    size = sf.coalesce(sf.octet_length("key"), sf.lit(0)) + sf.octet_length("value")
    fits = size <= room
    return records.select(
        sf.when(fits, sf.col("key")).otherwise(ids[0]).alias("key"),
        sf.when(fits, sf.col("value")).otherwise(letter).alias("value"),
        (~fits).alias("is_oversized"),
    )
