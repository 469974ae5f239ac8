"""The notifications of a subscription as an Atom feed."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, tostring

from sardonyx.inputs.encoding import as_text
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS
from sardonyx.service.delivery import timed
from sardonyx.service.delivery.facts import summary, with_labels
from sardonyx.store.records import StoredNotification

if TYPE_CHECKING:
    from sardonyx.service.accounts.account import Account

__all__ = ["END", "ENTRIES", "atom", "entries", "head"]

END = b"</feed>\n"
ENTRIES = 50
"""The most entries of a feed."""
_IN_URLS = "%/:?#[]@!$&'()*+,;="


def atom(account: Account, subscription_id: str, notifications: Sequence[StoredNotification], base: str) -> bytes:
    """An Atom feed (RFC 4287) of notifications, the newest first. `base` is the URL of the service."""
    return b"".join((head(account, subscription_id, notifications, base), *entries(account, notifications, base), END))


def head(
    account: Account,
    subscription_id: str,
    notifications: Sequence[StoredNotification],
    base: str,
    has_link: bool = True,
) -> bytes:
    """A feed up to its first entry. Its link to itself holds no key, so a feed whose URL needs a key has none."""
    name, known = quote(subscription_id, safe=""), account.subscription(subscription_id)
    updated = notifications[0].notified_at if notifications else datetime(2000, 1, 1, tzinfo=UTC)
    feed = Element("feed", xmlns="http://www.w3.org/2005/Atom")
    _add(
        feed,
        id=f"urn:sardonyx:{account.store.identity}:{account.scope.prefix}{name}",
        title=subscription_id if known is None else known.shown_name,
        updated=updated.isoformat(),
    )
    if len(notifications) >= ENTRIES:
        _add(feed, subtitle=f"Only the newest {ENTRIES} notifications; a reader that polls rarely may miss older ones.")
    if has_link:
        SubElement(feed, "link", rel="self", href=f"{base}/v1/feed.atom?subscription_id={name}")
    _add(SubElement(feed, "author"), name="Sardonyx")
    for child in feed:
        child.tail = "\n"
    return b'<?xml version="1.0" encoding="utf-8"?>\n' + _written(feed).removesuffix(END)


def entries(account: Account, notifications: Sequence[StoredNotification], base: str) -> list[bytes]:
    """The entries of a feed.

    Titles, summaries and links are those of the documents, where their profile says; otherwise links lead to the
    console. None holds a key: people pass links on.
    """
    written = []
    for each in notifications:
        facts = account.stages.facts.facts_of(account.tenant_id, each)
        pair = account.stages.facts.pair_of(account.tenant_id, each)
        title = timed.heading(each.details, pair.title if pair else facts.title or with_labels(facts, each.document_id))
        link = (facts.link or "").strip()
        if link.lower().startswith(("http://", "https://")):
            link = quote(link, safe=_IN_URLS)
        else:
            link = f"{base}/" if each.document is None else f"{base}/documents/{each.document}"
        entry = Element("entry")
        _add(entry, id=f"urn:sardonyx:{each.notification_id}", title=title, updated=each.notified_at.isoformat())
        SubElement(entry, "link", href=link)
        derived = as_text(each.payload or b"")
        text = each.result or summary(facts) or derived or title
        _add(entry, summary="\n".join((*timed.lines(each.details), text)))
        written.append(_written(entry))
    return written


def _written(element: Element) -> bytes:
    return FORBIDDEN_CHARACTERS.sub(" ", tostring(element, encoding="unicode")).encode() + b"\n"


def _add(parent: Element, **texts: str) -> None:
    for name, text in texts.items():
        SubElement(parent, name).text = text
