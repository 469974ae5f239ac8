"""Matches a subscription again with a stored document on which it was undecided."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from sardonyx.errors import InvalidFieldError
from sardonyx.model import Document, Subscription
from sardonyx.service.formats.recipients import DraftRecipient
from sardonyx.service.tenants.budgets import match_alone
from sardonyx.service.tenants.registry import Owner
from sardonyx.store.notifications import resolve_letter
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Published

__all__ = ["retry"]


def retry(
    queries: Queries,
    owner: Owner,
    recipient_of: Callable[[Subscription, str | None], DraftRecipient],
    number: int,
    generation: int,
) -> Published | None:
    """Decide the pair of a dead letter by the subscription's current query, alone on the owner's budget.

    None if the letter is about no such pair. If it is decided, the letter is deleted and a match is notified, once;
    otherwise the result is `refused`. Raises `InvalidFieldError`.
    """
    letter = queries.dead_letter(number)
    stored = queries.document(letter.document or 0) if letter is not None and letter.can_retry else None
    if letter is None or stored is None:
        return None
    name = str(letter.subscription_id)
    known = queries.subscription(name)
    if known is None:
        raise InvalidFieldError("it has been removed; discard the dead letter", subscription_id=name)
    if known.suspended_at is not None:
        raise InvalidFieldError("it is suspended; register it again first", subscription_id=name)
    if known.subscription.language == "xscl":
        raise InvalidFieldError("a join cannot be retried, since its state has moved on", subscription_id=name)
    document = Document(stored.document_id, stored.payload, stored.stream, stored.timestamp, arrival=stored.received_at)
    found = match_alone(owner.budget(stored.size), [known.subscription], document)
    recipient = recipient_of(known.subscription, known.area)
    is_match = bool(found.ids[document.document_id]) and recipient.is_in_area(document, stored.number)
    published = Published(stored.document_id, stored.stream, generation, stored.number)
    if found.letters:
        return replace(published, refused=found.letters[0], dead_letter=number)
    result = found.results[document.document_id].get(name)
    rows = [(stored.number, stored.document_id, queries.scope.stored(name), result, None)] if is_match else []
    resolve_letter(queries.store, number, rows)
    return replace(published, subscriptions=(name,) if is_match else ())
