"""The wording of the notices about conditions."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

from sardonyx.inputs.shown_urls import hide_url, shown_url
from sardonyx.service.notices.conditions import KINDS, DueNotice
from sardonyx.service.notices.remedies import CONDITION_REMEDIES, letter_kind
from sardonyx.store import Store, feeds
from sardonyx.store.reading.queries import Queries
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.conditions import Condition, Key
from sardonyx.store.service.delivery import endpoints
from sardonyx.wording import byte_size, cut

__all__ = [
    "ALERT_GONE",
    "ENDPOINT_GONE",
    "SOURCE_GONE",
    "STREAM_GONE",
    "endpoint_label",
    "heading",
    "name_of",
    "readable_sizes",
    "subject_labels",
    "text_of",
    "text_with_advice",
    "title_of",
]

_MAX_LISTED = 20
_TITLE_CHARACTERS = 40
"""The length to which a feed's title is cut, so that a mail's subject has room for the fault."""
_LABELLED = ("source", "endpoint", "subscription")
_FAILED_ADDRESS = re.compile(r"Sending to (\S+) has failed: ")
_BYTES = re.compile(r"(?<![\w.,])([0-9][0-9,]{4,20}) bytes\b")
_ADVICE = {
    ("endpoint-unreachable", "endpoint-failing"): (
        "Its notifications wait, and are tried again. Check the address and its server"
    ),
    ("endpoint-unreachable", "endpoint-paused"): (
        "Its notifications wait until you resume it in the console, or correct the address in the alert"
    ),
    ("stream-quiet", ""): "Check that its sender still runs and reaches the service, unless you expect this pause",
    ("subscription-stopped", ""): (
        "Its matches are kept, but not sent. The reader can undo this with the same link, or you can give the alert "
        "another address or remove it"
    ),
}
"""By kind and cause, the advice that applies only while a condition lasts."""
ALERT_GONE = "The alert has since been removed"
ENDPOINT_GONE = "No subscription is delivered there any more, as when an alert has got another address"
SOURCE_GONE = "The source is now paused or removed"
STREAM_GONE = "The stream is watched again when it gets documents regularly"
_ENDED_BY = {
    ALERT_GONE: "{} is removed",
    STREAM_GONE: "{} is no longer watched",
    ENDPOINT_GONE: "{} is removed",
    SOURCE_GONE: "{} is paused or removed",
}
"""The headings of conditions that have ended without a recovery, by the remark at the end of their text."""


def name_of(key: Key) -> str:
    """The name of a condition's subject, as its owner writes it; a source's URL is masked."""
    noun = KINDS[key.kind].noun
    name = (key.stream if noun == "stream" else key.subject).removeprefix(prefix_in(key.subject))
    return shown_url(name) if noun == "source" else name


def subject_labels(store: Store, conditions: Mapping[Key, Condition]) -> dict[Key, str]:
    """The names of the subjects of conditions: a feed's title, an address, or an alert's name. It blocks."""
    keys = {noun: [key for key in conditions if KINDS[key.kind].noun == noun] for noun in _LABELLED}
    titles, labels = feeds.titles(store, {key.subject for key in keys["source"]}), {}
    for key in keys["source"]:
        if title := titles.get((key.subject, key.stream)):
            labels[key] = f"The source “{cut(title, _TITLE_CHARACTERS)}”"
    rows = {row.endpoint_id: row for row in endpoints.named(store, (key.subject for key in keys["endpoint"]))}
    for key in keys["endpoint"]:
        if found := _FAILED_ADDRESS.match(conditions[key].text):  # the endpoint may be removed or corrected by now
            labels[key] = found[1]
        elif key.subject in rows:
            labels[key] = endpoint_label(rows[key.subject])
    names = Queries(store).display_names([key.subject for key in keys["subscription"]])
    return labels | {key: f"The alert “{names.get(key.subject) or name_of(key)}”" for key in keys["subscription"]}


def endpoint_label(row: Any) -> str:
    """An endpoint at the start of a sentence. Of a URL it shows only the host, since the rest may hold a secret."""
    if row.channel is not None:
        return str(row.recipient or f"The channel {row.channel}")
    return f"The webhook “{row.endpoint_id.removeprefix(prefix_in(row.endpoint_id))}” at {urlsplit(row.url).hostname}"


def heading(key: Key, labels: Mapping[Key, str], *, ended: Condition | None = None) -> str:
    """One condition, or its end, in a few words. `labels` is the result of `subject_labels`.

    >>> heading(Key("@acme:https://example.org/", "news", "source-failing", ""), {})
    'The source https://example.org/ fails'
    >>> heading(Key("", "", "stream-warning", "time_zone_changed"), {})
    'A stream has a warning'
    """
    kind = KINDS[key.kind]
    wording = kind.begun
    if ended is not None:
        wording = next((template for remark, template in _ENDED_BY.items() if ended.text.endswith(remark)), kind.ended)
    unlabelled = f"The {kind.noun} {name}" if (name := name_of(key)) else f"A {kind.noun}"
    return wording.format(labels.get(key) or unlabelled, letter_kind(key.cause).title)


def readable_sizes(text: str) -> str:
    """A text whose large numbers of bytes are rounded to a larger unit, unless different sizes would look equal.

    >>> readable_sizes("67,108,864 bytes, 2500000 bytes, 20,000 bytes and 512 bytes")
    '64 MiB, 2.5 MB, 20 kB and 512 bytes'
    >>> readable_sizes("1,000,020 bytes exceed 1,000,000 bytes")
    '1,000,020 bytes exceed 1,000,000 bytes'
    """

    def rounded(found: re.Match[str]) -> str:
        return byte_size(int(found[1].replace(",", "")))

    sizes = {found[1].replace(",", ""): rounded(found) for found in _BYTES.finditer(text)}
    return _BYTES.sub(rounded, text) if len(set(sizes.values())) == len(sizes) else text


def text_with_advice(key: Key, condition: Condition) -> str:
    """The text of a condition, followed by advice if the condition still lasts."""
    advice = _ADVICE.get((key.kind, key.cause)) if condition.until is None else None
    text = readable_sizes(hide_url(condition.text, key.subject))
    return f"{text.rstrip('.')}. {advice}" if advice else text


def title_of(due: DueNotice, labels: Mapping[Key, str]) -> str:
    """The subject of a notice's mail."""
    (key, first), more = next(iter(due.conditions.items())), len(due.conditions) - 1
    return heading(key, labels, ended=first if due.is_end else None) + (f" (and {more:,} more)" if more else "")


