"""The notifications of a subscription as an Atom feed."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import quote
from xml.sax.saxutils import escape, quoteattr

from sardonyx.errors import DocumentError
from sardonyx.profiles import Facts
from sardonyx.store.records import StoredNotification

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["atom"]

_UNKNOWN = Facts(None, None, None, None)


def atom(service: Service, subscription_id: str, notifications: Sequence[StoredNotification], base: str) -> bytes:
    """An Atom feed (RFC 4287) of notifications, the newest first. `base` is the URL of the service.

    Titles, summaries and links are those of the documents, where their profile says; otherwise links lead to the
    console. None holds a key: people pass links on.
    """
    own = f"{base}/v1/feed.atom?subscription_id={quote(subscription_id, safe='')}"
    updated = notifications[0].notified_at if notifications else datetime(2000, 1, 1, tzinfo=UTC)
    parts = [
        '<?xml version="1.0" encoding="utf-8"?>\n<feed xmlns="http://www.w3.org/2005/Atom">',
        f"<id>urn:sardonyx:{service.store.identity}:{quote(subscription_id, safe='')}</id>",
        f"<title>{_text(subscription_id)}</title><updated>{updated.isoformat()}</updated>",
        f"<link rel='self' href={quoteattr(own)}/><author><name>Sardonyx</name></author>",
    ]
    for each in notifications:
        facts = _facts(service, each)
        title, link = facts.title or each.document_id, facts.link or f"{base}/documents/{each.document}"
        end = [] if facts.end is None else [f"Until {facts.end:%-d %B %Y, %H:%M} UTC"]
        summary = each.result or "\n".join((*facts.summary, *end)) or title
        parts.append(
            f"<entry><id>urn:sardonyx:{each.notification_id}</id><title>{_text(title)}</title>"
            f"<updated>{each.notified_at.isoformat()}</updated><link href={quoteattr(_printable(link))}/>"
            f"<summary>{_text(summary)}</summary></entry>"
        )
    return "\n".join([*parts, "</feed>\n"]).encode("utf-8", "replace")


def _facts(service: Service, notification: StoredNotification) -> Facts:
    """What a document says of itself, as far as it is known."""
    profile = service.population.profile(notification.stream)
    document = None if notification.document is None or profile is None else service.document(notification.document)
    if profile is None or document is None or document.payload is None:
        return _UNKNOWN
    try:
        return profile.facts(document.payload)
    except DocumentError:
        return _UNKNOWN


def _text(text: str) -> str:
    return escape(_printable(text))


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() or character in "\n\t" else " " for character in text)
