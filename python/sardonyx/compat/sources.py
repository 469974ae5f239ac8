"""The service's `SourceSettings` as the one class that had the settings of feeds, folders and Kafka topics."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Any

_DEFAULTS: dict[str, Any] = {
    **dict.fromkeys(("feed", "folder", "kafka", "topic", "group", "record", "every_seconds", "proxy", "ca_file")),
    "repair": True,
    "ignore_counters": True,
    "headers": MappingProxyType({}),
}
_IGNORED_BY_FOLDERS = ("repair", "ignore_counters")


def without_idle_keys(given: Any, fields: Collection[str]) -> Any:
    """Settings without the keys of other connectors that were accepted, because they had no effect."""
    if not fields or not isinstance(given, Mapping):
        return given

    def is_idle(key: str, value: Any) -> bool:
        value = None if (key, value) == ("topic", "") else value
        return (key in _DEFAULTS and value == _DEFAULTS[key]) or ("folder" in fields and key in _IGNORED_BY_FOLDERS)

    return {key: value for key, value in given.items() if key in fields or not is_idle(key, value)}


class OldSourceSettings:
    """Of `SourceSettings`."""

    def __getattr__(self, name: str) -> Any:
        """The default of another connector's setting."""
        if name == "seconds":
            return self.poll_seconds or 1.0
        return _DEFAULTS[name] if name in _DEFAULTS else super().__getattr__(name)  # type: ignore[misc]


async def run(service: Any) -> None:
    """Deprecated; `create_app` follows the sources."""
    await service.stages.supervisor.run()