def text_of(due: DueNotice, labels: Mapping[Key, str]) -> str:
    """A paragraph for each of the first conditions."""
    first = list(due.conditions.items())[:_MAX_LISTED]
    listed = [_paragraph(key, condition, labels, is_end=due.is_end) for key, condition in first]
    if more := len(due.conditions) - len(listed):
        listed.append(f"The console lists {more:,} more.")
    return "\n\n".join(listed)


def _paragraph(key: Key, condition: Condition, labels: Mapping[Key, str], *, is_end: bool) -> str:
    stream = key.stream.removeprefix(prefix_in(key.subject))
    first_line = heading(key, labels, ended=condition if is_end else None)
    since, until = _format_time(condition.since), _format_time(condition.until or condition.since)
    if condition.events > 1:
        when = f"{condition.events:,} times from {since} to {until}. The last time"
    elif condition.events:
        when = f"At {since}"
    else:
        when = f"From {since} to {until}" if is_end else f"Since {since}"
    text = readable_sizes(hide_url(condition.text, key.subject))
    noun = KINDS[key.kind].noun
    if noun == "source" and "://" in (address := name_of(key)):
        text = re.sub(rf"{re.escape(address)}(?=[:;,]?(?: |$))", "its address", text)
    lines = [f"{first_line}.", f"{when}: {text.rstrip('.')}."]
    if condition.until is None and (advice := _ADVICE.get((key.kind, key.cause))):
        lines.append(f"{advice}.")
    elif not is_end:
        lines.append(
            letter_kind(key.cause).remedy if key.kind == "dead-letters" else CONDITION_REMEDIES.get(key.kind, "")
        )
    if noun == "source" and key in labels:
        lines.append(f"Address: {name_of(key)}")
    if stream and noun != "stream":
        lines.append(f"Stream: {stream}")
    return "\n".join(filter(None, lines))


def _format_time(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
