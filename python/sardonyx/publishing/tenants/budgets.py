"""A budget for each tenant, in one shared index.

All subscriptions are matched together first, on a fraction of the budget. That decides nearly every document, at no
extra cost. What stays undecided is matched again in ever smaller groups of owners: whoever was only crowded out gets
an answer, and whoever fails alone, on a budget of its own, is the cause.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import UnknownSubscriptionError
from sardonyx.model import DeadLetter, Document, Notification, Subscription
from sardonyx.publishing.identity import content_of
from sardonyx.publishing.tenants.owners import Owner, Owners
from sardonyx.settings import BrokerSettings
from sardonyx.store.matching import BrokerMatcher, Matches

__all__ = ["FairMatcher", "match_alone"]

_SUSPECTS = 8
"""Tenants with the most undecided subscriptions, who are always examined."""
_FEW_OWNERS, _FEW_SUBSCRIPTIONS = 24, 2_000
"""If more are undecided besides, the whole budget of the shared index is cheaper for them than further passes."""
_PASSES = 2 * (_SUSPECTS + _FEW_OWNERS)
"""Further passes over one document; what they leave undecided can be retried."""
_SMALLEST_CHUNK, _LARGEST_CHUNK = 8, 256
"""Documents that are matched before anybody can be suspended; it grows while nothing changes."""
_CALM_DOCUMENTS = 1000
"""After so many that needed one pass, a first pass that was given more gets less again. Each failed try doubles it."""
_CHARGED = 3
"""The cause also pays for the shared passes, each of which cost about as much as its own."""

_Owners = list[tuple[Owner, list[str]]]


def match_alone(settings: BrokerSettings, subscriptions: Sequence[Subscription], document: Document) -> Matches:
    """Match a document with a few subscriptions, on a budget of their own."""
    broker = QuietBroker(settings)
    broker.register_many(subscriptions, stored=True)
    return Matches.of_batch(broker, [document])


class FairMatcher:
    """A `Matcher` for one thread. Without tenants it is a `BrokerMatcher`.

    `withhold` gets the subscriptions to suspend, by the broker's id and with the reason, and must remove them from the
    broker. `stored_id` turns the broker's ids into those of the store. Undecided pairs for which `counts` is false
    are not held against anybody. With `only_filters` the broker's joins get no documents.
    """

    def __init__(
        self,
        broker: Broker,
        tenants: Owners[Owner],
        withhold: Callable[[dict[str, str]], None],
        stored_id: Callable[[str], str] = str,
        counts: Callable[[str, Document], bool] = lambda _subscription_id, _document: True,
        *,
        only_filters: bool = False,
    ) -> None:
        self._broker, self._tenants, self._withhold = broker, tenants, withhold
        self._stored_id, self._counts = stored_id, counts
        self._match = BrokerMatcher(broker, joins=not only_filters)
        self._shares = self._most_shares = 1
        self._chunk, self._generation, self._calm = _SMALLEST_CHUNK, -1, 0
        self._patience = _CALM_DOCUMENTS
        self._transformations = (-1, 0)
        """A generation of the broker, and how many transformations it has."""

    @property
    def shares(self) -> int:
        """The first pass gives each document one of so many shares of the budgets of cost and output."""
        most = max(1, self._tenants.settings.broker.limits.cost_limit // self._tenants.lowest_cost_limit)
        if most != self._most_shares:
            self._shares = self._most_shares = most
        return self._shares

    @property
    def has_transformations(self) -> bool:
        """Whether any subscription of the broker makes results."""
        if (generation := self._broker.generation) != self._transformations[0]:
            self._transformations = (generation, self._broker.index.stats().get("transformations", 0))
        return self._transformations[1] > 0

    def __call__(self, documents: Sequence[Document], size_limit: int | None = None) -> Matches:
        """Match documents with distinct ids; with `size_limit` (see `BrokerMatcher`), the last may be `postponed`."""
        if not self._tenants:
            return self._match(documents, 1, size_limit)
        if self._generation != self._broker.generation:
            self._chunk, self._generation = _SMALLEST_CHUNK, self._broker.generation
        found, start = Matches(), 0
        while chunk := documents[start : start + self._chunk]:
            matches = self._match(chunk, self.shares, size_limit)
            chunk = chunk[: len(chunk) - matches.postponed]
            if matches.letters and any(letter.kind == "cost_limit" for letter in matches.letters):
                self._chunk, self._calm = _SMALLEST_CHUNK, 0
                chunk = chunk[: self._settle(matches, chunk, size_limit)]
            else:
                self._chunk, self._calm = min(2 * self._chunk, _LARGEST_CHUNK), self._calm + len(chunk)
                if self._calm >= self._patience:
                    self._shares, self._calm = min(2 * self._shares, self._most_shares), 0
            if len(chunk) == len(documents):
                return matches
            found.extend(matches)
            start += len(chunk)
            if size_limit is not None and (matches.postponed or (size_limit := size_limit - matches.size()) <= 0):
                break
        found.postponed = len(documents) - start
        return found

    def _settle(self, matches: Matches, chunk: Sequence[Document], size_limit: int | None) -> int:
        """Replace the letters of the first pass by what their owners' budgets decide.

        Returns how many documents remain in the matches: once the new results reach `size_limit`, the later
        documents are taken out.
        """
        documents = {each.document_id: each for each in (*matches.derived, *chunk)}
        undecided: dict[str, list[DeadLetter]] = {}
        letters: list[DeadLetter] = []
        for letter in matches.letters:
            is_open = letter.kind == "cost_limit" and letter.subscription_id and letter.document_id in documents
            (undecided.setdefault(str(letter.document_id), []) if is_open else letters).append(letter)
        notifications, was_only_crowded = list(matches.notifications), bool(undecided)
        later: Sequence[Document] = ()
        for name, own in undecided.items():
            results, left = self._decide(documents[name], own)
            letters += left
            was_only_crowded = was_only_crowded and not any(each.kind == "cost_limit" for each in left)
            if not matches.is_joined and name in matches.ids:
                matches.ids[name] = [*matches.ids[name], *results]
                matches.results[name] |= {who: text for who, text in results.items() if text is not None}
                if (
                    size_limit is not None
                    and (size_limit := size_limit - sum(map(len, filter(None, results.values())))) <= 0
                ):
                    later = chunk[chunk.index(documents[name]) + 1 :]
                    break
            else:
                ids, stream = self._broker.notification_ids, documents[name].stream
                notifications += [Notification(name, who, ids.make(name, who, stream), results[who]) for who in results]
        matches.letters, matches.notifications = letters, notifications
        matches.split_off(later)
        if was_only_crowded and self._generation == self._broker.generation:
            self._shares = max(1, self._shares // 4)
            self._patience = min(2 * self._patience, 1024 * _CALM_DOCUMENTS)
        return len(chunk) - len(later)

    def _decide(self, document: Document, letters: list[DeadLetter]) -> tuple[dict[str, str | None], list[DeadLetter]]:
        """The subscriptions that match after all, with their results, and the letters that remain."""
        left = {str(each.subscription_id): each for each in letters}
        results: dict[str, str | None] = {}

        def take(found: Matches, tried: set[str]) -> _Owners:
            """Note what a pass says of some subscriptions; returns those that are still undecided."""
            made = found.results[document.document_id]
            results.update((name, made.get(name)) for name in found.ids[document.document_id] if name in tried)
            for name in tried:
                del left[name]
            failed = [each for each in found.letters if each.subscription_id in tried]
            left.update((str(each.subscription_id), each) for each in failed)
            return self._by_owner(str(each.subscription_id) for each in failed if each.kind == "cost_limit")

        # The operator's joins had their whole budget.
        owners = self._by_owner(name for name in left if self._broker.index.join_extent(name) is None)
        suspects = [each for each in owners if each[0].quotas is not None][-_SUSPECTS:]
        crowd = [each for each in owners if each not in suspects]
        if len(crowd) > _FEW_OWNERS or len(_names(crowd)) > _FEW_SUBSCRIPTIONS:
            crowd = take(Matches.of_batch(self._broker, [document]), _names(crowd))
        groups = [group for group in (crowd, suspects) if group]
        for _ in range(_PASSES):
            if not groups:
                break
            owners = groups.pop()
            rest = take(self._pass(owners, document), _names(owners))
            if len(owners) > 1:
                groups += filter(None, (rest[len(rest) // 2 :], rest[: len(rest) // 2]))
            elif rest and (quotas := rest[0][0].quotas) is not None:
                self._strike(rest[0][1], document, quotas.cost_limit)
                for name in rest[0][1]:
                    cause = f"your subscriptions together exceed quotas.cost_limit; {left[name].message}"
                    left[name] = replace(left[name], message=cause)
        return results, list(left.values())

    def _strike(self, names: Sequence[str], document: Document, limit: int) -> None:
        ids = {self._stored_id(name): name for name in names if self._counts(name, document)}
        key = (document.stream, content_of(document), document.document_id)
        if due := self._tenants.strikes.add(ids, key, "cost_limit", limit):
            self._withhold({ids[name]: reason for name, reason in due.items()})

    def _pass(self, owners: _Owners, document: Document) -> Matches:
        subscriptions = []
        for name in (name for _, own in owners for name in own):
            with suppress(UnknownSubscriptionError):  # removed or suspended since the first pass
                subscriptions.append(self._broker[name])
        size, started = len(document.payload or b""), time.thread_time()
        budgets = (owner.budget(size) for owner, _ in owners)
        found = match_alone(min(budgets, key=lambda each: each.limits.cost_limit), subscriptions, document)
        if len(owners) == 1 and found.letters:
            owners[0][0].charge(_CHARGED * (time.thread_time() - started))
        return found

    def _by_owner(self, names: Iterable[str]) -> _Owners:
        """Those with the fewest first: they are the likeliest to have been crowded out."""
        found: dict[str, tuple[Owner, list[str]]] = {}
        for name in names:
            owner = self._tenants.owner_of(self._stored_id(name))
            found.setdefault(owner.scope.prefix, (owner, []))[1].append(name)
        return sorted(found.values(), key=lambda each: (len(each[1]), each[0].scope.prefix))


def _names(owners: _Owners) -> set[str]:
    return {name for _, own in owners for name in own}
