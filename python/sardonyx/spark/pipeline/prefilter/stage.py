"""The driver's part: from documents to the records of a topic that the service reads."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Any

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf
from pyspark.sql.types import StringType

from sardonyx.errors import SubscriptionFileError
from sardonyx.profiles import Profile
from sardonyx.spark.column.functions import Matcher
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.pipeline.messages import kafka_record_bytes
from sardonyx.spark.pipeline.prefilter.filters import NecessaryFilters
from sardonyx.spark.pipeline.prefilter.task import WantedTask
from sardonyx.spark.pipeline.settings import PipelineSettings

__all__ = ["Prefilter"]

STORE_PATIENCE_S = 300.0
"""How long a batch waits for a store that cannot be read."""

_RETRY_S = 2.0
_HEADER_BYTES = 4
_LOGGED = 20
"""Dead letters of a batch that are logged one by one."""
_LOG = logging.getLogger("sardonyx")


class Prefilter:
    """Hands the wanted documents of each batch to Kafka. Not thread-safe."""

    def __init__(self, settings: PipelineSettings) -> None:
        """Raises `SettingsError` for an unknown profile."""
        self._settings = settings
        # The store does not say which profiles the service uses, and too many documents do no harm.
        self._profiles = [
            Profile.load(name) for name in dict.fromkeys([*Profile.names(), settings.source.profile]) if name
        ]
        self.filters = NecessaryFilters(settings.subscriptions, self._profiles)
        """What the batches are matched with."""

    def await_store(self, refresh: Callable[[], tuple[Any, str | None]]) -> None:
        """Call `FollowedSubscriptions.refresh` until it succeeds: former filters would drop what new ones want.

        Raises `SubscriptionFileError` after `STORE_PATIENCE_S`.
        """
        deadline, logged = time.monotonic() + STORE_PATIENCE_S, None
        while (problem := refresh()[1]) is not None:
            if time.monotonic() >= deadline:
                raise SubscriptionFileError(f"{problem}; the next run continues with this batch")
            if problem != logged:
                _LOG.warning("the batch waits: %s", logged := problem)
            time.sleep(_RETRY_S)

    def column(self, matcher: Matcher) -> Column:
        """The column `matches` for `hand_over`, of a matcher with the `filters`."""
        envelopes = tuple(dict.fromkeys(each for profile in self._profiles for each in profile.envelopes))
        source = self._settings.source
        naming = None
        if source.profile is not None and source.is_of_transport("document_id"):
            naming = Profile.load(source.profile).model_dump()  # executors need not have its folder
        task = WantedTask(matcher.index.reference(), envelopes, self._settings.limits, naming)
        function = column_function(task)
        column: Column = function(sf.col("payload"), sf.col("document_id"), sf.col("stream"))
        return column.alias("matches")

    def hand_over(self, documents: DataFrame) -> dict[str, int]:
        """Write the wanted documents, and log those that cannot be written; returns the counts."""
        # Cached and counted, because Spark's Kafka sink delivers no `Observation`.
        records = self._records(documents).persist()
        try:
            totals = ("count(*) documents", "count(value) handed_over", "count(refusal) dead_letters")
            counts: dict[str, int] = records.selectExpr(*totals).collect()[0].asDict()
            if counts["dead_letters"]:
                for (refusal,) in records.select("refusal").dropna().take(_LOGGED):
                    _LOG.warning("document %r is not handed over: %s", *refusal)
            if counts["handed_over"]:
                wanted = records.withColumn("position", sf.monotonically_increasing_id()).dropna(subset="value")
                # One task and one partition: the service's joins refuse a document that a later one has overtaken.
                ordered = wanted.repartition(1).sortWithinPartitions("timestamp", "position")
                writer = ordered.select("key", "value", "headers", sf.lit(0).alias("partition")).write
                writer.format("kafka").options(**self._settings.sink.options).save()
        finally:
            records.unpersist()
        return counts

    def _records(self, documents: DataFrame) -> DataFrame:
        """A row for each document: its Kafka record, or its `refusal`, or only nulls if it is not wanted."""
        name, payload = sf.col("document_id"), sf.col("matches.payload")
        key = sf.when(sf.col("matches.stated_id").isNull(), name)  # without an id, the service's profile assigns it
        texts = {"document-id": key, "stream": sf.col("stream"), "timestamp": _iso_timestamp(documents)}
        # A document without an id is named after its Kafka record, which is another record if this batch is repeated.
        texts["idempotency-key"] = sf.when(key.isNull(), name)
        if self._settings.source.is_of_transport("timestamp"):
            texts["arrival-time"] = texts["timestamp"]  # so that `joins.timestamps` of the service takes precedence
        pairs = (sf.struct(sf.lit(each).alias("key"), texts[each].cast("binary").alias("value")) for each in texts)
        headers = sf.filter(sf.array(*pairs), lambda header: header["value"].isNotNull())
        size = sf.octet_length(payload) + sf.octet_length(sf.concat_ws("", key, *texts.values()))
        room, advice = kafka_record_bytes(self._settings.sink.options)
        is_too_large = size > room - sum(len(each) + _HEADER_BYTES for each in texts)
        unread = [sf.col("error.message")] if "error" in documents.columns else []
        reason = sf.coalesce(*unread, "matches.reason", sf.when(is_too_large, advice))
        record = {"key": key, "value": payload, "headers": headers, "timestamp": sf.col("timestamp")}
        return documents.select(
            *(sf.when(payload.isNotNull() & reason.isNull(), record[each]).alias(each) for each in record),
            sf.when(reason.isNotNull(), sf.struct(name, reason.alias("reason"))).alias("refusal"),
        )


def _iso_timestamp(documents: DataFrame) -> Column:
    """Text is in ISO 8601 already, or invalid, which the service reports."""
    if isinstance(documents.schema["timestamp"].dataType, StringType):
        return sf.col("timestamp")
    return sf.date_format("timestamp", "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX")
