"""The settings of Kafka clusters. No error here quotes a value: they hold credentials."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated

from pydantic import BeforeValidator

from sardonyx.errors import SettingsError

__all__ = ["ClustersByName", "is_topic"]


def is_topic(name: str) -> bool:
    """Whether Kafka allows this name for a topic.

    >>> is_topic("shop.orders"), is_topic("^shop.*"), is_topic("..")
    (True, False, False)
    """
    return re.fullmatch(r"[A-Za-z0-9._-]{1,249}", name) is not None and name not in (".", "..")


def _check_shape(clusters: object) -> object:
    """Refuse what pydantic would refuse by quoting it."""
    if not isinstance(clusters, Mapping):
        raise SettingsError("kafka must be a mapping, such as {main: {bootstrap.servers: ...}}")
    for name, cluster in clusters.items():
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9_-]{1,100}", name):
            raise SettingsError("kafka: the name of a cluster may have letters, digits, '_', '-'")
        if not isinstance(cluster, Mapping) or "bootstrap.servers" not in cluster:
            raise SettingsError(f"kafka.{name} must be a mapping of librdkafka's settings, with bootstrap.servers")
        for key, value in cluster.items():
            if not isinstance(key, str) or not isinstance(value, str | int | float):
                raise SettingsError(f"kafka.{name}.{key} must be a text, a number, true or false")
    return clusters


ClustersByName = Annotated[Mapping[str, Mapping[str, str | int | float | bool]], BeforeValidator(_check_shape)]
