"""Who is notified of a document: matches in its area, and the recipients of the documents that it refers to."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from functools import cache

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.model import Document, Subscription
from sardonyx.service.areas.selection import Areas, DocumentArea, select
from sardonyx.service.formats.identity import Incoming, causal_order, incoming
from sardonyx.service.formats.references import UNSTORED, References
from sardonyx.store.lookup import Found, Lookup, StatedId
from sardonyx.store.notifications import Row
from sardonyx.store.reference_data.alone import Alone

__all__ = ["DraftRecipient", "Recipients"]

Find = Callable[[str], Subscription | None]


def _in_area(
    references: References, document: Document, number: int | None, ids: Sequence[str], areas: Areas, find: Find
) -> Sequence[str]:
    profile = references.streams.profile(document.stream) if areas.shapes else None
    if profile is None:
        return ids

    def locate() -> DocumentArea:
        area = references.area(profile, document, number)
        if area.unresolved and number is None:  # only backtests and `explain` give a number
            references.streams.warn_unresolved(document, area.unresolved)
        return area

    return select(document, profile, ids, areas, find, locate)


class Recipients:
    """Selects the recipients of one batch of documents, in order, among the subscriptions that `find` knows."""

    def __init__(self, references: References, areas: Areas, find: Find) -> None:
        self._references, self._areas, self._find = references, areas, find
        self._unwritten: dict[tuple[str | None, str], Sequence[str]] = {}
        self._selected: dict[tuple[str | None, str], list[StatedId]] = {}

    def select(self, document: Document, matched: Sequence[str]) -> Sequence[str]:
        """The subscriptions to notify of a stored document."""
        references = self._references
        if isinstance(document, Incoming) and document.envelope_matches:
            matched = [*matched, *filter(self._find, sorted(document.envelope_matches.keys() - matched))]
        ids = _in_area(references, document, None, matched, self._areas, self._find)
        if references.are_followed(document.stream):
            document = incoming(document, references.streams.profile(document.stream))
            stated, referenced = references.stated_ids(document)
            for number, earlier in references.of(document) if referenced else ():
                unwritten = self._unwritten.get((earlier.stream, earlier.document_id), ())
                others = {*references.lookup.recipients(number), *unwritten}.difference(ids)
                ids = [*ids, *self._followers(others, document, set(matched))]
            if ids:
                self._unwritten[document.stream, document.document_id] = ids
                self._selected[document.stream, document.document_id] = stated
        return ids

    def forward(self, lookup: Lookup | None = None, up_to: int = UNSTORED) -> None:
        """Once the selected notifications are written, add the updates and cancellations that overtook their alert.

        `lookup` is that of the transaction that wrote them. Documents past the number `up_to` are yet to be selected.
        """
        selected, self._selected = self._selected, {}
        self._unwritten.clear()
        lookup = lookup or self._references.lookup
        referenced = lookup.referenced(each for stated in selected.values() for each in stated)
        pending = [
            found
            for (stream, name), stated in selected.items()
            if referenced.intersection(stated)
            for found in lookup.by_ids(stream, [name]).values()
        ]
        if pending:
            lookup.notify(self._missed(pending, lookup, up_to))

    def _missed(self, pending: list[Found], lookup: Lookup, up_to: int) -> list[Row]:
        """The notifications that the recipients of some documents lack of their successors, in causal order."""
        references = self._references
        notified = cache(lambda number: set(lookup.recipients(number)))
        documents: dict[int, Document] = {}
        rows: dict[int, list[Row]] = {}
        while pending:
            found = pending.pop()
            for number, document in (each for each in references.successors(found) if each.number <= up_to):
                others = notified(found.number) - notified(number)
                results = self._results(others, document)
                if new := self._followers(others, document, results):
                    notified(number).update(new)
                    documents[number] = incoming(document, references.streams.profile(document.stream))
                    own = rows.setdefault(number, [])
                    own += [(number, document.document_id, name, results.get(name), None) for name in new]
                    pending.append(Found(number, document))
        numbers = sorted(rows)
        return [row for at in causal_order([documents[each] for each in numbers]) for row in rows[numbers[at]]]

    def _results(self, names: Iterable[str], document: Document) -> dict[str, str]:
        transformations = [each for each in map(self._find, names) if each and each.language == "xquery"]
        if not transformations:
            return {}
        broker = Broker(self._references.streams.settings.broker)
        broker.register_many(transformations)
        return broker.match_batch([document]).results()[0]

    def _followers(self, names: Iterable[str], document: Document, matched: Container[str]) -> list[str]:
        return [
            name
            for name in sorted(names)
            if _can_follow(self._references, self._find(name), document, matched.__contains__)
        ]


def _can_follow(
    references: References, subscription: Subscription | None, document: Document, has_result: Callable[[str], bool]
) -> bool:
    if subscription is None or subscription.language == "xscl" or subscription.stream not in (None, document.stream):
        return False
    # The receivers of a transformation rely on `result`.
    return (
        subscription.language != "xquery"
        or references.streams.settings.stream(document.stream).follow_without_result
        or has_result(subscription.subscription_id)
    )


class DraftRecipient:
    """The same decision for one subscription, had it always been registered. For one thread.

    `area` is GeoJSON. `alone` makes this subscription ready to match; it is called at most once. With
    `by_log` the notification log says which earlier documents it received.
    """

    def __init__(
        self,
        references: References,
        draft: Subscription,
        area: str | None,
        alone: Callable[[], Alone],
        by_log: bool = False,
    ) -> None:
        self._references, self._draft = references, draft
        self._alone, self._by_log = cache(alone), by_log
        self.has_area = area is not None
        self._areas = Areas()
        self._areas.update({draft.subscription_id: area})
        self._received: dict[int, bool] = {}

    def select(self, document: Document, matched: Sequence[str]) -> Sequence[str]:
        """For a backtest, in which the id of a document is its number."""
        number = int(document.document_id)
        is_notified = (matched and self.is_in_area(document, number)) or self.followed(document, number)
        return [self._draft.subscription_id] if is_notified else []

    def is_in_area(self, document: Document, number: int) -> bool:
        """Whether the parts of a document that it selects may touch its area."""
        ids = [self._draft.subscription_id]
        return bool(_in_area(self._references, document, number, ids, self._areas, lambda _: self._draft))

    def followed(self, document: Document, number: int) -> Found | None:
        """A referenced document that it receives, if there is one."""
        name, recipients = self._draft.subscription_id, self._references.lookup.recipients
        for each in self._referenced(Found(number, document)):
            if name in recipients(each.number) if self._by_log else self._would_receive(each):
                return each
        return None

    def _referenced(self, found: Found) -> list[Found]:
        """The documents from which it would follow to this one."""
        references, (number, document) = self._references, found
        if not references.are_followed(document.stream):
            return []
        document = incoming(document, references.streams.profile(document.stream))
        named = [*references.of(document, number), *references.late(document, number)]
        return named if named and _can_follow(references, self._draft, document, lambda _: self._matches(found)) else []

    def _would_receive(self, start: Found) -> bool:
        # Not recursive, since chains can be long.
        reached_from: dict[int, int | None] = {start.number: None}
        pending = [start]
        while pending:
            found = pending.pop()
            known = self._received.get(found.number)
            if known or (known is None and self._matches(found) and self.is_in_area(found.document, found.number)):
                number: int | None = found.number
                while number is not None:
                    self._received[number], number = True, reached_from[number]
                return True
            for each in self._referenced(found) if known is None else ():
                if each.number not in reached_from:
                    reached_from[each.number] = found.number
                    pending.append(each)
        self._received |= dict.fromkeys(reached_from, False)
        return False

    def _matches(self, found: Found) -> bool:
        with suppress(SardonyxError):  # undecided, so not notified
            return any(self._alone().match([found.document]).ids.values())
        return False
