"""What the subscriptions of a site say of documents that came in part.

They run on a part as on any document. The answers of those that it was not made for are dropped: they had nothing for
the document, or were not known where the part was made. One whose steps have been run on the way answers on the part
whenever it would on the document, though not the same: its remainder query then gives the result.

A transformation that was edited after the part was made answers in the version that `history` chooses. A new
subscription gets a dead letter if the part proves its interest in the document. So does an edited one if only its
former version can answer, and the part does not tell whether it was made for that version.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import EvaluationError
from sardonyx.model import DeadLetter, Document, Notification, Subscription
from sardonyx.routing.history import Candidates, History, newest_fitting
from sardonyx.routing.parts import Part, lines_of, read_needs
from sardonyx.routing.restructuring import TEMPLATE, Template
from sardonyx.routing.table_versions import Position
from sardonyx.routing.versions import KEPT_S, Versions, held_version
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.subscriptions import tabular

__all__ = ["answers"]

_MOST_TRIES = 10
"""So often documents are matched again while subscriptions change all the time."""

_QUERY_LIMITS = Limits().model_dump(include={"query_bytes", "query_depth", "query_parts"})
"""Remainder queries are longer than the transformations that a site has accepted, but within these."""

_TOO_LATE = (
    "the subscription was registered or changed after another site had left out parts of this document that it needs; "
    "publish the document again for a result"
)
_RENAMED = (
    "the subscription wanted this document, but was removed while a projection of the document was on its way, and a "
    "subscription that was registered meanwhile may need parts that the projection lacks; if that is its replacement, "
    "publish the document again. An edit that keeps the id loses no result"
)
_UNKNOWN_VERSION = (
    "the subscription was changed, and only its former version can answer on this projection of the document; the site "
    "that made it may not have known of the change, so publish the document again for a result"
)
_FORGOTTEN = (
    "subscriptions were changed after another site had left out parts of this document, and their former versions are "
    "no longer kept, so edited transformations may have missed it; publish the document again"
)

_Said = dict[str | None, str | DeadLetter | None]
"""Of one document, the result or error of each subscription; that of the document itself is under None."""


class _Needs(NamedTuple):
    """What a transformation needs."""

    lines: frozenset[str] | None = None
    """None for whole documents."""
    deciding: frozenset[str] | None = None
    """If it answers on a part with these lines, it answers on the document."""
    template: Template | None = None
    conditions: frozenset[str] = frozenset()
    """The lines that `template` does not have."""
    remainders: tuple[dict[str, Any], ...] = ()
    """The fields `query` and `namespaces` of the remainder queries: that of `template`, then those of its variants."""

    def are_in(self, part: Part) -> bool:
        """Whether a part has all that the transformation itself reads."""
        return self.lines is not None and all(map(part.has, self.lines))

    def remainder_for(self, part: Part) -> int | None:
        """The number of a remainder query for which a part has all."""
        if self.template is None:
            return None
        variant = self.template.variant_for(part.steps, part.has)
        is_complete = all(map(part.has, variant.lines(part.steps) | self.conditions))
        return (self.template, *self.template.variants).index(variant) if is_complete else None

    def are_met_by(self, part: Part) -> bool:
        return self.are_in(part) or self.remainder_for(part) is not None

    def are_decided_by(self, part: Part) -> bool:
        return self.deciding is not None and all(part.has(line) or part.has(f"{line}#") for line in self.deciding)


def answers(
    site: str, broker: Broker, versions: Versions, documents: Sequence[Document], parts: Sequence[Part]
) -> tuple[list[list[Notification]], list[DeadLetter]]:
    """The notifications of each part, and the dead letters, as the whole documents would give them."""
    found, too_late, answering = _evaluate(broker, documents, parts)
    for row, name in too_late:
        found[row][name] = _letter(_TOO_LATE, documents[row], name)
    addressed = [one.document_id for one, part in zip(documents, parts, strict=True) if part.is_for(site)]
    versions.watch(broker, answering, addressed)
    history = versions.history()  # after matching, so that it has every edit that the broker had
    positions = [part.table.position(site, one.arrival) for one, part in zip(documents, parts, strict=True)]
    # Where the sender's version is only an estimate, a part for other sites shows that no former version wanted it.
    asked = (row for row, part in enumerate(parts) if positions[row].offset is not None or part.is_for(site))
    if rows := [row for row in asked if history.has_edits_since(_earliest(positions[row]))]:
        candidates = history.candidates([_earliest(positions[row]) for row in rows], broker.settings)
        by_version, _, _ = _evaluate(candidates.broker, [documents[row] for row in rows], [parts[row] for row in rows])
        for row, said in zip(rows, by_version, strict=True):
            overtaken = _Overtaken(history, candidates, documents[row], parts[row], positions[row])
            kept = {name: answer for name, answer in found[row].items() if not overtaken.is_decided(name)}
            found[row] = overtaken.chosen(said) | kept
    for document, position, said in zip(documents, positions, found, strict=True):
        if history.has_gap_since(position):
            said.setdefault(None, _letter(_FORGOTTEN, document))
    return _reported(broker, documents, found)


def _earliest(position: Position) -> Position:
    """A position without an offset is an estimate: the sender may have been cut off for long."""
    return position if position.offset is not None else Position(position.time - KEPT_S, None)


class _Overtaken(NamedTuple):
    """A part that was, or may have been, made before some edits."""

    history: History
    candidates: Candidates
    document: Document
    part: Part
    position: Position

    def fits(self, subscription: Subscription) -> bool:
        return _needs_of(subscription).are_met_by(self.part)

    def is_decided(self, name: str | None) -> bool:
        """Whether a subscription's answer comes from `chosen`, in this shard or in another."""
        edits = [] if name is None else self.candidates.edits(name, self.position)
        return any(edit.was_elsewhere for edit in edits) or newest_fitting(edits, self.fits) is not None

    def chosen(self, by_version: _Said) -> _Said:
        """The answers of the edited subscriptions, given those of all candidates."""
        said: _Said = {}
        for key, answer in by_version.items():
            if key is None:
                said[None] = answer
                continue
            version = self.candidates.versions[key]
            edits = self.candidates.edits(name := version.subscription_id, _earliest(self.position))
            if version != newest_fitting(edits, self.fits):
                continue
            present = edits[0].after
            if present is not None and present.stream not in (None, self.document.stream):
                continue  # the present version's answer is known without the document: nothing
            if version != newest_fitting(self.candidates.edits(name, self.position), self.fits):
                if present not in (None, version):
                    said[name] = _letter(_UNKNOWN_VERSION, self.document, name)
            elif present is not None:
                said[name] = replace(answer, subscription_id=name) if isinstance(answer, DeadLetter) else answer
            elif self.history.may_have_successor(self.position, self.fits):
                said[name] = _letter(_RENAMED, self.document, name)
        return said


