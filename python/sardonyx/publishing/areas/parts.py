"""Which parts of a document, such as the `info` blocks of an alert, the queries of subscriptions select."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from sardonyx import _core, json_as_xml
from sardonyx.broker import Broker, QuietBroker
from sardonyx.inputs.payloads import single
from sardonyx.model import FILTER_LANGUAGES, DeadLetter, Document, Namespaces, Subscription
from sardonyx.profiles import Profile
from sardonyx.settings import BrokerSettings
from sardonyx.store.scope import prefix_in

__all__ = ["Find", "PartPath", "PartSelector", "Selections"]

Find = Callable[[str], Subscription | None]
"""Gives the subscription of a stored id."""

_COST_PER_PART, _MOST_PARTS = 100, 250
"""What each filter may spend on a part, besides its owner's `cost_limit`, and on how many parts.

The index matches thousands of filters for little more than one, but each has to be evaluated to find its nodes.
"""
_COPIES_CHARACTERS = 64 * 2**20
"""All copies of a document that transformations are tried on."""
_COPIES_BUDGETS = 8
"""What an owner's transformations may cost on all copies, in budgets of one document."""


class PartPath(NamedTuple):
    """An XPath that selects the parts of a document."""

    xpath: str
    namespaces: Namespaces

    @classmethod
    def of(cls, profile: Profile) -> PartPath:
        """The path for the documents of a profile that has parts."""
        return cls(profile.document.part[0], profile.prefixes())


@dataclass(slots=True)
class Selections:
    """What subscriptions select of one document."""

    parts: int
    """How many parts the document has."""
    groups: list[tuple[Collection[int] | None, Sequence[str]]] = field(default_factory=list)
    """Positions of parts in document order, or None for the whole document, with the subscriptions that select them."""
    undecided: list[DeadLetter] = field(default_factory=list)
    """The other subscriptions."""

    def give_up(self, document: Document, names: Iterable[str], cause: str, kind: str = "cost_limit") -> None:
        """Note that subscriptions are undecided."""
        message = f"it matches, but whether the parts that it selects touch its area is undecided: {cause}"
        self.undecided += [DeadLetter(kind, message, document.document_id, name) for name in names]


@dataclass(frozen=True, slots=True)
class PartSelector:
    """Finds the parts that subscriptions select. Thread-safe if `find` is.

    A filter selects the parts that contain one of its nodes or lie inside one. A transformation selects the parts for
    which it has a result when the other parts are removed. Every other subscription selects the whole document.
    """

    find: Find
    budget: Callable[[str, int], BrokerSettings] = lambda _name, _size: BrokerSettings()
    """Given a stored id and the bytes of a document, the settings for all subscriptions of the same owner."""
    broker: Broker | None = None
    """A broker that has compiled some of the filters already, under their stored ids."""

    def __call__(self, document: Document, path: PartPath, names: Iterable[str], parts: int) -> Selections:
        """The selections of subscriptions that match a document with so many parts. Raises `DocumentError`."""
        found = Selections(parts)
        rest = list(names) if self.broker is None else self._filters(self.broker, document, path, names, found)
        known = {name: replace(each, subscription_id=name, stream=None) for name in rest if (each := self.find(name))}
        filters = [name for name, each in known.items() if each.language in FILTER_LANGUAGES]
        if filters:
            broker = self._compiled(self.budget(filters[0], 0), [known[name] for name in filters], document, found)
            self._filters(broker, document, path, filters, found)
        transformations = [name for name, each in known.items() if each.language == "xquery"]
        if transformations:
            self._transformations({name: known[name] for name in transformations}, document, path, found)
        found.groups.append((None, list(set(rest).difference(filters, transformations))))
        return found

    def _filters(
        self, broker: Broker, document: Document, path: PartPath, names: Iterable[str], found: Selections
    ) -> list[str]:
        """Add the filters of a broker, from one parse; returns the other ids."""
        payload, _, _, arrival = single(document)
        each = _COST_PER_PART * min(found.parts, _MOST_PARTS)
        budgets = [
            (own, self.budget(own[0], len(payload)).limits.cost_limit + each * len(own)) for own in _by_owner(names)
        ]
        others: list[str] = []
        for kind, parts, ids in _core.selected_parts(broker.index, payload, *path, budgets, arrival):
            if kind == "unknown":
                others += ids
            elif kind == "undecided":
                found.give_up(document, ids, "the filters of its owner exceed cost_limit together")
            else:
                found.groups.append((parts if kind == "parts" else None, ids))
        return others

    def _transformations(
        self, subscriptions: Mapping[str, Subscription], document: Document, path: PartPath, found: Selections
    ) -> None:
        copies = _copies(document, path, self.budget(next(iter(subscriptions)), 0))
        if copies is None:
            found.give_up(document, subscriptions, "the document has too much text outside of its parts", "limit")
            return
        shares = max(1, math.ceil(len(copies) / _COPIES_BUDGETS))
        for names in _by_owner(subscriptions):
            settings = self.budget(names[0], len(document.payload or b""))
            broker = self._compiled(settings, [subscriptions[name] for name in names], document, found)
            report = broker.match_batch(copies, threads=1, shares=shares)
            parts: dict[str, list[int]] = {name: [] for name in names if name in broker}
            for position, ids in enumerate(report.ids()):
                for name in ids:
                    parts[name].append(position)
            for letter in report.dead_letters([each.document_id for each in copies]):
                name = str(letter.subscription_id)
                if name in parts and letter.kind == "cost_limit":
                    del parts[name]
                    found.give_up(document, [name], letter.message)
                elif name in parts:  # it fails without the other parts, so it is about several
                    parts[name] = []
            found.groups += [(own or None, [name]) for name, own in parts.items()]

    @staticmethod
    def _compiled(
        settings: BrokerSettings, subscriptions: Sequence[Subscription], document: Document, found: Selections
    ) -> Broker:
        broker = QuietBroker(settings)
        for letter in broker.register_many(subscriptions, stored=True).refused:
            found.give_up(document, [str(letter.subscription_id)], letter.message, letter.kind)
        return broker


def _by_owner(names: Iterable[str]) -> Iterator[list[str]]:
    owners: dict[str, list[str]] = {}
    for name in names:
        owners.setdefault(prefix_in(name), []).append(name)
    return iter(owners.values())


def _copies(document: Document, path: PartPath, settings: BrokerSettings) -> list[Document] | None:
    """For each part the document without the other parts; None if the copies would be too large.

    There are none if parts cannot be cut out, because they are nested or come from an entity.
    """
    payload = single(document)[0]
    if _core.is_json(payload):  # a value cannot be cut out of JSON without its key and comma
        payload = json_as_xml(payload, settings.limits)
    text = payload if isinstance(payload, str) else _core.decode(payload)
    extents = _core.Document.parse(text, settings.limits.for_core(), payload).extents(*path)
    spans = [each for each in extents if each is not None]
    ends = [0, *(end for _, end in spans)]
    if len(spans) < len(extents) or any(start < end for (start, _), end in zip(spans, ends, strict=False)):
        return []
    gaps = [text[end:start] for (start, _), end in zip(spans, ends, strict=False)] + [text[ends[-1] :]]
    outside = "".join(gaps)
    if len(outside) * len(spans) > _COPIES_CHARACTERS:
        return None
    copies, at = list[Document](), 0
    for (start, end), gap in zip(spans, gaps, strict=False):
        at += len(gap)
        copy = outside[:at] + text[start:end] + outside[at:]
        copies.append(Document(str(len(copies)), copy, arrival=document.arrival))
    return copies
