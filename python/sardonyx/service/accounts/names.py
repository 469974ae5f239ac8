"""The name of a search that nobody has named: its words."""

from __future__ import annotations

import re

from sardonyx.model import FILTER_LANGUAGES, Subscription
from sardonyx.service.delivery.passages import searches_in
from sardonyx.service.delivery.text import plain
from sardonyx.store.records import StoredSubscription

__all__ = ["is_named_after", "name_after_edit", "name_of_words"]

_LONGEST = 60


def name_of_words(words: str) -> str:
    """The name that a search gets by default."""
    return " ".join(plain(words).split()).lstrip("@ ")[:_LONGEST].strip()


def is_named_after(name: str, words: str) -> bool:
    """Whether a name is the default one for some words, perhaps with the number that has made it unique.

    >>> is_named_after("rust -game 2", "rust -game"), is_named_after("Rust news", "rust")
    (True, False)
    """
    return re.fullmatch(rf"{re.escape(name_of_words(words))}(?: \d+)?", name) is not None


def name_after_edit(known: StoredSubscription, edited: Subscription) -> str | None:
    """The display name of a search that is named after its words, if an edit changes them; otherwise None."""
    if edited.query == known.subscription.query:
        return None
    former = _words_of(known.subscription)
    if former is None or not is_named_after(known.shown_name, former) or (words := _words_of(edited)) in (None, former):
        return None
    name = name_of_words(words or "")
    return "" if name == edited.subscription_id else name


def _words_of(subscription: Subscription) -> str | None:
    if subscription.language not in FILTER_LANGUAGES:
        return None
    searches = searches_in(subscription.query, subscription.language)
    return searches[0] if len(searches) == 1 else None
