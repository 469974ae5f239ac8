"""What feeds and messages show of a notification's document: its title, text and link."""

from __future__ import annotations

from sardonyx.errors import DocumentError
from sardonyx.inputs.feeds import entry_content
from sardonyx.inputs.feeds.formats import ROOTS
from sardonyx.profiles import Facts
from sardonyx.service.account import Account
from sardonyx.store.records import StoredNotification

__all__ = ["facts_of", "summary"]

_UNKNOWN = Facts(None, None, None, None)
_TITLE_CHARACTERS = 120
"""Of its text, for an entry without a title."""


def facts_of(account: Account, notification: StoredNotification) -> Facts:
    """What a document says of itself, as far as it is known."""
    profile = account.profile(notification.stream)
    is_known = profile is not None or any(each.feed for each in account.settings.stream(notification.stream).sources)
    if not is_known:
        return _UNKNOWN
    payload = notification.payload  # what a join published has no number
    if payload is None and notification.document is not None and (document := account.document(notification.document)):
        payload = document.payload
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


def summary(facts: Facts) -> str:
    """The text of a document, and until when it is valid."""
    end = [] if facts.end is None else [f"Until {facts.end:%-d %B %Y, %H:%M} UTC"]
    return "\n".join((*facts.summary, *end))
