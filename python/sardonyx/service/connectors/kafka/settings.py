"""`TopicSettings`: a source with the key `kafka`. They load without the extra `kafka`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from typing import Any, Literal, Self

from pydantic import Field, model_validator

from sardonyx.kafka.cluster import Cluster
from sardonyx.service.connectors.pipeline import check_for_spark
from sardonyx.service.contracts.sources import Source, SourceSettings
from sardonyx.service.sources.name_prefixes import needs_prefix
from sardonyx.store.pipelines import Options

__all__ = ["TopicSettings", "is_topic"]


def is_topic(name: str) -> bool:
    """Whether Kafka allows this name for a topic.

    >>> is_topic("shop.orders"), is_topic("^shop.*"), is_topic("..")
    (True, False, False)
    """
    return re.fullmatch(r"[A-Za-z0-9._-]{1,249}", name) is not None and name not in (".", "..")


class TopicSettings(SourceSettings, frozen=True):
    """One or more Kafka topics."""

    peer = "Kafka"
    equal_names = "shared"

    kafka: str = Field(description="For a Kafka topic: the name of its cluster in `kafka`.")
    topic: str | tuple[str, ...] | None = Field(
        default=None, description="The topic whose records are documents, or a list of topics."
    )
    group: str | None = Field(
        default=None,
        min_length=1,
        description="The consumer group for its offsets. By default `sardonyx-service-ID-STREAM`.",
    )
    obey_stream_header: bool | None = Field(
        default=None,
        description="Whether a record's header `stream` names its stream, so that producers can reach every stream. "
        "Unless this is stated, a record that names another stream is a dead letter.",
    )
    runs_on: Literal["service", "spark"] = Field(
        default="service",
        description="Who reads and matches the topic. With `spark`, that is `sardonyx run --service FILE`.",
    )

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not all(map(is_topic, self._topics)):
            raise self._refusal("it needs a topic of letters, digits, '.', '_', '-'")
        return self

    @property
    def name(self) -> str:
        """The cluster and the topic."""
        return f"kafka:{self.kafka}/{','.join(self._topics)}"

    @property
    def _topics(self) -> tuple[str, ...]:
        return (self.topic,) if isinstance(self.topic, str) else tuple(dict.fromkeys(self.topic or [""]))

    def parts(self) -> Sequence[SourceSettings]:
        """A source for each topic, so that a topic which fails or lags holds up no other."""
        return [self.model_copy(update={"topic": topic}) for topic in self._topics]

    def check_in(self, name: str, service_settings: Any) -> None:
        """Raise `SettingsError` if the cluster is unknown, or another stream reads the topic with the same group."""
        if self.kafka not in service_settings.kafka:
            raise self._refusal(f"the setting kafka has no cluster {self.kafka!r}")
        own = {each.name for each in self.parts()}
        if self.runs_on == "spark":
            check_for_spark(self, service_settings)
            namesakes = [part.name for each in service_settings.streams[name].sources for part in each.parts()]
            if any(namesakes.count(each) > 1 for each in own):
                raise self._refusal(f"the stream {name!r} has this topic twice; on Spark it can have it only once")
        for other, stream in service_settings.streams.items():
            # With shared offsets, one would continue after records that only the other has read.
            sources = (each for each in stream.sources if getattr(each, "group", None) == self.group)
            shares = (part.name in own for each in sources for part in each.parts())
            if self.group and other != name and any(shares):
                raise self._refusal(f"the streams {name!r} and {other!r} need a group each")

    def source(self, context: Any) -> Source:
        """The source that reads the topic, or that follows Spark."""
        from sardonyx.service.connectors.kafka.source import SparkTopicSource, TopicSource  # need the extra `kafka`

        cluster = Cluster(f"kafka.{self.kafka}", context.shared.settings.kafka[self.kafka])
        group = self._group(context.service_id, context.stream)
        skips_history = cluster.config.get("auto.offset.reset") in ("latest", "largest", "end")
        history = f"{self.name} {group}" if skips_history else None
        label = partial(self._label, context)
        topic = TopicSource(
            context, cluster, self._topics[0], group, history, label, obeys_stream=self.obey_stream_header
        )
        if self.runs_on == "spark":
            return SparkTopicSource(context, self.spark_options(context.service_id, context.stream), topic)
        return topic

    def spark_options(self, service_id: str, stream: str) -> Options:
        """The settings of this source that Spark's tasks need."""
        group = self._group(service_id, stream)
        return Options(self.record, self.skip_repeated_records, group, self.ignore_formatting, self.obey_stream_header)

    def _label(self, context: Any) -> str:
        """Keeps its records apart from an equally named topic of its stream on another cluster. It blocks."""
        stream = context.shared.settings.streams.get(context.stream)
        topics = (each for each in (stream.sources if stream else ()) if isinstance(each, TopicSettings))
        clusters = [each.kafka for each in topics if self._topics[0] in each._topics]
        return f"{self.kafka}/" if needs_prefix(context, f"topic {self._topics[0]}", self.kafka, clusters) else ""

    def _group(self, service_id: str, stream: str) -> str:
        return self.group or f"sardonyx-service-{service_id}-{stream}"
