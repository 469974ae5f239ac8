"""Where documents state their event time, and in which zone."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from sardonyx import _core
from sardonyx.errors import IndexFormatError, SettingsError
from sardonyx.model import Namespaces
from sardonyx.system.time_zones import time_zone

__all__ = [
    "ALL_STREAMS",
    "DeclaredTime",
    "common_zone",
    "new_state",
    "split_time_zones",
    "streams_with_other_zones",
    "time_zones",
    "with_time_zones",
]

ALL_STREAMS = "time_of_all_streams"
"""The key under which the settings of a `JoinEngine` may have a `DeclaredTime` without a stream."""
_MAGIC = b"SDXJOINZ"


class DeclaredTime(NamedTuple):
    """The XPath of the event time in the documents of a stream. Without a stream, it serves all other documents."""

    stream: str | None
    xpath: str
    namespaces: Namespaces | None = None
    ignore_namespaces: bool = False
    time_zone: str | None = None


def _declared_times(settings: Mapping[str, Any]) -> list[DeclaredTime]:
    xpaths = settings.get("timestamps") or {}
    declared = [DeclaredTime(stream, xpath, settings.get("namespaces")) for stream, xpath in xpaths.items()]
    return [*declared, settings[ALL_STREAMS]] if ALL_STREAMS in settings else declared


def _zones(settings: Mapping[str, Any]) -> dict[str | None, str]:
    """The zone of each stream that has one. The key None stands for all other documents."""
    given = settings.get("time_zone") or {}
    zones: dict[str | None, str] = dict(given.items()) if isinstance(given, Mapping) else {None: given}
    if ALL_STREAMS in settings and settings[ALL_STREAMS].time_zone is not None:
        zones[None] = settings[ALL_STREAMS].time_zone
    return zones


def common_zone(settings: Mapping[str, Any]) -> str | None:
    """The zone of a time that belongs to no stream: that of all streams, or else the only one that is set.

    >>> common_zone({"time_zone": {"a": "+02:00"}}), common_zone({"time_zone": {"a": "+02:00", "b": "UTC"}})
    ('+02:00', None)
    """
    zones = _zones(settings)
    distinct = set(zones.values())
    return distinct.pop() if len(distinct) == 1 else zones.get(None)


def new_state(settings: Mapping[str, Any]) -> _core.JoinState:
    """An empty state for the settings of `JoinSettings.for_core` with the `cost_limit`. Raises `SettingsError`."""
    of_times = ("timestamps", "namespaces", "time_zone", ALL_STREAMS)
    others = {name: value for name, value in settings.items() if name not in of_times}
    zones = [(stream, time_zone(name)) for stream, name in _zones(settings).items()]
    return _core.JoinState(**others, declared_times=_declared_times(settings), time_zones=zones)


def time_zones(settings: Mapping[str, Any]) -> dict[str | None, str]:
    """The zone of each stream whose local times are not in UTC. The key None stands for all other documents."""
    zones = _zones(settings)
    if declared := _declared_times(settings):
        default = zones.pop(None, "UTC")
        zones = {each.stream: default for each in declared} | zones
    return {stream: zone for stream, zone in zones.items() if zone not in ("UTC", "+00:00")}


def streams_with_other_zones(former: Mapping[str | None, str], current: Mapping[str | None, str]) -> list[str | None]:
    """The keys of two results of `time_zones` whose local times are now read differently.

    >>> streams_with_other_zones({"a": "+02:00"}, {None: "+02:00"}), streams_with_other_zones({}, {"a": "Etc/UTC"})
    ([], [])
    >>> streams_with_other_zones({"a": "+02:00", "b": "+01:00"}, {"a": "+02:00", "b": "Europe/Berlin"})
    ['b']
    >>> streams_with_other_zones({"a": "Unknown/Here"}, {"a": "+02:00"})
    ['a']
    """

    def offsets(zones: Mapping[str | None, str], stream: str | None) -> _core.TimeZone | None:
        try:
            return time_zone(zones.get(stream) or zones.get(None) or "+00:00")
        except SettingsError:  # the state was saved on a host that knows other zones
            return None

    streams = former.keys() | current.keys()
    if former and None not in former:  # documents of other streams had no declared time, and so no zone
        streams.discard(None)
    return sorted((stream for stream in streams if offsets(former, stream) != offsets(current, stream)), key=str)


def with_time_zones(saved: bytes, zones: Mapping[str | None, str]) -> bytes:
    """Add the zones in which its timestamps were read to a saved state."""
    return b"".join([_MAGIC, json.dumps(list(zones.items())).encode(), b"\n", saved]) if zones else saved


def split_time_zones(saved: bytes) -> tuple[bytes, dict[str | None, str]]:
    """The inverse of `with_time_zones`. Raises `IndexFormatError`."""
    if saved[: len(_MAGIC)] != _MAGIC:
        return saved, {}
    end = saved.find(b"\n") + 1
    try:
        return saved[end:], dict(json.loads(saved[len(_MAGIC) : end]))
    except (ValueError, TypeError) as error:
        raise IndexFormatError(f"the saved state of joins is damaged: {error}") from error
