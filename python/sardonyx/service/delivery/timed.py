"""What feeds, messages and pages say of a notification that was made because time passed."""

from __future__ import annotations

from typing import Any

from sardonyx.store.details import Details, Outage

__all__ = ["doubts", "fields_of", "heading", "lines", "outage_fields"]


def heading(details: Details | None, title: str) -> str:
    """The summary, or else a title. A digest may show nothing else, so a doubt is part of it."""
    if details is None:
        return title
    return f"{'Uncertain: ' if details.outages else ''}{details.summary or title}"


def doubts(details: Details | None) -> list[str]:
    """Why an absence may be false."""
    if details is None or not details.outages:
        return []
    return ["The awaited document may have been missed.", *map(str, details.outages)]


def lines(details: Details | None) -> list[str]:
    """When it was due, and the doubts."""
    if details is None or details.due is None:
        return doubts(details)
    label = "The deadline was" if details.kind == "absence" else "It was reached at"
    return [f"{label} {details.due:%Y-%m-%d %H:%M:%S} UTC.", *doubts(details)]


def fields_of(details: Details) -> dict[str, Any]:
    """What a notification's JSON has in addition."""
    said = {name: getattr(details, name) for name in ("kind", "due", "summary", "window_seconds", "key", "total")}
    said["outages"] = list(map(outage_fields, details.outages)) or None
    return {name: value for name, value in said.items() if value is not None}


def outage_fields(outage: Outage) -> dict[str, Any]:
    """An outage for JSON."""
    return {**{name: getattr(outage, name) for name in Outage.__slots__}, "message": str(outage)}
