"""Stored documents as a search shows them: title and passage, with the words marked."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from markupsafe import Markup

from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import as_text
from sardonyx.inputs.feeds import entry_content
from sardonyx.model import Document, Hit, Subscription
from sardonyx.profiles import Profile
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.rendering import marked
from sardonyx.service.console.times import own_times
from sardonyx.service.delivery.passages import hits_in, passage, passage_of_hits, search_for, spans
from sardonyx.service.delivery.text import cut, plain, readable
from sardonyx.settings import BrokerSettings
from sardonyx.store.records import StoredDocument

__all__ = ["Preview", "previews"]

_LARGEST_BYTES = 1_000_000
"""Of a larger document only the id is shown."""
_CHARACTERS = 200


@dataclass(frozen=True, slots=True)
class Preview:
    """One document in a list of matches."""

    document: StoredDocument
    title: Markup
    passage: Markup


def previews(
    account: Account, documents: Iterable[StoredDocument], draft: Subscription, words: str
) -> Iterator[Preview]:
    """The documents that a search has found; without `words`, a rule. It loads one at a time."""
    settings = account.broker_settings or BrokerSettings()
    for each in documents:
        stored = account.document(each.number) if each.size <= _LARGEST_BYTES else None
        title, shown = None, ""
        terms = words
        if stored is not None and stored.payload is not None:
            hits = hits_in(Document("", stored.payload), draft, settings) if words else ()
            terms = search_for(hits) or words
            with suppress(DocumentError):
                title, shown = _title_and_passage(account.profile(each.stream), stored.payload, terms, hits)
        title = cut(plain(title or each.document_id), _CHARACTERS)
        yield Preview(each, marked(title, [terms]), marked(own_times(shown), [terms]))


def _title_and_passage(
    profile: Profile | None, payload: bytes, words: str, hits: Sequence[Hit]
) -> tuple[str | None, str]:
    profile = profile or Profile.of_document(payload) or Profile.load("cap")
    if (entry := entry_content(payload)) is not None:
        title, text = entry.title, plain(entry.text or "")
    else:
        facts = profile.facts(payload)
        fields = "" if words else " · ".join(map(": ".join, facts.fields))
        text = plain("\n".join(facts.paragraphs) or fields or readable(as_text(payload)))
        title = facts.headline or facts.title
    is_in_text = spans(f"{title or ''}\n{text}", [words])
    found = passage(text, [words]) if is_in_text or not hits else passage_of_hits(hits)
    return title, found or cut(" ".join(text.split()), _CHARACTERS)
