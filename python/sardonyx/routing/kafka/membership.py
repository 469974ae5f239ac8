"""What the members of all of a site's consumer groups have in common."""

from __future__ import annotations

from sardonyx.errors import SettingsError
from sardonyx.kafka.clients import KafkaError

__all__ = ["IDLE_S", "check_fenced"]

IDLE_S = 1.0
"""After so long without documents, offsets move past transaction markers, whose deletion would look like a loss."""


def check_fenced(site: str, error: KafkaError) -> None:
    """Raise `SettingsError` if another worker has taken this one's place: joining again would fence that in turn."""
    # A consumer reports it as a fatal error, with the cause in its text only.
    if error.code() == KafkaError.FENCED_INSTANCE_ID or KafkaError(KafkaError.FENCED_INSTANCE_ID).str() in error.str():
        raise SettingsError(
            f"another worker of {site} has joined with the same group.instance.id: give each worker its own, for "
            "example `group.instance.id: ${WORKER_ID}`"
        )