def _evaluate(
    broker: Broker, documents: Sequence[Document], parts: Sequence[Part]
) -> tuple[list[_Said], list[tuple[int, str]], list[Subscription]]:
    """The exact answers; the rows and ids where a part only proves an interest; and the subscriptions that answered."""
    for _ in range(_MOST_TRIES):
        generation = broker.generation
        found = _said(broker, documents)
        asked = {name: held_version(broker, name) for name in set().union(*found) if name is not None}
        if broker.generation == generation:
            break  # else a subscription may have been replaced between its answer and the look at what it needs
    known = {name: one for name, one in asked.items() if one is not None}
    needs = {name: _needs_of(one) for name, one in asked.items()}
    too_late: list[tuple[int, str]] = []
    unfinished: dict[int, dict[int, list[str]]] = {}  # by the number of the remainder query, and by row
    for row, (said, part) in enumerate(zip(found, parts, strict=True)):
        for name in [name for name in said if name is not None and not needs[name].are_in(part)]:
            answer = said.pop(name)
            if (number := needs[name].remainder_for(part)) is not None:
                unfinished.setdefault(number, {}).setdefault(row, []).append(name)
            elif needs[name].are_decided_by(part) and not _is_undecided(answer):
                too_late.append((row, name))
    for number, rows in unfinished.items():
        remainders = [replace(known[name], **needs[name].remainders[number]) for name in set().union(*rows.values())]
        finished = _said(_remainders(broker.settings, remainders), [documents[row] for row in rows])
        for (row, names), said in zip(rows.items(), finished, strict=True):
            found[row] |= {name: said[name] for name in names if name in said}
    return found, too_late, [known[name] for name in set().union(*found) if name is not None]


def _letter(reason: str, document: Document, subscription_id: str | None = None) -> DeadLetter:
    return DeadLetter.of(EvaluationError(reason, document_id=document.document_id, subscription_id=subscription_id))


def _is_undecided(answer: str | DeadLetter | None) -> bool:
    return isinstance(answer, DeadLetter) and answer.kind == "cost_limit"


def _said(broker: Broker, documents: Sequence[Document]) -> list[_Said]:
    report = broker.match_batch(documents)
    found: list[_Said] = [dict(results.items()) for results in report.results()]
    letters = report.dead_letters([document.document_id for document in documents])
    for row, letter in zip(report.errors["document"].to_pylist(), letters, strict=True):
        found[row][letter.subscription_id] = letter
    return found


def _reported(
    broker: Broker, documents: Sequence[Document], found: Sequence[_Said]
) -> tuple[list[list[Notification]], list[DeadLetter]]:
    ids, news, letters = broker.notification_ids, [], []
    for document, said in zip(documents, found, strict=True):
        name, stream = document.document_id, document.stream
        told = sorted((who, result) for who, result in said.items() if who is not None and isinstance(result, str))
        news.append([Notification(name, who, ids.make(name, who, stream), result) for who, result in told])
        letters += [letter for letter in said.values() if isinstance(letter, DeadLetter)]
    return news, letters


def _needs_of(subscription: Subscription | None) -> _Needs:
    if subscription is None or subscription.language != "xquery":
        return _Needs()
    return _needs(tuple((tabular.row_of(subscription) | {"subscription_id": "1"}).values()))


@lru_cache(maxsize=10_000)
def _needs(row: tuple[object, ...]) -> _Needs:
    table = pa.Table.from_pylist([dict(zip(tabular.FIELDS, row, strict=True))], schema=tabular.SCHEMA)
    (found,) = pa.record_batch(_core.conditions(table, remainders=True)).to_pylist()
    lines, deciding = read_needs(found["needs"]), read_needs(found["deciding"])
    if lines is None or found["steps"] is None:
        return _Needs(lines, deciding)
    announced = lines_of(found["needs"], found["steps"])
    (line,) = (line for line in announced if line.startswith(TEMPLATE))
    remainder = json.loads(found["remainder"])
    variants = remainder.pop("variants", ())
    return _Needs(lines, deciding, Template.read(line), announced - {line}, (remainder, *variants))


def _remainders(settings: BrokerSettings, remainders: Sequence[Subscription]) -> Broker:
    """A broker with these remainder queries."""
    limits = settings.limits.model_copy(update=_QUERY_LIMITS)
    broker = QuietBroker(BrokerSettings(limits=limits, threads=settings.threads, strategy=settings.strategy))
    report = broker.register_many(remainders, stored=True)
    assert not report.refused, "the core has parsed them"
    return broker
