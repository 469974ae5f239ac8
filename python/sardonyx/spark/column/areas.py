"""Applying the areas of subscriptions in Spark's workers. A match that Spark cannot decide becomes a dead letter.

The areas travel beside the index, and a batch's pin names them. A worker has only the document, so it cannot decide a
match that needs geocodes or earlier documents.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import MissingExtraError
from sardonyx.model import Document, from_microseconds
from sardonyx.profiles import Profile
from sardonyx.settings import BrokerSettings
from sardonyx.spark.column.answers import with_errors
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.subscriptions.areas import SubscriptionAreas
from sardonyx.spark.worker import IndexReference

if TYPE_CHECKING:
    from sardonyx.publishing.areas.standalone import StandaloneAreas

__all__ = ["AreaFilter", "with_area_letters"]

_KIND = "area"
_MESSAGE = "the subscription matches, but Spark cannot apply its area: {}. Use `sardonyx run --service`"
_NO_EXTRA = "the executors lack the extra `service`"
_OF_JOIN = "Spark's own joins keep no areas of documents"


class AreaFilter:
    """Removes the matches outside their subscription's area. It parses only documents with such matches again."""

    def __init__(self, areas: SubscriptionAreas, index: IndexReference, profile: Mapping[str, Any] | None) -> None:
        """`profile` has the fields of a pipeline's profile."""
        self._ids, self._areas, self._broker = _ids(areas), _loaded(areas), _broker(index)
        self._profile = None if profile is None else Profile(**profile)

    def __call__(
        self, documents: pa.RecordBatch, matches: pa.RecordBatch, errors: pa.RecordBatch
    ) -> tuple[pa.RecordBatch, pa.RecordBatch]:
        """The core's matches and errors for some documents, after the areas are applied."""
        positions = np.flatnonzero(_are_among(matches["subscription_id"], self._ids))
        limited = matches.select(["document", "subscription_id"]).take(positions).to_pydict()
        by_document: dict[int, dict[str, int]] = defaultdict(dict)
        for row, name, position in zip(*limited.values(), positions.tolist(), strict=True):
            by_document[row][name] = position
        is_kept, letters = np.ones(len(matches), dtype=bool), list[dict[str, Any]]()
        for row, by_name in by_document.items():
            notified, undecided = self._decide(documents, row, list(by_name))
            is_kept[[position for name, position in by_name.items() if name not in notified]] = False
            letters += (
                {"document": row, "subscription_id": name, "kind": _KIND, "message": _MESSAGE.format(cause)}
                for name, cause in sorted(undecided.items())
            )
        return matches.filter(is_kept), with_errors(errors, pa.RecordBatch.from_pylist(letters)) if letters else errors

    def _decide(self, documents: pa.RecordBatch, row: int, matched: list[str]) -> tuple[set[str], dict[str, str]]:
        if self._areas is None:
            return set(), dict.fromkeys(matched, _NO_EXTRA)
        arrival = None
        with suppress(OverflowError):  # Spark has years after 9999
            arrival = from_microseconds(documents["arrival"][row].as_py())
        payload, _ = self._broker._repairer.check(documents["payload"][row].as_py())
        document = Document(str(row), payload, arrival=arrival)
        return self._areas.decide(document, matched, self._broker, self._profile)


def with_area_letters(joined: DataFrame, areas: SubscriptionAreas | None) -> DataFrame:
    """The rows of joins, with a dead letter in the place of each notification whose subscription has an area."""
    return joined if areas is None else joined.mapInArrow(for_workers(partial(_as_letters, areas)), joined.schema)


def _as_letters(areas: SubscriptionAreas, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for rows in batches:
        is_limited = pc.and_(_are_among(rows["subscription_id"], _ids(areas)), rows["error"].is_null())
        yield rows.filter(pc.invert(is_limited))
        if limited := rows.select(["document_id", "subscription_id", "document_ids"]).filter(is_limited).to_pylist():
            error = {"error": {"kind": _KIND, "message": _MESSAGE.format(_OF_JOIN)}}
            yield pa.RecordBatch.from_pylist([row | error for row in limited], rows.schema)


def _are_among(names: pa.Array, wanted: frozenset[str]) -> pa.Array:
    """As `is_in`, which would hash all `wanted` names in each call."""
    found = wanted.intersection(names.unique().to_pylist())
    return pc.is_in(names, pa.array(list(found), pa.string()))


@lru_cache(2)
def _ids(areas: SubscriptionAreas) -> frozenset[str]:
    return frozenset(areas.unpacked())


@lru_cache(2)
def _loaded(areas: SubscriptionAreas) -> StandaloneAreas | None:
    try:
        from sardonyx.publishing.areas.standalone import StandaloneAreas
    except MissingExtraError:
        return None
    return StandaloneAreas(areas.unpacked())


def _broker(index: IndexReference) -> Broker:
    """A broker around the index that the worker has loaded already."""
    broker = QuietBroker.__new__(QuietBroker)
    broker._adopt(index.index(), BrokerSettings(limits=index.limits), None)
    return broker
