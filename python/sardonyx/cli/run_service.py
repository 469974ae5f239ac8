"""`sardonyx run --service`: Spark publishes the topics that the service's settings leave to it."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from sardonyx.cli import common
from sardonyx.errors import SettingsError

if TYPE_CHECKING:
    from sardonyx.service import ServiceSettings
    from sardonyx.spark import BatchReport
    from sardonyx.spark.publishing.topics import Topic, TopicBatch

__all__ = ["run_service", "topics_of"]

_OPTIONS = ("stream", "trigger", "cores", "connections")


def run_service(
    file: Path, given: Mapping[str, Any], on_batch: Callable[[BatchReport, Mapping[str, str]], None]
) -> None:
    """Publish until Ctrl-C or SIGTERM, or one batch. `given` are the options of `run`.

    `on_batch` gets each report with its `topic` and `stream`.
    Raises what `publish_topics` raises.
    """
    from sardonyx.service import ServiceSettings  # an extra

    for option in click.get_current_context().command.params:
        if given.get(str(option.name)) and option.name not in _OPTIONS:
            raise click.UsageError(f"{option.opts[-1]} does not go with --service, whose file has all settings")
    trigger_s, settings = _trigger(given["trigger"]), ServiceSettings.read(file)
    topics = topics_of(settings, given["stream"])

    from sardonyx.spark import BatchReport, local_session
    from sardonyx.spark.publishing.driver import CONNECTIONS, Driver
    from sardonyx.spark.publishing.topics import SparkExecutors, publish_topics

    names = {topic.key: topic.name for topic in topics}

    def report(batch: TopicBatch) -> None:
        origin = {"topic": names[batch.key], "stream": batch.key.stream}
        on_batch(BatchReport(batch.number, batch.version, batch.counts._asdict(), 0, batch.duration_s, {}), origin)

    with (
        common.interruptible(),
        closing(Driver(settings.store, settings.schema_name, settings.publishing, file)) as driver,
    ):
        executors = SparkExecutors(local_session(given["cores"] or 2).sparkContext)
        connections = given["connections"] or CONNECTIONS
        publish_topics(driver, topics, executors, report, trigger_s=trigger_s, connections=connections)


def topics_of(settings: ServiceSettings, stream: str | None = None) -> list[Topic]:
    """The topics with `runs_on: spark`, of one stream or of all. Raises `SettingsError` if there is none."""
    from sardonyx.service.connectors.kafka.cluster import clusters_of
    from sardonyx.service.connectors.kafka.settings import TopicSettings
    from sardonyx.store.pipelines import Key

    sources = [
        (name, part)
        for name, each in settings.streams.items()
        for source in each.sources
        for part in source.parts()
        if stream in (None, name) and isinstance(part, TopicSettings) and part.runs_on == "spark"
    ]
    if not sources:
        where = "the service" if stream is None else f"the stream {stream!r}"
        needs = "" if settings.is_postgresql else ", and set `store` to the URL of a PostgreSQL database"
        raise SettingsError(f"{where} leaves no topic to Spark; give a Kafka source `runs_on: spark`{needs}")

    from sardonyx.spark.publishing.topics import Topic  # needs the extra `kafka`

    clusters = clusters_of(settings)
    return [
        Topic(Key(source.name, name), clusters[source.kafka], str(source.topic), source.kafka)
        for name, source in sources
    ]


def _trigger(given: str | None) -> float | None:
    if given == "available_now":
        return None
    try:
        if 0 <= (seconds := float(given or 1)) < math.inf:
            return seconds
    except ValueError:
        pass
    raise click.UsageError(f"--trigger is {given!r}; it must be available_now, or the seconds between batches")
