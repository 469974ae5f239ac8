"""What the subscriptions of a site say of documents that came in part.

They run on a part as on any document. The answers of those that it was not made for are dropped: they had nothing for
the document, or were not known where the part was made. One whose steps have been run on the way answers on the part
whenever it would on the document, though not the same: its remainder query then gives the result.

A subscription that a part was not made for gets a dead letter if the part proves its interest in the document. If only
a former version has an answer (see `versions`), the loss is likely but not certain, and the log has a warning.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import EvaluationError
from sardonyx.model import DeadLetter, Document, Notification, Subscription
from sardonyx.routing.parts import Part, lines_of, read_needs
from sardonyx.routing.restructuring import TEMPLATE, Template
from sardonyx.routing.versions import Versions
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.subscriptions import tabular

__all__ = ["answers"]

_LOG = logging.getLogger("sardonyx")

_MOST_NAMED = 10
"""So many ids of each kind stand in a warning."""

_MOST_TRIES = 10
"""So often documents are matched again while subscriptions change all the time."""

_QUERY_LIMITS = Limits().model_dump(include={"query_bytes", "query_depth", "query_parts"})
"""Remainder queries are longer than the transformations that a site has accepted, but within these."""

_TOO_LATE = (
    "the subscription was registered or changed after another site had left out parts of this document that it needs; "
    "publish the document again for a result"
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
    broker: Broker, documents: Sequence[Document], parts: Sequence[Part]
) -> tuple[list[Notification], list[DeadLetter]]:
    """The notifications and dead letters of parts, as those of the whole documents would be."""
    versions = Versions.of(broker)
    for _ in range(_MOST_TRIES):
        generation = broker.generation
        found = _said(broker, documents)
        asked = {name: _registered(broker, name) for name in set().union(*found) if name is not None}
        missed = list(_missed(broker, versions, documents, parts))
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
    versions.note((known[name] for name in set().union(*found) if name is not None), generation)
    for row, name in too_late:
        error = EvaluationError(_TOO_LATE, document_id=documents[row].document_id, subscription_id=name)
        found[row][name] = DeadLetter.of(error)
    if missed := [(row, name) for row, name in missed if name not in found[row]]:
        _LOG.warning(
            "the subscriptions %s have changed, and may have missed the documents %s, which arrived with only what "
            "their former versions need; publish the documents again for their results",
            _named({name for _, name in missed}), _named({documents[row].document_id for row, _ in missed}),
        )  # fmt: skip
    return _reported(broker, documents, found)


def _missed(
    broker: Broker, versions: Versions, documents: Sequence[Document], parts: Sequence[Part]
) -> Iterator[tuple[int, str]]:
    """Rows and ids where a part was made for a former version of a subscription, and is too little for today's."""
    for row, former in versions.answering(broker, documents):
        today, part = _registered(broker, former.subscription_id), parts[row]
        reads_stream = today is not None and today.stream in (None, documents[row].stream)
        if reads_stream and _needs_of(former).are_met_by(part) and not _needs_of(today).are_met_by(part):
            yield row, former.subscription_id


def _named(ids: set[str]) -> str:
    more = f" and {len(ids) - _MOST_NAMED:,} more" if len(ids) > _MOST_NAMED else ""
    return ", ".join(map(repr, sorted(ids)[:_MOST_NAMED])) + more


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
) -> tuple[list[Notification], list[DeadLetter]]:
    ids, news, letters = broker.notification_ids, [], []
    for document, said in zip(documents, found, strict=True):
        name, stream = document.document_id, document.stream
        told = sorted((who, result) for who, result in said.items() if who is not None and isinstance(result, str))
        ids.observe([(name, stream)] if told else ())
        news += [Notification(name, who, ids.make(name, who, stream), result) for who, result in told]
        letters += [letter for letter in said.values() if isinstance(letter, DeadLetter)]
    return news, letters


def _registered(broker: Broker, subscription_id: str) -> Subscription | None:
    try:
        return broker[subscription_id]
    except KeyError:
        return None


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
    broker = Broker(BrokerSettings(limits=limits, threads=settings.threads, strategy=settings.strategy))
    report = broker.register_many(remainders, stored=True)
    assert not report.refused, "the core has parsed them"
    return broker
