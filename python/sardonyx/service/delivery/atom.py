"""The notifications of a subscription as an Atom feed."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, tostring

from sardonyx.errors import DocumentError
from sardonyx.inputs.feeds import entry_content
from sardonyx.inputs.feeds.formats import ROOTS
from sardonyx.inputs.feeds.repair import FORBIDDEN_CHARACTERS
from sardonyx.profiles import Facts
from sardonyx.store.records import StoredNotification

if TYPE_CHECKING:
    from sardonyx.service.account import Account

__all__ = ["atom"]

_UNKNOWN = Facts(None, None, None, None)
_TITLE_CHARACTERS = 120
"""Of its text, for an entry without a title."""


def atom(account: Account, subscription_id: str, notifications: Sequence[StoredNotification], base: str) -> bytes:
    """An Atom feed (RFC 4287) of notifications, the newest first. `base` is the URL of the service.

    Titles, summaries and links are those of the documents, where their profile says; otherwise links lead to the
    console. None holds a key: people pass links on.
    """
    name = quote(subscription_id, safe="")
    updated = notifications[0].notified_at if notifications else datetime(2000, 1, 1, tzinfo=UTC)
    feed = Element("feed", xmlns="http://www.w3.org/2005/Atom")
    _add(
        feed,
        id=f"urn:sardonyx:{account.store.identity}:{account.scope.prefix}{name}",
        title=subscription_id,
        updated=updated.isoformat(),
    )
    SubElement(feed, "link", rel="self", href=f"{base}/v1/feed.atom?subscription_id={name}")
    _add(SubElement(feed, "author"), name="Sardonyx")
    for each in notifications:
        facts = _facts(account, each)
        title, link = facts.title or each.document_id, facts.link or ""
        if not link.lower().startswith(("http://", "https://")):
            link = f"{base}/" if each.document is None else f"{base}/documents/{each.document}"
        end = [] if facts.end is None else [f"Until {facts.end:%-d %B %Y, %H:%M} UTC"]
        entry = SubElement(feed, "entry")
        _add(entry, id=f"urn:sardonyx:{each.notification_id}", title=title, updated=each.notified_at.isoformat())
        SubElement(entry, "link", href=link)
        derived = (each.payload or b"").decode(errors="replace")
        _add(entry, summary=each.result or "\n".join((*facts.summary, *end)) or derived or title)
    for child in feed:
        child.tail = "\n"
    text = FORBIDDEN_CHARACTERS.sub(" ", tostring(feed, encoding="unicode"))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{text}\n'.encode()


def _add(parent: Element, **texts: str) -> None:
    for name, text in texts.items():
        SubElement(parent, name).text = text


def _facts(account: Account, notification: StoredNotification) -> Facts:
    """What a document says of itself, as far as it is known."""
    profile = account.profile(notification.stream)
    is_known = profile is not None or any(each.feed for each in account.settings.stream(notification.stream).sources)
    document = account.document(notification.document) if is_known and notification.document is not None else None
    payload = notification.payload if document is None else document.payload  # what a join published has no number
    if payload is None:
        return _UNKNOWN
    try:
        # RSS and Atom mix in one stream.
        if (profile is None or profile.name in ROOTS) and (entry := entry_content(payload)):
            title = entry.title or " ".join((entry.text or "")[:_TITLE_CHARACTERS].split())
            return Facts(None, None, title, entry.link, (entry.text,) if entry.text else ())
        return _UNKNOWN if profile is None else profile.facts(payload)
    except DocumentError:
        return _UNKNOWN
