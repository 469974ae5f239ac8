"""The notifications of a subscription as an Atom feed."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, tostring

from sardonyx.inputs.feeds.repair import FORBIDDEN_CHARACTERS
from sardonyx.service.delivery.facts import facts_of, summary
from sardonyx.store.records import StoredNotification

if TYPE_CHECKING:
    from sardonyx.service.account import Account

__all__ = ["atom"]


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
        facts = facts_of(account, each)
        title, link = facts.title or each.document_id, facts.link or ""
        if not link.lower().startswith(("http://", "https://")):
            link = f"{base}/" if each.document is None else f"{base}/documents/{each.document}"
        entry = SubElement(feed, "entry")
        _add(entry, id=f"urn:sardonyx:{each.notification_id}", title=title, updated=each.notified_at.isoformat())
        SubElement(entry, "link", href=link)
        derived = (each.payload or b"").decode(errors="replace")
        _add(entry, summary=each.result or summary(facts) or derived or title)
    for child in feed:
        child.tail = "\n"
    text = FORBIDDEN_CHARACTERS.sub(" ", tostring(feed, encoding="unicode"))
    return f'<?xml version="1.0" encoding="utf-8"?>\n{text}\n'.encode()


def _add(parent: Element, **texts: str) -> None:
    for name, text in texts.items():
        SubElement(parent, name).text = text
