"""The service's `ChannelSettings` as the one class that had the settings of Apprise and of Kafka topics."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

_DEFAULTS: dict[str, Any] = {
    **dict.fromkeys(("kafka", "topic", "message_bytes")),
    "url": "",
    "confirm_all": False,
    "confirmations_per_day": 100,
    "concurrency": 8,
    "timeout_seconds": 60,
}


def without_idle_keys(given: Any, fields: Collection[str]) -> Any:
    """Settings without those keys of the other connector that have their default value."""
    if not isinstance(given, Mapping) or not {"url", "kafka"} & set(fields):
        return given
    return {key: value for key, value in given.items() if key in fields or _DEFAULTS.get(key, ...) != value}


class OldChannelSettings:
    """Of `ChannelSettings`."""

    if not TYPE_CHECKING:  # type checkers would accept any name

        def __getattr__(self, name: str) -> Any:
            """The default of another connector's setting."""
            return _DEFAULTS[name] if name in _DEFAULTS else super().__getattr__(name)
