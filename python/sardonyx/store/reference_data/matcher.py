"""Matches filters with look-ups: select candidates, look up their keys, and match the enriched documents."""

from __future__ import annotations

import heapq
import itertools
import logging
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx.broker import QuietBroker
from sardonyx.errors import LookupFailedError, SardonyxError, SubscriptionError
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.notification_ids import NotificationIds
from sardonyx.settings import BrokerSettings
from sardonyx.store.db.database import Turns
from sardonyx.store.matching import Matcher, Matches
from sardonyx.store.reference_data.enrichment import LONG_KEY_CHARACTERS, Enrichment
from sardonyx.store.reference_data.lookups import Lookups, failure
from sardonyx.store.reference_data.queries import Values
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.lookups import Use, translate

__all__ = ["LookupMatcher", "notifications"]

_LETTERS = 1000
"""Dead letters for one document and owner; the last says how many more subscriptions are undecided."""
_PAUSE = 5
"""A look-up that failed slowly is not queried for so many times as long, so that it cannot hold up publishing."""
_KIND = LookupFailedError.kinds[0]
_log = logging.getLogger("sardonyx")


class _Needs(NamedTuple):
    """What subscriptions have in common that are candidates for the same documents."""

    query: str
    language: str | None
    namespaces: str | None
    ignore_namespaces: bool
    stream: str | None
    uses: frozenset[Use]
    tenant: str | None
    refusal: str | None
    """Why they cannot be decided at all."""


@dataclass(slots=True, eq=False)
class _Group:
    name: str
    needs: _Needs
    members: set[str] = field(default_factory=set)


