"""Finds out from documents why subscriptions do not match as their authors expect.

A forgotten namespace, the root of JSON, missing quotes or a number with commas all look like "no match". The core
finds these causes for `explain`, which is too slow for every document. So it is asked only if nothing has matched.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

lazy import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.model import FILTER_LANGUAGES, Subscription
from sardonyx.setting_values import LimitValues
from sardonyx.subscriptions import tabular
from sardonyx.system.arrays import array_of

__all__ = ["SAMPLE_BYTES", "Cause", "Sample", "likely_causes", "misplaced_paths"]

SAMPLE_BYTES = 8 << 20
"""The size of all documents that are kept to be explained."""
_SUBSCRIPTIONS = 10
_SHOWN_IDS = 3


class Sample(NamedTuple):
    """A document that is kept to be explained."""

    payload: bytes | str
    stream: str | None
    document_id: str | None = None
    arrival_us: int | None = None


class Cause(NamedTuple):
    """A likely mistake in a subscription, with the document that shows it."""

    subscription_id: str
    sample: Sample
    text: str


def likely_causes(
    index: _core.Index, limits: LimitValues, samples: Sequence[Sample], explained: Container[str] = ()
) -> Iterator[Cause]:
    """Different causes for which the first few subscriptions match none of the samples, at most one for each.

    The subscriptions that are `explained` have had a warning with their cause already.
    """
    names = (name.as_py() for name in (pa.array(index.ids()) if samples else ()))
    told: set[str] = set()
    for name in islice((name for name in names if name not in explained), _SUBSCRIPTIONS):
        if cause := next((cause for cause in _causes(index, limits, name, samples) if cause.text not in told), None):
            told.add(cause.text)
            yield cause


def _causes(index: _core.Index, limits: LimitValues, name: str, samples: Sequence[Sample]) -> list[Cause]:
    """The causes in the documents of a subscription's stream; none if one of them has what it looks for.

    A cause does not count if another document, which shows no cause, satisfies more of the query.
    """
    if (known := index.get(name)) is None:
        return []
    if known["language"] not in FILTER_LANGUAGES:
        index = _necessary_filter(Subscription(name, **known), limits)
    found = []
    most_held = 0
    for sample in (sample for sample in samples if known["stream"] in (None, sample.stream)):
        # An unreadable document and a costly query get no hint.
        with suppress(SardonyxError):
            said = index.explain(name, sample.payload, sample.stream, sample.arrival_us)
            if said["matched"]:
                return []
            held = sum(clause["held"] is True for clause in said["clauses"])
            found += [(held, Cause(name, sample, text)) for text in said["causes"]]
            if not said["causes"]:
                most_held = max(most_held, held)
    return [cause for held, cause in found if held >= most_held]


def _necessary_filter(subscription: Subscription, limits: LimitValues) -> _core.Index:
    """An index with the filter that a document must satisfy to matter to a transformation or a join, if it has one."""
    conditions = pa.Table.from_batches([_core.conditions(tabular.table_of([subscription]))])
    filters = conditions.select(["query", "namespaces", "ignore_namespaces"])
    filters = filters.append_column("id", array_of([subscription.subscription_id], pa.string())).filter(
        filters["query"].is_valid()
    )
    index = _core.Index(limits.for_core(), limits.cost_limit)
    index.register(tabular.from_table(filters).table)
    return index


def misplaced_paths(index: _core.Index) -> str | None:
    """The warning about paths that lxml would start at the root element, if the documents so far have shown any."""
    if (misplaced := index.take_misplaced_paths()) is None:
        return None
    ids, (child, root) = misplaced
    shown = ", ".join(map(repr, ids[:_SHOWN_IDS]))
    return (
        f"subscriptions with a path that begins with a child of the root element: {len(ids):,}, such as {shown}. A "
        f"relative path starts above the root element, unlike in lxml, so `{child}` does not find the {child} in "
        f"<{root}>. Write `/*/{child}`, or wrap a whole rule as `/*[boolean(RULE)]`"
    )
