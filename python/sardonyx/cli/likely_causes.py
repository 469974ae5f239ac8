"""Why a run of `sardonyx match` found nothing: the hints of `explain` for a sample of the run."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from contextlib import suppress
from datetime import datetime
from itertools import islice

from sardonyx.broker import Broker, QuietBroker
from sardonyx.cli.matched import Matched
from sardonyx.errors import SardonyxError
from sardonyx.inputs import payloads
from sardonyx.model import FILTER_LANGUAGES, Document, Subscription, to_microseconds
from sardonyx.subscriptions import tabular

__all__ = ["LikelyCauses"]

_DOCUMENTS = 5
_DOCUMENT_BYTES = 8 << 20
_SUBSCRIPTIONS = 10
_HINTS = 5


class LikelyCauses:
    """Keeps the first few documents of a run, to explain the first few subscriptions on them."""

    def __init__(self) -> None:
        self._documents: list[Document] = []
        self._bytes_left = _DOCUMENT_BYTES

    def add(self, matched: Matched) -> None:
        """Keep the documents of a batch that have no dead letter, as far as there is room for them."""
        for row in range(len(matched.batch)):
            if len(self._documents) == _DOCUMENTS:
                return
            document = None if row in matched.letters else matched.batch[row]
            if isinstance(document, Document) and (size := len(document.payload or b"")) <= self._bytes_left:
                self._documents.append(document)
                self._bytes_left -= size

    def hints(self, broker: Broker, now: datetime, explained: Container[str]) -> Iterator[str]:
        """A few different causes, each with a subscription and a document that show it.

        The subscriptions that are `explained` have had a warning with their cause already.
        """
        told: set[str] = set()
        for name in islice(
            (name for name in broker if name not in explained), _SUBSCRIPTIONS if self._documents else 0
        ):
            for document, cause in self._causes(broker, broker[name], now):
                if cause not in told:
                    told.add(cause)
                    inner = re.search(r"`([^`]+)` is further down", cause)
                    advice = f", or make each one a document with --record {inner[1]}" if inner else ""
                    yield f"subscription {name!r} does not match {document.document_id}: {cause}{advice}"
                    break
            if len(told) == _HINTS:
                return

    def _causes(self, broker: Broker, subscription: Subscription, now: datetime) -> list[tuple[Document, str]]:
        """The causes in the documents of a subscription's stream; none if one of them has what it looks for."""
        if subscription.language not in FILTER_LANGUAGES:
            broker = _as_filter(subscription, broker)
        found = []
        for document in self._documents:
            payload, stream, _name, arrival = payloads.single(document)
            # What is too costly to explain gets no hint.
            with suppress(SardonyxError):
                said = broker.index.explain(
                    subscription.subscription_id,
                    broker._repairer.check(payload)[0],
                    stream,
                    arrival or to_microseconds(now),
                )
                if said["matched"]:
                    return []
                found += [(document, cause) for cause in said["causes"] if said["stream_matched"]]
        return found


def _as_filter(subscription: Subscription, broker: Broker) -> Broker:
    """A broker with the filter that a document must satisfy to matter to a transformation or a join."""
    from sardonyx.routing.interests import conditions, filters_of  # slow to import, and rarely needed

    filters = QuietBroker(broker.settings)
    for table in filters_of(conditions(tabular.table_of([subscription]))):
        filters.index.register(table)
    return filters