class LookupMatcher:
    """A `Matcher` that makes at most one query for each look-up in a call. Thread-safe; calls take turns.

    Every document that it is given has an entry in `Matches.ids`. Those that cannot be read match nothing, and are
    left for the caller's other matcher to report.
    """

    def __init__(self, lookups: Lookups, settings: BrokerSettings | None) -> None:
        self._lookups = lookups
        self._candidates = QuietBroker(settings)
        """The necessary condition of each group."""
        self.broker = QuietBroker(self._candidates.settings)
        """The subscriptions, translated for enriched documents."""
        self._groups: dict[_Needs, _Group] = {}
        self._named: dict[str, _Group] = {}
        self._group_of: dict[str, _Group] = {}
        self._numbers = itertools.count()
        self._paused: dict[str, tuple[float, str]] = {}
        self._turns = Turns()

    def __len__(self) -> int:
        return len(self._group_of)

    def __contains__(self, subscription_id: object) -> bool:
        return subscription_id in self._group_of

    def change(
        self,
        removed: Iterable[str],
        rows: Iterable[Mapping[str, Any]],
        tenant_of: Callable[[str], str | None] = lambda _id: None,
    ) -> None:
        """Atomically remove subscriptions, and register or replace others, given as rows of `tabular.SCHEMA`.

        One that cannot be matched here, as its look-up is not declared or granted, is undecided for its candidates.
        """
        new = {row["subscription_id"]: self._translated(row, tenant_of(row["subscription_id"])) for row in rows}
        table = pa.Table.from_pylist([row for row, needs in new.values() if needs.refusal is None], tabular.SCHEMA)
        with self._turns:
            self._remove([name for name in {*removed, *new} if name in self._group_of])
            refused = {name: error["message"] for _, name, error in self.broker.index.register(table, stored=True)}
            groups = []
            for name, (_, given) in new.items():
                needs = given._replace(refusal=refused[name]) if name in refused else given
                if (group := self._groups.get(needs)) is None:
                    groups.append(group := _Group(str(next(self._numbers)), needs))
                    self._groups[needs] = self._named[group.name] = group
                group.members.add(name)
                self._group_of[name] = group
            self._register(groups)
        if undecidable := [each for each in groups if each.needs.refusal is not None]:
            count, first = sum(len(each.members) for each in undecidable), undecidable[0]
            said = "subscriptions that will be undecided: %d, such as %r: %s"
            _log.warning(said, count, min(first.members), first.needs.refusal)

    def _translated(self, row: Mapping[str, Any], tenant: str | None) -> tuple[dict[str, Any], _Needs]:
        fields = (row["language"], row["namespaces"], row["ignore_namespaces"], row["stream"])
        try:
            found = translate(row["query"], row["language"], row["ignore_namespaces"])
        except SubscriptionError as error:
            return {}, _Needs("/*", *fields, frozenset(), tenant, error.message)
        if found is None:
            return dict(row), _Needs(row["query"], *fields, frozenset(), tenant, None)
        refusal = self._lookups.refusal(found.uses, tenant)
        needs = _Needs(found.necessary, *fields, found.uses, tenant, refusal.message if refusal else None)
        return {**row, "query": found.enriched}, needs

    def _register(self, groups: Sequence[_Group]) -> None:
        rows = [{"subscription_id": each.name, **each.needs._asdict()} for each in groups]
        for row, name, _ in self._candidates.index.register(pa.Table.from_pylist(rows, tabular.SCHEMA)):
            self._candidates.index.register_one(str(name), "/*", stream=groups[row].needs.stream)

    def _remove(self, names: Sequence[str]) -> None:
        empty = []
        for name in names:
            group = self._group_of.pop(name)
            group.members.remove(name)
            if not group.members:
                empty.append(group.name)
                del self._groups[group.needs], self._named[group.name]
        if names:
            self.broker.unregister(names)
            self._candidates.unregister(empty)

    def __call__(self, documents: Sequence[Document], match: Matcher | None = None) -> Matches:
        """Match documents with distinct ids; `match` gets the enriched ones, and matches them with `broker`."""
        found = Matches({each.document_id: [] for each in documents}, {each.document_id: {} for each in documents})
        with self._turns:
            candidates = self._select(documents)
            letters: list[DeadLetter] = []
            enriched = self._enrich(documents, candidates, letters)
            matches = (match or partial(Matches.of_batch, self.broker))(enriched) if enriched else Matches()

            def is_candidate(name: str, document_id: str) -> bool:
                return self._group_of[name] in candidates[document_id]

            for document_id, names in matches.ids.items():
                found.ids[document_id] = [name for name in names if is_candidate(name, document_id)]
            for letter in matches.letters:
                if letter.subscription_id is None:
                    reason = f"with its looked-up values the document is refused: {letter.message}"
                    letters += _undecided(
                        str(letter.document_id), dict.fromkeys(candidates[str(letter.document_id)], reason)
                    )
                elif is_candidate(letter.subscription_id, str(letter.document_id)):
                    letters.append(letter)
        return replace(found, letters=letters)

    def add_to(
        self, matches: Matches, documents: Sequence[Document], ids: NotificationIds, match: Matcher | None = None
    ) -> None:
        """Add to what another matcher found for documents, and for those that its joins derived from them."""
        found = self([*documents, *matches.derived], match)
        for each in matches.notifications:  # for a moment, both matchers may have a subscription that is replaced
            if each.subscription_id in self and each.subscription_id in (own := found.ids.get(each.document_id, ())):
                found.ids[each.document_id] = [name for name in own if name != each.subscription_id]
        for document in documents:
            if own := found.ids[document.document_id]:
                matches.ids[document.document_id] = sorted({*matches.ids.get(document.document_id, ()), *own})
        complete = [each for document in matches.derived for each in notifications(found, document, ids)]
        matches.extend(Matches(notifications=complete, letters=found.letters))

    def _select(self, documents: Sequence[Document]) -> dict[str, set[_Group]]:
        """By document id, the groups whose condition holds, or costs too much to tell."""
        found = Matches.of_batch(self._candidates, documents)
        groups = {name: {self._named[each] for each in own} for name, own in found.ids.items() if own}
        for letter in found.letters:
            if letter.subscription_id is not None:
                groups.setdefault(str(letter.document_id), set()).add(self._named[letter.subscription_id])
        return groups

    def _enrich(
        self, documents: Sequence[Document], candidates: dict[str, set[_Group]], letters: list[DeadLetter]
    ) -> list[Document]:
        """The documents that have candidates. Those that cannot be decided leave `candidates` for `letters`."""
        enrichments: dict[str, Enrichment] = {}
        keys: dict[str, set[str]] = {}
        room = LONG_KEY_CHARACTERS
        for document in documents:
            groups = candidates.get(name := document.document_id, ())
            uses = {use for each in groups if each.needs.refusal is None for use in each.needs.uses}
            try:
                if groups:
                    enrichments[name] = Enrichment(document, uses, self.broker.settings.limits, room)
                    room = enrichments[name].room
                    for lookup, key in enrichments[name].all_keys():
                        keys.setdefault(lookup, set()).add(key)
            except SardonyxError as error:
                letters += _undecided(name, dict.fromkeys(groups, f"its keys cannot be read: {error.message}"))
        values, causes = self._look_up(keys)
        enriched = []
        for name, enrichment in enrichments.items():
            document = enrichment.add(values)
            broken = {use: causes[use.lookup] for use in enrichment.uses_with_keys() if use.lookup in causes}
            reasons = {each: why for each in candidates[name] if (why := _reason(each.needs, enrichment, broken))}
            letters += _undecided(name, reasons)
            candidates[name].difference_update(reasons)
            if candidates[name]:
                enriched.append(document)
        return enriched

    def _look_up(self, keys: Mapping[str, Collection[str]]) -> tuple[dict[str, Values], dict[str, str]]:
        """By look-up its values, or why it failed."""
        values, causes = {}, {}
        for name, own in keys.items():
            started, (until, cause) = time.monotonic(), self._paused.get(name, (0.0, ""))
            if started < until:
                causes[name] = f"it is paused after a slow failure: {cause}"
                continue
            try:
                values[name] = self._lookups.values(name, own)
            except LookupFailedError as error:
                causes[name], now = error.message, time.monotonic()
                if now - started >= self._lookups.timeout_seconds(name):
                    self._paused[name] = (now + _PAUSE * (now - started), error.message)
        return values, causes


