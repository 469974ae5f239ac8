"""Attributes that `Service` had in earlier releases, and that its stages have now."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any

from sardonyx.service.connectors.kafka.cluster import clusters_of

_MOVED = {
    **dict.fromkeys(("joins", "notices", "population", "tenant_joins"), "stages.publishing"),
    **dict.fromkeys(("changing_endpoints", "channels", "exported_up_to"), "stages"),
    **dict.fromkeys(("identity", "open_streams", "site"), "stages"),
    "disconnected": "stages.supervisor",
}


class OldService:
    """A base class of `Service`."""

    @property
    def clusters(self: Any) -> dict[str, Any]:
        """The Kafka clusters of the settings."""
        return clusters_of(self.settings)

    if not TYPE_CHECKING:  # type checkers would accept any name

        def __getattr__(self, name: str) -> Any:
            if name not in _MOVED:
                raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
            return attrgetter(f"{_MOVED[name]}.{name}")(self)
