"""The driver's part: from documents to the records of a topic that the service reads."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Any

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as sf

from sardonyx.errors import SubscriptionFileError
from sardonyx.profiles import Profile
from sardonyx.spark.column.functions import Matcher
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.pipeline.prefilter.filters import FilterSource
from sardonyx.spark.pipeline.prefilter.records import forwarded_records
from sardonyx.spark.pipeline.prefilter.task import WantedTask
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.sinks.messages import kafka_record_bytes

__all__ = ["Prefilter"]

STORE_PATIENCE_S = 300.0
"""How long a batch waits for a store that cannot be read."""

_RETRY_S = 2.0
_HEADERS_BYTES = 8192
"""The room in a record that a payload leaves for headers, or else it is compressed."""
_LOGGED = 20
"""Dead letters of a batch that are logged one by one."""
_LOG = logging.getLogger("sardonyx")


class Prefilter:
    """Hands the wanted documents of each batch to Kafka. Not thread-safe."""

    def __init__(self, settings: PipelineSettings) -> None:
        """Raises `SettingsError` for an unknown profile."""
        self._settings = settings
        # The store does not say which profiles the service uses, and too many documents do no harm.
        names = dict.fromkeys([*Profile.names(), settings.source.profile, *settings.prefilter_profiles])
        self._profiles = [Profile.load(name) for name in names if name]
        assert settings.subscriptions is not None
        self.filters = FilterSource(settings.subscriptions, self._profiles)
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
        room, _ = kafka_record_bytes(self._settings.sink.options)
        # Copies, because a profile that this process has used holds brokers, which cannot be pickled.
        of_alerts = tuple(Profile(**each.model_dump()) for each in self._profiles if each.document.references)
        task = WantedTask(
            matcher.index.reference(), envelopes, room - _HEADERS_BYTES, of_alerts, self.filters.key_paths
        )
        function = column_function(task)
        column: Column = function(sf.col("payload"), sf.col("document_id"), sf.col("stream"))
        return column.alias("matches")

    def hand_over(self, documents: DataFrame) -> dict[str, int]:
        """Write the wanted documents, and for the service's dead letters those that fail; returns the counts."""
        # Cached and counted, because Spark's Kafka sink delivers no `Observation`.
        records = forwarded_records(documents, self._settings).persist()
        try:
            totals = ["count(*) documents", "count(value) - count(refusal) - count(outline) handed_over"]
            totals += ("count(refusal) dead_letters", "count(outline) outlines")
            counts: dict[str, int] = records.selectExpr(*totals).collect()[0].asDict()
            if not counts["outlines"]:
                del counts["outlines"]
            if counts["dead_letters"]:
                for (refusal,) in records.select("refusal").dropna().take(_LOGGED):
                    _LOG.warning("document %r is not handed over: %s", *refusal)
            if counts["handed_over"] or counts["dead_letters"] or "outlines" in counts:
                ordered = _in_order(records)
                writer = ordered.select("key", "value", "headers", sf.lit(0).alias("partition")).write
                writer.format("kafka").options(**self._settings.sink.options).save()
        finally:
            records.unpersist()
        return counts


def _in_order(records: DataFrame) -> DataFrame:
    """The records to write, by time in one task: without reports of progress, an overtaken document is late.

    Kafka's timestamp says little of a record that a header dates, so that record overtakes none of its partition.
    """
    placed = records.withColumns({"task": sf.spark_partition_id(), "position": sf.monotonically_increasing_id()})
    latest = sf.max("timestamp").over(Window.partitionBy("task").orderBy("position"))
    time = sf.when(sf.col("is_dated"), latest).otherwise(sf.col("timestamp"))
    return (
        placed.dropna(subset="value").repartition(1).withColumn("time", time).sortWithinPartitions("time", "position")
    )
