"""From a notification to what people read of it."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING
from xml.etree.ElementTree import fromstring

from sardonyx.service.connectors.apprise.messages import TEXT_CHARACTERS, Item
from sardonyx.service.delivery.facts import facts_of, written
from sardonyx.service.delivery.log import Entry, as_fields
from sardonyx.service.delivery.text import readable
from sardonyx.store.scope import NOTICES

if TYPE_CHECKING:
    from sardonyx.service.accounts.account import Account

__all__ = ["item_of"]

_LINK = re.compile(r"https?://[^\s<>\"]{1,2000}", re.IGNORECASE)


def item_of(account_of: Callable[[str], Account], entry: Entry) -> Item:
    """Title and link of the document's profile; the text is the result, the profile's text, or the document's.

    An expired document says so in the title too, since a digest may have no room for texts.
    """
    shown, account = entry.shown, account_of(entry.notification.endpoint or "")
    payload: str = as_fields(shown).get("payload", "")
    if shown.stream == NOTICES and shown.result is None and payload.startswith("<notice "):
        notice = fromstring(payload)  # noqa: S314  it has no prolog, so no DTD
        title = f"Sardonyx: {notice.get('kind', 'notice').replace('-', ' ')}"
        return Item(title, notice.text or "", document_id=shown.document_id)
    facts = facts_of(account, shown)
    own = "\n".join(facts.paragraphs)
    text = readable(shown.result) if shown.result else own or ("" if facts.title else readable(payload))
    link = (facts.link or "").strip()
    if not (_LINK.fullmatch(link) and link.isprintable()):
        link = "" if shown.document is None else f"{account.stages.channels.base_url}/documents/{shown.document}"
    title = facts.title or f"{shown.subscription_id}: {shown.document_id}"
    if facts.end is not None and not facts.is_cancellation:
        has_expired = facts.end <= account.stages.clock.now()
        title = f"Expired: {title}" if has_expired else title
        if not shown.result:
            # First, because texts are shortened at their end.
            text = f"{'Expired' if has_expired else 'Expires'} {written(facts.end)}\n{text}"
    # One more than is shown, so that the message ends with an ellipsis.
    return Item(title, text[: TEXT_CHARACTERS + 1], link, shown.subscription_id, shown.document_id)