def notifications(found: Matches, document: Document, ids: NotificationIds) -> list[Notification]:
    """What a `LookupMatcher` found for a document."""
    name = document.document_id
    identity = ids.identity(document) if found.ids[name] else name
    return [Notification(name, each, ids.make(identity, each, document.stream)) for each in found.ids[name]]


def _reason(needs: _Needs, enrichment: Enrichment, causes: Mapping[Use, str]) -> str | None:
    if needs.refusal is not None or not (causes or enrichment.failed):
        return needs.refusal
    for use in sorted(needs.uses):
        if use in causes:
            return failure(use.lookup, causes[use], needs.tenant)
        if use in enrichment.failed:
            return failure(use.lookup, enrichment.failed[use])
    return None


def _undecided(document_id: str, reasons: Mapping[_Group, str]) -> list[DeadLetter]:
    by_owner: dict[str, list[_Group]] = {}
    for group in reasons:
        by_owner.setdefault(group.needs.tenant or "", []).append(group)
    letters = []
    for _, groups in sorted(by_owner.items()):
        pairs = ((name, reasons[group]) for group in groups for name in group.members)
        letters += [DeadLetter(_KIND, why, document_id, name) for name, why in heapq.nsmallest(_LETTERS, pairs)]
        if (more := sum(len(each.members) for each in groups) - _LETTERS) > 0:
            rest = f"{more:,} more subscriptions, with later ids, are undecided and have no dead letter"
            letters[-1] = replace(letters[-1], message=f"{letters[-1].message}; {rest}")
    return letters
