"""What feeds, messages and pages say of a notification that was made because time passed."""

from __future__ import annotations

from dataclasses import asdict, replace
from typing import Any

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import join_fields
from sardonyx.profiles.display import formatted
from sardonyx.service.delivery.text import cut
from sardonyx.store.details import Details, Outage

__all__ = ["doubts", "fields_of", "heading", "heading_for_request", "lines", "outage_fields", "with_amount_owed"]

_UNCERTAINTIES = {
    "unread_input": "A document that could change it was not yet read, or could not be joined.",
    "tie": "Several possible partners have the same timestamp, and any of them may have been the next.",
    "unreadable_value": "A possible partner came, but a value could not be read. A dead letter names that value.",
    "before_start": "The subscription is new or was edited, so it cannot know whether a partner came before that.",
}
_TIED_ABSENCE = (
    "A reply came just before the request, or in the same document. To count an earlier reply, give the window a lower "
    "bound, as in {a = b, -10 s TO 1 h}. A reply in the document of its request counts only if each event is published "
    "as a document."
)


def heading(details: Details | None, title: str) -> str:
    """The summary, or else a title. A digest may show nothing else, so a doubt is part of it."""
    if details is None:
        return title
    return f"{'Uncertain: ' if _is_doubtful(details) else ''}{details.summary or title}"


def heading_for_request(details: Details, headline: str) -> str | None:
    """As `heading`, with a request named by its profile's headline; None for anything but a missing reply.

    >>> heading_for_request(Details("absence", summary="No ship followed order 7 within 1 day"), "Order 7 from Ada")
    'No ship for Order 7 from Ada'
    """
    missing, is_reply, _ = (details.summary or "").partition(" followed ")
    if details.kind != "absence" or not is_reply:
        return None
    return heading(replace(details, summary=f"{missing} for {headline}"), "")


def with_amount_owed(details: Details, title: str, characters: int) -> str:
    """A title that ends with the amount owed on its invoice, since a digest may show nothing else.

    The title's start is cut so that the whole has about `characters`.
    """
    if (unpaid := details.unpaid) is None or unpaid.owed is None:
        return title
    owed = formatted(unpaid.owed, "number", unpaid.currency)
    if title.endswith(f": {owed}") and len(title) <= characters:
        return title
    suffix = f", {owed} owed"
    return cut(title, max(characters - len(suffix), characters // 2)) + suffix


def _is_doubtful(details: Details) -> bool:
    """Whether people are told that a notification is uncertain. A payment rule that is merely new is no reason."""
    return bool(details.outages) if details.caveat else details.is_uncertain


def doubts(details: Details | None) -> list[str]:
    """Why a notification may be false."""
    if details is None or not details.is_uncertain:
        return []
    caveats = [details.caveat] if details.caveat else []
    if not _is_doubtful(details):
        return caveats
    if details.uncertainty is None or caveats:
        cause = "The awaited document may have been missed."
    elif (details.uncertainty, details.kind) == ("tie", "absence"):
        cause = _TIED_ABSENCE
    else:
        cause = _UNCERTAINTIES.get(details.uncertainty, f"It may be false: {details.uncertainty}.")
    return [cause, *map(str, details.outages), *caveats]


def lines(details: Details | None) -> list[str]:
    """The amount owed, the deadline, and the doubts."""
    if details is None or details.due is None:
        return doubts(details)
    label = "The deadline was" if details.kind == "absence" else "It was reached at"
    owed = [] if details.unpaid is None else [details.unpaid.message]
    return [*owed, f"{label} {details.due:%Y-%m-%d %H:%M:%S} UTC.", *doubts(details)]


def fields_of(details: Details) -> dict[str, Any]:
    """What a notification's JSON has in addition."""
    said = join_fields(details)
    said |= {name: getattr(details, name) for name in ("summary", "window_seconds", "key", "total")}
    said["unpaid"] = details.unpaid and asdict(details.unpaid)
    said["outages"] = list(map(outage_fields, details.outages)) or None
    return {name: value for name, value in said.items() if value is not None}


def outage_fields(outage: Outage) -> dict[str, Any]:
    """An outage for JSON."""
    fields = {name: getattr(outage, name) for name in Outage.__slots__}
    return fields | {"source": outage.source and shown_url(outage.source), "message": str(outage)}
