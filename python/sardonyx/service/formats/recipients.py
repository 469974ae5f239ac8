"""Who is notified of a document: matches in its area, and the recipients of the documents that it refers to."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.model import Document, Subscription
from sardonyx.service.areas.selection import Areas, select
from sardonyx.service.formats.identity import Incoming
from sardonyx.service.formats.references import References
from sardonyx.store.lookup import Found

__all__ = ["DraftRecipient", "Recipients"]

Find = Callable[[str], Subscription | None]


def _in_area(
    references: References, document: Document, number: int | None, ids: Sequence[str], areas: Areas, find: Find
) -> Sequence[str]:
    profile = references.streams.profile(document.stream) if areas.shapes else None
    if profile is None:
        return ids
    return select(document, profile, ids, areas, find, lambda: references.area(profile, document, number))


class Recipients:
    """Selects the recipients of one batch of documents, in order, among the subscriptions that `find` knows."""

    def __init__(self, references: References, areas: Areas, find: Find) -> None:
        self._references, self._areas, self._find = references, areas, find
        self._unwritten: dict[tuple[str | None, str], Sequence[str]] = {}

    def select(self, document: Document, matched: Sequence[str]) -> Sequence[str]:
        """The subscriptions to notify of a stored document."""
        if isinstance(document, Incoming):
            matched = self._extended(matched, list(document.envelope_matches), document)
        ids = _in_area(self._references, document, None, matched, self._areas, self._find)
        if self._references.are_followed(document.stream):
            for number, earlier in self._references.of(document):
                unwritten = self._unwritten.get((earlier.stream, earlier.document_id), ())
                ids = self._extended(ids, [*self._references.lookup.recipients(number), *unwritten], document)
            self._unwritten[document.stream, document.document_id] = ids
        return ids

    def _extended(self, ids: Sequence[str], more: Sequence[str], document: Document) -> Sequence[str]:
        new = sorted(set(more).difference(ids)) if more else ()
        return [*ids, *(name for name in new if _can_follow(self._find(name), document))] if new else ids


def _can_follow(subscription: Subscription | None, document: Document) -> bool:
    if subscription is None or subscription.language == "xscl":
        return False
    return subscription.stream in (None, document.stream)


class DraftRecipient:
    """The same decision for one subscription, had it always been registered. For one thread.

    `area` is GeoJSON. `broker` makes a broker that holds only this subscription; it is called at most once. With
    `by_log` the notification log says which earlier documents it received.
    """

    def __init__(
        self,
        references: References,
        draft: Subscription,
        area: str | None,
        broker: Callable[[], Broker],
        by_log: bool = False,
    ) -> None:
        self._references, self._draft = references, draft
        self._broker, self._by_log = cache(broker), by_log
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
        if not _can_follow(self._draft, document):
            return None
        name, recipients = self._draft.subscription_id, self._references.lookup.recipients
        for each in self._references.of(document, number):
            if name in recipients(each.number) if self._by_log else self._would_receive(each):
                return each
        return None

    def _would_receive(self, start: Found) -> bool:
        # Not recursive, since chains can be long. References lead to lower numbers, so there is no cycle.
        stack: list[tuple[Found, list[Found] | None]] = [(start, None)]
        while stack:
            found, earlier = stack.pop()
            if earlier is not None:
                self._received[found.number] = any(self._received[each.number] for each in earlier)
            elif found.number not in self._received:
                self._received[found.number] = self._matches(found)
                if not self._received[found.number]:
                    earlier = self._references.of(found.document, found.number)
                    stack += [(found, earlier), *((each, None) for each in earlier)]
        return self._received[start.number]

    def _matches(self, found: Found) -> bool:
        with suppress(SardonyxError):  # undecided, so not notified
            return bool(self._broker().results(found.document)) and self.is_in_area(found.document, found.number)
        return False
