"""What the subscriptions of a site say of documents that came in part.

They run on a part as on any document. The answers of those that it was not made for are dropped: they had nothing for
the document, or were not known where the part was made. One whose steps have been run on the way answers on the part
whenever it would on the document, though not the same: its remainder query then gives the result.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.model import DeadLetter, Document, Notification, Subscription
from sardonyx.routing.parts import Part, lines_of, read_needs
from sardonyx.routing.restructuring import TEMPLATE, Template
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.subscriptions import tabular

__all__ = ["answers"]

_MOST_TRIES = 10
"""So often documents are matched again while subscriptions change all the time."""

_QUERY_LIMITS = Limits().model_dump(include={"query_bytes", "query_depth", "query_parts"})
"""Remainder queries are longer than the transformations that a site has accepted, but within these."""

_Said = dict[str | None, str | DeadLetter | None]
"""Of one document, the result or error of each subscription; that of the document itself is under None."""


class _Needs(NamedTuple):
    """What a transformation needs."""

    lines: frozenset[str]
    template: Template | None = None
    conditions: frozenset[str] = frozenset()
    """The lines that `template` does not have."""
    remainder: str = ""
    """The fields `query` and `namespaces` of its remainder query, as JSON."""


def answers(
    broker: Broker, documents: Sequence[Document], parts: Sequence[Part]
) -> tuple[list[Notification], list[DeadLetter]]:
    """The notifications and dead letters of parts, as those of the whole documents would be."""
    for _ in range(_MOST_TRIES):
        generation = broker.generation
        found = _said(broker, documents)
        asked = {name: _transformation(broker, name) for name in set().union(*found) if name is not None}
        if broker.generation == generation:
            break  # else a subscription may have been replaced between its answer and the look at what it needs
    known = {name: one for name, one in asked.items() if one is not None}
    unfinished: dict[int, list[str]] = {}
    for row, (said, part) in enumerate(zip(found, parts, strict=True)):
        for name in [name for name in said if name is not None]:
            needs = known[name][1] if name in known else None
            if needs is None or not all(map(part.has, needs.lines)):
                del said[name]
                if needs is not None and _can_finish(needs, part):
                    unfinished.setdefault(row, []).append(name)
    if unfinished:
        remainders = _remainders(broker.settings, [known[name] for name in set().union(*unfinished.values())])
        finished = _said(remainders, [documents[row] for row in unfinished])
        for (row, names), said in zip(unfinished.items(), finished, strict=True):
            found[row] |= {name: said[name] for name in names if name in said}
    return _reported(broker, documents, found)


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


def _transformation(broker: Broker, subscription_id: str) -> tuple[Subscription, _Needs] | None:
    """None if it is no longer there, or needs whole documents."""
    try:
        subscription = broker[subscription_id]
    except KeyError:
        return None
    if subscription.language != "xquery":
        return None
    needs = _needs(tuple((tabular.row_of(subscription) | {"subscription_id": "1"}).values()))
    return None if needs is None else (subscription, needs)


@lru_cache(maxsize=10_000)
def _needs(row: tuple[object, ...]) -> _Needs | None:
    table = pa.Table.from_pylist([dict(zip(tabular.FIELDS, row, strict=True))], schema=tabular.SCHEMA)
    (found,) = pa.record_batch(_core.conditions(table, remainders=True)).to_pylist()
    lines = read_needs(found["needs"])
    if lines is None or found["steps"] is None:
        return None if lines is None else _Needs(lines)
    announced = lines_of(found["needs"], found["steps"])
    (line,) = (line for line in announced if line.startswith(TEMPLATE))
    return _Needs(lines, Template.read(line), announced - {line}, found["remainder"])


def _can_finish(needs: _Needs, part: Part) -> bool:
    """Whether a part has all that the remainder query needs."""
    return needs.template is not None and all(map(part.has, needs.template.lines(part.steps) | needs.conditions))


def _remainders(settings: BrokerSettings, transformations: Sequence[tuple[Subscription, _Needs]]) -> Broker:
    """A broker with their remainder queries, under the same ids."""
    limits = settings.limits.model_copy(update=_QUERY_LIMITS)
    broker = Broker(BrokerSettings(limits=limits, threads=settings.threads, strategy=settings.strategy))
    report = broker.register_many(
        [replace(one, **json.loads(needs.remainder)) for one, needs in transformations], stored=True
    )
    assert not report.refused, "the core has parsed them"
    return broker
