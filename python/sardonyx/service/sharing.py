"""Stores the settings by which Spark publishes, when a service becomes the active one."""

from __future__ import annotations

from functools import partial

from sardonyx.publishing.shared_settings import SharedSettings, servers_of
from sardonyx.service.connectors.kafka.settings import TopicSettings
from sardonyx.service.connectors.pipeline import JobSettings
from sardonyx.service.wiring import Stages
from sardonyx.store import shared_settings
from sardonyx.store.pipelines import Key, Options
from sardonyx.store.service import pipelines

__all__ = ["share_settings"]

_UNFINISHED = (
    "the settings changed while a task on Spark had not finished some messages. These are published again, and notify "
    "twice if the new settings give them other ids"
)


def share_settings(stages: Stages) -> None:
    """Put the service's settings in force on Spark. Call it after claiming the store, and before serving.

    It blocks while running tasks finish their portions. Raises `SettingsError`, and the errors of the database.
    """
    settings, store = stages.settings, stages.store
    if not settings.is_postgresql:
        return
    sources: dict[Key, Options] = {}
    servers: dict[str, list[str]] = {}
    for name, stream in settings.streams.items():
        for source in (part for declared in stream.sources for part in declared.parts()):
            if isinstance(source, JobSettings):
                sources[Key(source.name, name)] = source.spark_options()
            elif isinstance(source, TopicSettings) and source.runs_on == "spark":
                sources[Key(source.name, name)] = source.spark_options(stages.identity, name)
                servers[source.kafka] = servers_of(settings.kafka[source.kafka])
    content = None
    if sources:
        entities = stages.intake.file_reader.entities
        content = SharedSettings.of(
            settings.publishing, entities, store.identity, servers, [*sources.items()]
        ).to_json()
    unfinished = shared_settings.replace(store, content, partial(pipelines.apply_options, sources=sources))
    for key in unfinished.intersection(sources):
        stages.publishing.conditions.about(*key).event("source-repeat", _UNFINISHED, cause="settings")
