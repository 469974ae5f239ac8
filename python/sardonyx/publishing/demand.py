"""`Demand`: which documents any subscription may need, for a writer that stores no others."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.parsed import PARSED, parsed, trees_of, with_tree
from sardonyx.model import Document
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.routing.necessary import IndexedFilters

__all__ = ["Demand"]

_JOIN, _OTHER = "join\n", "other\n"
"""How the ids of necessary filters begin: they name a target, whose search ends at the first hit."""
_MATCHED_BYTES = 16 * 1024 * 1024
"""Bounds the results of transformations that one call makes."""


class Demand:
    """Asks the index for plain filters, and `NecessaryFilters` for all other subscriptions. For one thread."""

    def __init__(self, population: LiveSubscriptions) -> None:
        self._population = population
        self._necessary = IndexedFilters(population.broker.settings, _OTHER, _JOIN, skips_plain_filters=True)

    @property
    def has_joins(self) -> bool:
        """Whether the operator or a tenant has a join."""
        return bool(self._necessary.join_ids)

    def refresh(self) -> None:
        """Apply what changed in the store, if the index has."""
        if self._necessary.version < self._population.index.version:
            self._necessary.update(self._population.store)

    def wanted(self, documents: Sequence[Document], shares: int) -> dict[int, Document]:
        """By position, the documents that may satisfy a subscription or cannot be read; each keeps its tree.

        A document gets one of so many `shares` of the budget. What that leaves undecided is wanted, so that publishing
        finds the tenant who exceeds its `cost_limit`, also with a query that nothing satisfies.
        """
        if self._necessary.version != self._population.index.version:
            # A subscription that has lost or gained its delay between the two versions is in neither broker.
            return dict(enumerate(documents))
        brokers = (self._population.broker, self._necessary.broker)[: 2 if len(self._necessary.broker) else 1]
        payloads, streams = _columns(documents)
        if shares > 1:  # routing always has the whole budget
            limits = self._necessary.broker.settings.limits
            given = [each.payload and parsed(each.payload, limits) for each in documents]
            trees = trees_of(given)
            found = {row for each in brokers for row in _rows_within(each, shares, payloads, streams, trees)}
            return {row: _with_tree(documents[row], trees[row] if trees else None) for row in sorted(found)}
        trees = trees_of([each.payload for each in documents])
        rows, kept = set[int](), dict[int, _core.Tree]()
        for broker in brokers:
            hits, errors, own = broker.index.route_batch(payloads, streams, trees=trees, keep_trees=True)
            for table in map(pa.record_batch, (hits, errors)):
                rows.update(table["document"].unique().to_pylist())
            kept |= own
        return {row: _with_tree(documents[row], kept.get(row)) for row in sorted(rows)}

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the documents in which a join may have a witness. Their owners are not told apart."""
        if not (self._necessary.join_ids and documents):
            return {}
        trees = trees_of([each.payload for each in documents])
        hits, errors = map(pa.record_batch, self._necessary.broker.index.route_batch(*_columns(documents), trees=trees))
        rows: set[int] = set()
        for table in (hits, errors):
            is_join = pc.starts_with(table["subscription_id"].cast(pa.string()), _JOIN)
            rows.update(table["document"].filter(is_join).to_pylist())
        return {row: set() for row in sorted(rows)}


def _rows_within(
    broker: Broker, shares: int, payloads: pa.Array, streams: pa.Array, trees: Sequence[_core.Tree | None] | None
) -> Iterator[int]:
    """The documents with a match or an error, on a share of the budget."""
    start = 0
    while start < len(payloads):
        *tables, (count, _) = broker.index.match_batch(
            payloads[start:], streams[start:], sharing=shares, trees=trees and trees[start:], size_limit=_MATCHED_BYTES
        )
        for table in map(pa.record_batch, tables):
            yield from (start + row for row in table["document"].unique().to_pylist())
        start += count


def _columns(documents: Sequence[Document]) -> tuple[pa.Array, pa.Array]:
    payloads = [each.payload if isinstance(each.payload, bytes) else as_bytes(each.payload) for each in documents]
    return pa.array(payloads, pa.large_binary()), pa.array([each.stream for each in documents], pa.string())


def _with_tree(document: Document, tree: _core.Tree | None) -> Document:
    if tree is None or not isinstance(document.payload, bytes) or isinstance(document.payload, PARSED):
        return document
    return replace(document, payload=with_tree(document.payload, tree))
