"""Retries of dead letters: the message that was refused, and a subscription that was undecided on a document."""

from __future__ import annotations

from dataclasses import replace

from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.bodies import decoded
from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.areas.parts import PartSelector
from sardonyx.publishing.areas.selection import Areas
from sardonyx.publishing.once import KeyReader
from sardonyx.publishing.recipients import Recipients
from sardonyx.publishing.references import References, Streams
from sardonyx.publishing.tenants.meter import Meter
from sardonyx.publishing.tenants.storage import no_room, row_bytes
from sardonyx.service.accounts.backtesting import alone
from sardonyx.service.tenants.registry import Owner
from sardonyx.settings import Limits
from sardonyx.store import Store
from sardonyx.store.db.failures import retried
from sardonyx.store.documents import Uploader
from sardonyx.store.lookup import Lookup
from sardonyx.store.notifications import resolving
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Published
from sardonyx.store.sizes import size_of
from sardonyx.store.sources import origin_of

__all__ = ["refused_message", "retry", "uploader_of"]


def refused_message(queries: Queries, number: int, limits: Limits) -> tuple[Message, str | None] | None:
    """The message of a dead letter as `decoded` gives it, and the source that may unpack it; None if there is none."""
    if (known := queries.dead_letter_payload(number)) is None:
        return None
    (name, stream, payload), origin = known, origin_of(queries.store, number)
    labels = {"content_type": origin.content_type, "content_encoding": origin.content_encoding}
    message = Message(payload, name or "", timestamp=origin.timestamp, stream=stream)
    return decoded(message._replace(**labels), limits), origin.source_id


def uploader_of(queries: Queries, number: int) -> Uploader | None:
    """None unless the account has this dead letter, and it is that of an uploaded file."""
    return None if queries.dead_letter(number) is None else Uploader.of(origin_of(queries.store, number))


def retry(
    queries: Queries, owner: Owner, meter: Meter, streams: Streams, number: int, generation: int
) -> Published | None:
    """Decide the pair of a dead letter by the current query and reference data, alone on the owner's budget.

    None if the letter is about no such pair. If it is decided, the letter is deleted and a match is notified, once;
    so are the updates and cancellations that came since. Otherwise the result is `refused`.
    Raises `InvalidFieldError`.
    """
    letter = queries.dead_letter(number)
    stored = queries.document(letter.document or 0) if letter is not None and letter.is_undecided else None
    if letter is None or stored is None:
        return None
    name = str(letter.subscription_id)
    known = queries.subscription(name)
    if known is None:
        raise InvalidFieldError("it has been removed; discard the dead letter", subscription_id=name)
    if known.subscription.language == "xscl":
        raise InvalidFieldError("a join cannot be retried, since its state has moved on", subscription_id=name)
    if known.paused:
        raise InvalidFieldError("it is paused; resume it first", subscription_id=name)
    if known.suspended_at is not None:
        raise InvalidFieldError("it is suspended; resume it first", subscription_id=name)
    document = Document(stored.document_id, stored.payload, stored.stream, stored.timestamp, arrival=stored.received_at)
    found = alone(queries, known.subscription, owner.budget(stored.size)).match([document])
    published = Published(stored.document_id, stored.stream, generation, stored.number)
    if found.letters:
        return replace(published, refused=found.letters[0], dead_letter=number)
    result = found.results[document.document_id].get(name)
    row = (stored.number, stored.document_id, queries.scope.stored(name), result, None)
    if found.ids[document.document_id] and owner.quotas is not None:
        size = row_bytes(row) + size_of(result)
        if not retried(lambda: _charge(queries.store, meter, owner, size)):
            refused = DeadLetter("quota", no_room(size, owner.quotas).message, document_id=stored.document_id)
            return replace(published, refused=refused, dead_letter=number)
    subscription = replace(known.subscription, subscription_id=queries.scope.stored(name))
    areas, stored_id = Areas(), subscription.subscription_id
    areas.update({stored_id: known.area})
    selector = PartSelector({stored_id: subscription}.get, lambda _, size: owner.budget(size))
    references = References(streams, Lookup(queries.store))
    rule = DocumentOutcomes(references.lookup.source).rule(stored_id)
    keys_of = KeyReader({stored_id: rule} if rule else {}, references, selector.budget)
    recipients = Recipients(references, areas, selector, keys_of)
    is_recipient = bool(found.ids[document.document_id]) and stored_id in recipients.select(document, [stored_id])
    for (undecided,) in recipients.undecided.values():
        return replace(published, refused=replace(undecided, subscription_id=name), dead_letter=number)
    with resolving(queries.store, number) as connection:
        if connection is None or not is_recipient:
            return published
        lookup = Lookup(connection)
        if stored_id not in DocumentOutcomes(lookup.source).recipients(stored.number):
            is_notified = DocumentOutcomes(lookup.source).notify_once([(document, stored.number, [row])], keys_of)
            recipients.forward(lookup)
            if not is_notified:
                return published
    return replace(published, subscriptions=(name,))


def _charge(store: Store, meter: Meter, owner: Owner, size: int) -> bool:
    with store.writing() as connection:
        has_room = meter.take(connection, owner, size)
        meter.settle(connection)
    return has_room
