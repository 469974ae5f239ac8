"""Who is notified of a document: matches in its area, and the recipients of the documents that it refers to."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import chain

from sardonyx.broker import QuietBroker
from sardonyx.errors import SardonyxError
from sardonyx.inputs.parsed import PARSED, parsed
from sardonyx.model import DeadLetter, Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.parts import PartSelector
from sardonyx.publishing.areas.selection import Areas, DocumentArea, select
from sardonyx.publishing.identity import Incoming, causal_order, incoming
from sardonyx.publishing.references import UNSTORED, References
from sardonyx.settings import BrokerSettings
from sardonyx.store.lookup import Found, Lookup, StatedId
from sardonyx.store.notifications import Row
from sardonyx.store.once import KeysOf
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.reference_data.alone import Alone
from sardonyx.store.waiting import Delayed

__all__ = ["DraftRecipient", "Recipients"]


class _AreaTest:
    """Tests subscriptions against the area of one document, which is read at most once.

    Only backtests and `explain` give the document's `number`, and they log nothing.
    """

    def __init__(self, references: References, document: Document, number: int | None = None) -> None:
        self._references, self._document, self._number = references, document, number
        self._area: DocumentArea | None = None
        self.undecided: list[DeadLetter] = []
        """The dead letters of the subscriptions that were left out because a limit kept their parts unknown."""

    def touching(self, ids: Sequence[str], areas: Areas, selector: PartSelector) -> Sequence[str]:
        """The subscriptions without an area, and those whose area the document touches."""
        streams, document = self._references.streams, self._document
        if areas.shapes.keys().isdisjoint(ids) or (profile := streams.profile(document.stream)) is None:
            return ids
        if document.payload and not isinstance(document.payload, PARSED):  # it was read from the store
            self._document = replace(document, payload=parsed(document.payload, streams.settings.broker.limits))
        return select(
            self._document, profile, ids, areas, selector, partial(self._locate, profile), report=self._report
        )

    def _locate(self, profile: Profile) -> DocumentArea:
        if self._area is None:
            self._area = self._references.area(profile, self._document, self._number)
            if self._area.unresolved:
                self._warn(self._area.unresolved)
        return self._area

    def _report(self, letter: DeadLetter) -> None:
        if letter.subscription_id is None:
            self._warn(letter.message)
        else:
            self.undecided.append(letter)

    def _warn(self, remark: str) -> None:
        if self._number is None:
            advice = "check the settings `geocodes` and `geocode_properties`" if "`geocodes`" in remark else ""
            self._references.streams.warn(self._document, "area", remark, advice)


class Recipients:
    """Selects the recipients of one batch of documents, in order, among the subscriptions that `selector` finds."""

    def __init__(
        self, references: References, areas: Areas, selector: PartSelector, keys_of: KeysOf | None = None
    ) -> None:
        """With `keys_of`, `forward` suppresses repeats."""
        self._keys_of = keys_of
        self._references, self._areas, self._selector, self._find = references, areas, selector, selector.find
        self._unwritten: dict[tuple[str | None, str], Sequence[str]] = {}
        self._selected: dict[tuple[str | None, str], list[StatedId]] = {}
        self.undecided: dict[tuple[str | None, str], list[DeadLetter]] = {}
        """By stream and document id, the dead letters that `forward` has yet to write."""
        self._forwarded: dict[tuple[str | None, str], list[StatedId]] = {}
        self._watched: dict[str | None, tuple[set[StatedId], dict[int, int]]] = {}
        """By stream, the ids that the batch refers to, and their `DocumentOutcomes.reach` before any selection."""

    def select(self, document: Document, matched: Sequence[str]) -> Sequence[str]:
        """The subscriptions to notify of a stored document."""
        references = self._references
        if isinstance(document, Incoming) and document.envelope_matches:
            matched = [*matched, *filter(self._find, sorted(document.envelope_matches.keys() - matched))]
        ids, letters = self.in_area(document, matched)
        if references.are_followed(document.stream):
            if not isinstance(document, Incoming):
                document = incoming(document, references.streams.profile(document.stream))
            stated, referenced = references.stated_ids(document)
            parents = references.of(document) if referenced else []
            for earlier in parents:
                ids = [*ids, *self._followers(self._notified(earlier).difference(ids), document)]
            if parents and (elsewhere := set(matched).difference(ids)) and self._may_transform(elsewhere):
                # Up to release 0.7.0, a transformation did not get an update for which it had no result.
                former = set[str]().union(*map(self._notified, references.ancestors(parents)))
                ids = [*ids, *self._followers(self.transformations(elsewhere & former), document)]
            if ids:
                self._unwritten[document.stream, document.document_id] = ids
                self._selected[document.stream, document.document_id] = stated
        if letters:
            notified = set(ids)
            if letters := [each for each in letters if each.subscription_id not in notified]:
                self.undecided[document.stream, document.document_id] = letters
        return ids

    def _notified(self, found: Found) -> set[str]:
        unwritten = self._unwritten.get((found.document.stream, found.document.document_id), ())
        return {*DocumentOutcomes(self._references.lookup.source).recipients(found.number), *unwritten}

    def transformations(self, names: Collection[str]) -> list[str]:
        """The transformations among some subscriptions."""
        return list(filter(self._is_transformation, names)) if self._may_transform(names) else []

    def _may_transform(self, names: Iterable[str]) -> bool:
        """False if none of some subscriptions is a transformation. A broker tells that without finding each."""
        broker = self._selector.broker
        return any(map(self._is_transformation, names)) if broker is None else broker.index.view().transformations > 0

    def _is_transformation(self, name: str) -> bool:
        return (subscription := self._find(name)) is not None and subscription.language == "xquery"

    def has_area(self, subscription_id: str) -> bool:
        """Whether a subscription has an area."""
        return subscription_id in self._areas.shapes

    def in_area(self, document: Document, matched: Sequence[str]) -> tuple[Sequence[str], list[DeadLetter]]:
        """Those of some subscriptions whose area a document touches, and dead letters for the undecided ones.

        A delayed subscription that was changed or removed since the document came counts as it was then.
        """
        former = document.former if isinstance(document, Delayed) else {}
        if not (former or self._areas.shapes):
            return matched, []
        test = _AreaTest(self._references, document)
        current = [name for name in matched if name not in former] if former else matched
        ids = test.touching(current, self._areas, self._selector)
        if former:
            areas = Areas()
            areas.update({name: each.area for name, each in former.items()})
            selector = replace(self._selector, find=lambda name: former[name].subscription, broker=None)
            ids = [*ids, *test.touching(list(former), areas, selector)]
        return ids, test.undecided

    def forward(self, lookup: Lookup | None = None, up_to: int = UNSTORED) -> None:
        """Once the selected notifications are written, add the updates and cancellations that overtook their alert.

        It also writes the dead letters of `undecided`.
        `lookup` is that of the transaction that wrote them. Documents past the number `up_to` are yet to be selected.
        """
        selected, self._selected = self._selected, {}
        self._unwritten.clear()
        lookup = lookup or self._references.lookup
        for (stream, name), letters in self.undecided.items():
            DocumentOutcomes(lookup.source).add_letters(lookup.by_ids(stream, [name])[name].number, letters)
        self.undecided = {}
        self._forwarded |= selected
        self._follow(_referenced(selected, lookup), lookup, up_to)

    def watch(self, documents: Iterable[Document]) -> None:
        """Before the first `select` of a transaction with rivals, note whom the referenced documents have reached."""
        references, named = self._references, dict[str | None, set[StatedId]]()
        for each in documents:
            if references.are_followed(each.stream) and (ids := references.stated_ids(each)[1]):
                named.setdefault(each.stream, set()).update(ids)
        self._watched = {
            stream: (ids, DocumentOutcomes(references.lookup.source).reach(stream, ids))
            for stream, ids in named.items()
        }

    def settle(self, own: Collection[int]) -> None:
        """Just before the commit, link its new documents, by number, with those that rivals have committed meanwhile.

        An alert and its cancellation cannot see each other in concurrent transactions. These settle in turn, so the
        later one sees the earlier. It costs two queries under the lock, unless there is such a pair.
        """
        lookup = self._references.lookup
        if not (own and (self._forwarded or self._watched)):
            return
        DocumentOutcomes(lookup.source).lock_references()
        pending = _referenced(self._forwarded, lookup, own)
        for stream, (ids, before) in self._watched.items():
            reach = DocumentOutcomes(lookup.source).reach(stream, ids).items()
            changed = [number for number, count in reach if number not in own and before.get(number) != count]
            pending += lookup.by_numbers(stream, changed)
        self._follow(pending, lookup, UNSTORED)

    def _follow(self, pending: list[Found], lookup: Lookup, up_to: int) -> None:
        """Notify the recipients of some documents of the stored successors that they lack."""
        if pending:
            DocumentOutcomes(lookup.source).lock_references()  # a rival may be adding the same notifications
            missed = self._missed(pending, lookup, up_to)
            if self._keys_of is None:
                DocumentOutcomes(lookup.source).notify([row for _, _, rows in missed for row in rows])
            elif missed:
                DocumentOutcomes(lookup.source).notify_once(missed, self._keys_of)

    def _missed(self, pending: list[Found], lookup: Lookup, up_to: int) -> list[tuple[Document, int, list[Row]]]:
        """The successors of some documents in causal order, with their numbers and the notifications that they lack."""
        references = self._references
        notified = cache(lambda number: set(DocumentOutcomes(lookup.source).recipients(number)))
        documents: dict[int, Document] = {}
        rows: dict[int, list[Row]] = {}
        while pending:
            found = pending.pop()
            for number, document in (each for each in references.successors(found) if each.number <= up_to):
                others = notified(found.number) - notified(number)
                if new := self._followers(others, document):
                    results = self._results(new, document)
                    notified(number).update(new)
                    documents[number] = incoming(document, references.streams.profile(document.stream))
                    own = rows.setdefault(number, [])
                    own += [(number, document.document_id, name, results.get(name), None) for name in new]
                    pending.append(Found(number, document))
        numbers = sorted(rows)
        ordered = (numbers[at] for at in causal_order([documents[each] for each in numbers]))
        return [(documents[number], number, rows[number]) for number in ordered]

    def _results(self, names: Iterable[str], document: Document) -> dict[str, str]:
        transformations = [each for each in map(self._find, names) if each and each.language == "xquery"]
        if not transformations:
            return {}
        broker = QuietBroker(self._references.streams.settings.broker)
        broker.register_many(transformations, stored=True)
        return {each.subscription_id: "" for each in transformations} | broker.match_batch([document]).results()[0]

    def _followers(self, names: Iterable[str], document: Document) -> list[str]:
        return [name for name in sorted(names) if _can_follow(self._find(name), document)]


def _referenced(
    selected: Mapping[tuple[str | None, str], Sequence[StatedId]], lookup: Lookup, besides: Collection[int] = ()
) -> list[Found]:
    """Of some documents, given with the ids that they state, those that stored ones refer to, `besides` some."""
    referenced = lookup.referenced((each for stated in selected.values() for each in stated), besides)
    return [
        found
        for (stream, name), stated in selected.items()
        if referenced.intersection(stated)
        for found in lookup.by_ids(stream, [name]).values()
    ]


def _can_follow(subscription: Subscription | None, document: Document) -> bool:
    return (
        subscription is not None and subscription.language != "xscl" and subscription.stream in (None, document.stream)
    )


class DraftRecipient:
    """The same decision for one subscription, had it always been registered. For one thread.

    `area` is GeoJSON. `alone` makes this subscription ready to match; it is called at most once. With
    `by_log` the notification log says which earlier documents it received. `budget` is that of a `PartSelector`.
    """

    def __init__(
        self,
        references: References,
        draft: Subscription,
        area: str | None,
        alone: Callable[[], Alone],
        budget: Callable[[str, int], BrokerSettings],
        by_log: bool = False,
    ) -> None:
        self._selector = PartSelector(lambda _: draft, budget)
        self.undecided: DeadLetter | None = None
        """Why the last call of `is_in_area` could not tell, if so."""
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
        test = _AreaTest(self._references, document, number)
        told = test.touching([self._draft.subscription_id], self._areas, self._selector)
        self.undecided = test.undecided[0] if test.undecided else None
        return bool(told)

    def followed(self, document: Document, number: int) -> Found | None:
        """A referenced document that it receives, if there is one."""
        name, recipients = self._draft.subscription_id, DocumentOutcomes(self._references.lookup.source).recipients
        parents = self._referenced(Found(number, document))
        # Up to release 0.7.0, a transformation did not get an update for which it had no result.
        for each in chain(parents, self._references.ancestors(parents) if self._draft.language == "xquery" else ()):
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
        return named if named and _can_follow(self._draft, document) else []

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
