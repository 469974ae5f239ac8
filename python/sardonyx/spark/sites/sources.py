"""The topics that a site on Spark reads: its `documents`, and the link of each neighbour."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.catalog import Catalog
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.sites.kafka_options import java_options

__all__ = ["Input", "find_inputs", "may_hide_documents", "read_stream"]


@dataclass(frozen=True, slots=True)
class Input:
    """One incarnation of a topic."""

    neighbour: str | None
    """Whose link it is; None for `documents`."""
    topic: str
    topic_id: str
    partitions: int

    @property
    def site(self) -> str:
        """Its key in `RouteTask.positions`."""
        return self.neighbour or "here"

    @property
    def name(self) -> str:
        """Its key in `Progress.positions` and in the checkpoint."""
        return f"{self.site} {self.topic_id}"

    def resume(self, settings: SiteSettings, offsets: Mapping[int, int]) -> dict[int, int]:
        """For each partition the given offset, or the oldest one that is left; logs a loss. Raises `KafkaException`."""
        positions = {number: offsets.get(number) for number in range(self.partitions)}
        cluster, is_link = settings.cluster(self.neighbour), self.neighbour is not None
        with closing(clients.reader(cluster, settings.group_at(self.neighbour))) as reader:
            places = clients.resume(reader, self.topic, positions, transactional=is_link, cluster=cluster)
        return {place.partition: place.offset for place in places}


def find_inputs(settings: SiteSettings, catalog: Catalog) -> list[Input]:
    """`documents`, then the links. Waits a while for a topic that is being re-created; raises `KafkaException`."""
    deadline = time.monotonic() + clients.WAIT_S

    def find(neighbour: str | None) -> Input:
        topic = settings.topic("documents" if neighbour is None else f"link.{settings.site}", neighbour)
        while True:
            try:
                return Input(neighbour, topic, *catalog.describe(topic, neighbour))
            except KafkaException as failure:
                error = failure.args[0]
                if error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART or time.monotonic() > deadline:
                    text = f"{topic} at {neighbour or settings.site}: {error.str()}"
                    raise KafkaException(KafkaError(error.code(), text)) from failure
                time.sleep(1)

    return clients.concurrently(find, (None, *settings.neighbours))


def read_stream(
    spark: SparkSession, settings: SiteSettings, starts: Mapping[Input, Mapping[int, int]], most: int
) -> DataFrame:
    """The records of all inputs from these offsets on, with the column `site`; at most `most` per batch and input."""
    frames = []
    for one, offsets in starts.items():
        options = {
            **java_options(settings.cluster(one.neighbour)),
            "kafka.isolation.level": "read_committed",
            "kafka.allow.auto.create.topics": "false",
            "subscribe": one.topic,
            "includeHeaders": "true",
            "startingOffsets": json.dumps({one.topic: offsets}),
            "maxOffsetsPerTrigger": str(most),
        }
        frame = spark.readStream.format("kafka").options(**options).load()
        frames.append(frame.withColumn("site", sf.lit(one.neighbour).cast("string")))
    return _union(frames)


def may_hide_documents(spark: SparkSession) -> bool:
    """During a batch of `read_stream`: whether an open transaction may have kept records of `documents` from it."""
    try:
        if (execution := Execution.current(spark)) is None:
            return True
        documents = execution.kafka_sources()[0]
        ends, latest = documents.batch_offsets()
        return bool(documents.hidden_ends(latest or ends))
    except Py4JError, KeyError:
        return True  # the site then looks at the next records with its own client


def _union(frames: Sequence[DataFrame]) -> DataFrame:
    """By halves: Spark analyses the whole plan at each `union`, which is quadratic for a chain."""
    half = len(frames) // 2
    return _union(frames[:half]).union(_union(frames[half:])) if half else frames[0]
