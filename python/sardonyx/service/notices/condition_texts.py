"""The wording of the notices about conditions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime

from sardonyx.service.notices.conditions import KINDS, DueNotice
from sardonyx.store import Store, feeds
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.conditions import Condition, Key

__all__ = [
    "ENDPOINT_GONE",
    "SOURCE_GONE",
    "feed_titles",
    "heading",
    "name_of",
    "text_of",
    "text_with_advice",
    "title_of",
]

_MAX_LISTED = 20
_TITLE_CHARACTERS = 40
"""The length to which a feed's title is cut, so that a mail's subject has room for the address and the fault."""
_ADVICE = {
    ("endpoint-unreachable", "endpoint-failing"): "Its notifications wait, and are tried again",
    ("endpoint-unreachable", "endpoint-paused"): (
        "Its notifications wait until you resume it on the page Endpoints, or correct its address there or in the alert"
    ),
}
"""By kind and cause, the advice that applies only while a condition lasts."""
ENDPOINT_GONE = "No subscription is delivered there any more, as when an alert has got another address"
SOURCE_GONE = "The source is now paused or removed"
_ENDED_BY = {ENDPOINT_GONE: "{} is removed", SOURCE_GONE: "{} is paused or removed"}
"""The headings of conditions that have ended without a recovery, by the remark at the end of their text."""


def name_of(key: Key) -> str:
    """The name of a condition's subject, as its owner writes it."""
    return (key.stream if KINDS[key.kind].noun == "stream" else key.subject).removeprefix(prefix_in(key.subject))


def feed_titles(store: Store, keys: Iterable[Key]) -> dict[Key, str]:
    """For the conditions of feeds that have a title, the start of that title. It blocks."""
    source_keys = [key for key in keys if KINDS[key.kind].noun == "source"]
    titles = feeds.titles(store, {key.subject for key in source_keys})
    return {
        key: title if len(title) <= _TITLE_CHARACTERS else f"{title[: _TITLE_CHARACTERS - 1].rstrip()}…"
        for key in source_keys
        if (title := titles.get((key.subject, key.stream)))
    }


def heading(key: Key, titles: Mapping[Key, str], *, ended: Condition | None = None) -> str:
    """One condition, or its end, in a few words. `titles` is the result of `feed_titles`.

    >>> key = Key("@acme:https://example.org/rss", "news", "source-failing", "")
    >>> heading(key, {key: "Port News"})
    'The source “Port News” at https://example.org/rss fails'
    """
    kind, title = KINDS[key.kind], f"“{titles[key]}” at " if key in titles else ""
    wording = kind.begun
    if ended is not None:
        wording = next((template for remark, template in _ENDED_BY.items() if ended.text.endswith(remark)), kind.ended)
    return wording.format(f"The {kind.noun} {title}{name_of(key)}", key.cause)


def text_with_advice(key: Key, condition: Condition) -> str:
    """The text of a condition, followed by advice if the condition still lasts."""
    advice = _ADVICE.get((key.kind, key.cause)) if condition.until is None else None
    return f"{condition.text.rstrip('.')}. {advice}" if advice else condition.text


def title_of(due: DueNotice, titles: Mapping[Key, str]) -> str:
    """The subject of a notice's mail."""
    (key, first), more = next(iter(due.conditions.items())), len(due.conditions) - 1
    return heading(key, titles, ended=first if due.is_end else None) + (f" (and {more:,} more)" if more else "")


def text_of(due: DueNotice, titles: Mapping[Key, str]) -> str:
    """A paragraph for each of the first conditions."""
    first = list(due.conditions.items())[:_MAX_LISTED]
    listed = [_paragraph(key, condition, titles, is_end=due.is_end) for key, condition in first]
    if more := len(due.conditions) - len(listed):
        listed.append(f"The console's page Notices lists {more:,} more.")
    return "\n\n".join(listed)


def _paragraph(key: Key, condition: Condition, titles: Mapping[Key, str], *, is_end: bool) -> str:
    stream = key.stream.removeprefix(prefix_in(key.subject))
    first_line = heading(key, titles, ended=condition if is_end else None)
    first_line += f" (stream {stream})" if stream and KINDS[key.kind].noun != "stream" else ""
    since, until = _format_time(condition.since), _format_time(condition.until or condition.since)
    if condition.events > 1:
        when = f"{condition.events:,} times from {since} to {until}. The last time"
    elif condition.events:
        when = f"At {since}"
    else:
        when = f"From {since} to {until}" if is_end else f"Since {since}"
    return f"{first_line}.\n{when}: {text_with_advice(key, condition)}"


def _format_time(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
