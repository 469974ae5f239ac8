"""Joins among the documents of `sardonyx match`, in the order in which they are named."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import TimestampError
from sardonyx.joins.session import Joined, JoinSession, payloads_of
from sardonyx.model import DeadLetter, Document, Namespaces, from_microseconds, to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings

_ALL_TIMES = timedelta(days=10_000 * 366)
"""More than the years 1 to 9999."""


class Joiner:
    """Joins documents; those of one command line are never late for each other."""

    def __init__(self, broker: Broker, settings: BrokerSettings, timestamp: str | None, namespaces: Namespaces) -> None:
        """`timestamp`: the XPath of when a document happened; without one each happens just after the one before."""
        self._index = broker.index
        self._settings = settings
        cost_limit = settings.limits.cost_limit
        # Nor is one of them too early: the state ends with the command, and nobody else is disturbed.
        self._session = JoinSession(JoinSettings(lateness=_ALL_TIMES, ahead=_ALL_TIMES), cost_limit)
        self._now_us = time.time_ns() // 1000
        self._clock: _core.JoinState | None = None
        if timestamp is not None:
            declared = JoinSettings(timestamps={"": timestamp}).for_core()
            declared["namespaces"] = namespaces  # a profile gives a prefix several URIs
            self._clock = _core.JoinState(cost_limit=cost_limit, **declared)

    def join(self, documents: Sequence[Document], now: datetime) -> Joined:
        """What documents join with, among them and with those before; also why some cannot be joined."""
        letters: list[DeadLetter] = []
        dated = list(self._arriving(documents) if self._clock is None else self._saying(documents, letters))
        joined = self._session.publish(self._index, dated, False, self._settings.threads or 1, now)
        return replace(joined, dead_letters=(*letters, *joined.dead_letters))

    def _arriving(self, documents: Sequence[Document]) -> Iterator[Document]:
        for document in documents:
            self._now_us += 1
            yield document if document.timestamp else replace(document, timestamp=from_microseconds(self._now_us))

    def _saying(self, documents: Sequence[Document], letters: list[DeadLetter]) -> Iterator[Document]:
        assert self._clock is not None
        limits = self._settings.limits
        count = len(documents)
        payloads, texts = payloads_of(documents)
        own = [document.timestamp and to_microseconds(document.timestamp) for document in documents]
        said = self._clock.witnesses(
            _core.Index(limits.for_core(), limits.cost_limit),
            payloads,
            pa.array(map(str, range(count)), pa.string()),
            pa.array(own, pa.int64()),
            pa.repeat("", count),
            texts,
        )
        for error in said["errors"].to_pylist():
            if error["kind"] in TimestampError.kinds:
                name = documents[error["document"]].document_id
                letters.append(DeadLetter(error["kind"], error["message"], document_id=name))
        for row in said["witnesses"].select(["document", "timestamp_us"]).to_pylist():
            yield replace(documents[row["document"]], timestamp=from_microseconds(row["timestamp_us"]))
