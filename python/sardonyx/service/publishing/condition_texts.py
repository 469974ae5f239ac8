"""The wording of the notices about conditions."""

from __future__ import annotations

from datetime import datetime

from sardonyx.service.publishing.conditions import KINDS, Due
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.conditions import Condition, Key

__all__ = ["heading", "name_of", "said_of", "text_of", "title_of"]

_LISTED = 20
_ADVICE = {
    ("endpoint-unreachable", "endpoint-failing"): "Its notifications wait, and are tried again",
    ("endpoint-unreachable", "endpoint-paused"): (
        "Its notifications wait until you correct the address, in the alert or on the page Endpoints"
    ),
}
"""By kind and cause, what holds only while a condition lasts."""


def name_of(key: Key) -> str:
    """The name of a condition's subject, as its owner writes it."""
    return (key.stream if KINDS[key.kind].noun == "stream" else key.subject).removeprefix(prefix_in(key.subject))


def heading(key: Key, *, is_end: bool = False) -> str:
    """One condition in a few words.

    >>> heading(Key("@acme:feed:https://example.org/rss", "news", "source-failing", ""))
    'The source feed:https://example.org/rss fails'
    """
    kind = KINDS[key.kind]
    return (kind.ended if is_end else kind.begun).format(f"The {kind.noun} {name_of(key)}", key.cause)


def said_of(key: Key, condition: Condition) -> str:
    """What has happened, and what to do if it lasts."""
    advice = _ADVICE.get((key.kind, key.cause)) if condition.until is None else None
    return f"{condition.text.rstrip('.')}. {advice}" if advice else condition.text


def title_of(due: Due) -> str:
    """The subject of a notice's mail."""
    more = len(due.conditions) - 1
    return heading(next(iter(due.conditions)), is_end=due.is_end) + (f" (and {more:,} more)" if more else "")


def text_of(due: Due) -> str:
    """A paragraph for each of the first conditions."""
    listed = [_paragraph(key, each, is_end=due.is_end) for key, each in list(due.conditions.items())[:_LISTED]]
    if more := len(due.conditions) - len(listed):
        listed.append(f"The console's page Notices lists {more:,} more.")
    return "\n\n".join(listed)


def _paragraph(key: Key, condition: Condition, *, is_end: bool) -> str:
    stream = key.stream.removeprefix(prefix_in(key.subject))
    said = heading(key, is_end=is_end) + (f" (stream {stream})" if stream and KINDS[key.kind].noun != "stream" else "")
    since, until = _written(condition.since), _written(condition.until or condition.since)
    if condition.events > 1:
        when = f"{condition.events:,} times from {since} to {until}. The last time"
    elif condition.events:
        when = f"At {since}"
    else:
        when = f"From {since} to {until}" if is_end else f"Since {since}"
    return f"{said}.\n{when}: {said_of(key, condition)}"


def _written(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
