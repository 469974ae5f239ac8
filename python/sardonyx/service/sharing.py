"""Stores the settings by which Spark publishes, when a service becomes the active one."""

from __future__ import annotations

from functools import partial

from sardonyx.publishing.shared_settings import SharedSettings, servers_of
from sardonyx.service.connectors.kafka.cluster import clusters_of
from sardonyx.service.connectors.kafka.settings import TopicSettings
from sardonyx.service.connectors.pipeline import JobSettings
from sardonyx.service.sources.pipelines import report_replay
from sardonyx.service.wiring import Stages
from sardonyx.store import shared_settings
from sardonyx.store.pipelines import Key, Options
from sardonyx.store.service import pipelines

__all__ = ["share_settings"]

_MOVED = (
    "the service has a new address in {}. Spark takes addresses from the settings file that its driver reads: unless "
    "you have done so, update that file and restart the run"
)


def share_settings(stages: Stages) -> None:
    """Put the service's settings in force on Spark. Call it after claiming the store, and before serving.

    It blocks while running tasks finish their portions. Raises `SettingsError`, and the errors of the database.
    """
    settings, store = stages.settings, stages.store
    if not settings.is_postgresql:
        return
    sources: dict[Key, Options] = {}
    on_spark: set[str] = set()
    for name, stream in settings.streams.items():
        for source in (part for declared in stream.sources for part in declared.parts()):
            if isinstance(source, JobSettings):
                sources[Key(source.name, name)] = source.spark_options()
            elif isinstance(source, TopicSettings) and source.runs_on == "spark":
                sources[Key(source.name, name)] = source.spark_options(stages.identity, name)
                on_spark.add(source.kafka)
    content, conditions = None, stages.publishing.conditions
    if sources:
        clusters, entities = clusters_of(settings), stages.intake.file_reader.entities
        servers = {name: servers_of(clusters[name].config) for name in sorted(on_spark)}
        shared = SharedSettings.of(settings.publishing, entities, store.identity, servers, [*sources.items()])
        content, former = shared.to_json(), shared_settings.latest(store)
        # A run that starts later cannot tell an outdated address from that of a replica, so a person must check.
        if former is not None and (moved := shared.moved_since(SharedSettings.from_json(former))):
            for key in sources:
                conditions.about(*key).event("source-warning", _MOVED.format(", ".join(moved)), cause="address")
            conditions.save()
    unfinished = shared_settings.replace(store, content, partial(pipelines.apply_options, sources=sources))
    for key in unfinished.intersection(sources):
        report_replay(conditions.about(*key))
        conditions.save()
