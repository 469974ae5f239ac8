"""From a notification to what people read of it."""

from __future__ import annotations

import re
from collections.abc import Callable
from xml.etree.ElementTree import fromstring

from sardonyx.service.account import Account
from sardonyx.service.channels.messages import TEXT_CHARACTERS, Item
from sardonyx.service.channels.text import readable
from sardonyx.service.delivery.facts import facts_of, summary
from sardonyx.service.delivery.log import Entry, as_fields
from sardonyx.store.scope import NOTICES

__all__ = ["item_of"]

_LINK = re.compile(r"https?://[^\s<>\"]{1,2000}", re.IGNORECASE)


def item_of(account_of: Callable[[str], Account], entry: Entry) -> Item:
    """Title and link of the document's profile; the text is the result, the profile's text, or the document's."""
    shown, account = entry.shown, account_of(entry.notification.endpoint or "")
    payload: str = as_fields(shown).get("payload", "")
    if shown.stream == NOTICES and shown.result is None and payload.startswith("<notice "):
        notice = fromstring(payload)  # noqa: S314  it has no prolog, so no DTD
        title = f"Sardonyx: {notice.get('kind', 'notice').replace('-', ' ')}"
        return Item(title, notice.text or "", document_id=shown.document_id)
    facts = facts_of(account, shown)
    text = readable(shown.result) if shown.result else summary(facts) or ("" if facts.title else readable(payload))
    link = (facts.link or "").strip()
    if not (_LINK.fullmatch(link) and link.isprintable()):
        base = account.settings.public_url
        link = "" if base is None or shown.document is None else f"{base}/documents/{shown.document}"
    title = facts.title or f"{shown.subscription_id}: {shown.document_id}"
    # One more than is shown, so that the message ends with an ellipsis.
    return Item(title, text[: TEXT_CHARACTERS + 1], link, shown.subscription_id, shown.document_id)
