"""Warnings for a subscription that does not fit the settings of its stream."""

from __future__ import annotations

from difflib import get_close_matches

from sardonyx.model import Subscription
from sardonyx.publishing.references import Streams
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import StoredSubscription
from sardonyx.store.scope import NOTICES

__all__ = ["interruption_warnings", "stream_warning"]


def interruption_warnings(
    known: StoredSubscription, subscription: Subscription, paused: bool | None, *, is_replayed: bool
) -> list[str]:
    """What was missed, if registering ends a suspension or a pause. A join that `is_replayed` has its documents."""
    if paused or (since := known.suspended_at or (None if paused is None else known.paused_at)) is None:
        return []
    was = "paused" if known.paused else "suspended"
    if is_replayed:
        return [f"it was {was}: its results since {since:%Y-%m-%d %H:%M} UTC notify nobody"]
    state = ", and the join starts empty" if subscription.language == "xscl" else ""
    if known.delay_seconds is not None and not known.paused:
        state += ", nor perhaps those that still waited for its delay"
    return [f"it was {was}: the documents since {since:%Y-%m-%d %H:%M} UTC were not matched with it{state}"]


def stream_warning(streams: Streams, queries: Queries, stream: str | None) -> str | None:
    """A warning if a stream looks mistyped."""
    configured = list(streams.known)
    if not stream or not configured or stream in (*configured, NOTICES):
        return None
    if queries.documents(stream=stream, limit=1, with_samples=True):
        return None
    meant = get_close_matches(stream.lower(), configured, 1)
    advice = f"did you mean {meant[0]!r}?" if meant else "check its name, unless it is new or a join feeds it"
    return f"the stream {stream!r} is not configured and has no documents; {advice}"
