"""Finds connectors by name: the built-in ones, and those that installed packages declare as entry points.

A connector is imported only when the settings name it, so that it may need an extra.
"""

from __future__ import annotations

from functools import cache
from importlib.metadata import EntryPoint, entry_points
from typing import Any, Literal

from sardonyx.errors import SardonyxError, SettingsError

__all__ = ["Group", "load", "names"]

Group = Literal["sardonyx.sources", "sardonyx.transports"]

_SOURCES = {
    "feed": "sardonyx.service.connectors.feed.source:FeedSettings",
    "folder": "sardonyx.service.connectors.folder:FolderSettings",
    "kafka": "sardonyx.service.connectors.kafka.settings:TopicSettings",
    "numbered": "sardonyx.service.connectors.feed.numbered:NumberedSettings",
    "pipeline": "sardonyx.service.connectors.pipeline:JobSettings",
    "mqtt": "sardonyx.service.connectors.messaging.settings:MqttSourceSettings",
    "amqp10": "sardonyx.service.connectors.messaging.settings:Amqp10SourceSettings",
    "amqp091": "sardonyx.service.connectors.messaging.settings:Amqp091SourceSettings",
    "stomp": "sardonyx.service.connectors.messaging.settings:StompSourceSettings",
}

_TRANSPORTS = {
    "url": "sardonyx.service.connectors.apprise.settings:AppriseSettings",
    "kafka": "sardonyx.service.connectors.kafka.transport:KafkaChannelSettings",
    "mqtt": "sardonyx.service.connectors.messaging.settings:MqttChannelSettings",
    "amqp10": "sardonyx.service.connectors.messaging.settings:Amqp10ChannelSettings",
    "amqp091": "sardonyx.service.connectors.messaging.settings:Amqp091ChannelSettings",
    "stomp": "sardonyx.service.connectors.messaging.settings:StompChannelSettings",
}

_BUILT_IN = {"sardonyx.sources": _SOURCES, "sardonyx.transports": _TRANSPORTS}


@cache
def _entry_points(group: Group) -> dict[str, EntryPoint]:
    """By name, the built-in ones first. A package cannot replace a built-in connector."""
    found = {name: EntryPoint(name, target, group) for name, target in _BUILT_IN[group].items()}
    for each in entry_points(group=group):
        found.setdefault(each.name, each)
    return found


def names(group: Group) -> list[str]:
    """The names of a group's connectors."""
    return list(_entry_points(group))


@cache
def load(group: Group, name: str) -> Any:
    """The class of a connector. Raises `SettingsError` if it cannot be imported, and `MissingExtraError`."""
    entry_point = _entry_points(group)[name]
    try:
        return entry_point.load()
    except SardonyxError:
        raise
    except Exception as error:
        raise SettingsError(f"the connector {name!r} ({entry_point.value}) cannot be loaded: {error}") from error
