"""Warns of a new subscription whose answer for one of the next documents looks like a mistake.

A forgotten namespace, the root of JSON, missing quotes or a number with commas all look like "no match". The core
finds these causes for `explain`, which is too slow for every document. So a `Broker` asks it about a small sample.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain, islice, pairwise
from typing import TypeVar, cast

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.inputs.parsed import PARSED, parsed, trees_of
from sardonyx.losses import LossLog
from sardonyx.model import FILTER_LANGUAGES, Document, Subscription
from sardonyx.settings import Limits
from sardonyx.subscriptions import tabular

__all__ = ["FirstDocuments"]

_Payload = TypeVar("_Payload", bound=bytes | str | None)

_SUBSCRIPTIONS = 10
_DOCUMENTS = 5
"""How many documents are examined after a registration."""
_SEARCHED_PAIRS = 10
_DOCUMENT_BYTES = 1 << 20
_LIFETIME_DOCUMENTS, _LIFETIME_SECONDS = 100, 2.0
"""A broker stops examining after so many documents or so much CPU time, since it may register before each document."""
_MISSING_PATH = re.compile(r"predicate \[([\w@:/.*-]+)\] is not true")


class FirstDocuments:
    """Explains a few new subscriptions on the next few documents. While one thread does so, the others go on."""

    def __init__(self, index: _core.Index, limits: Limits, losses: LossLog) -> None:
        self._index, self._limits, self._losses = index, limits, losses
        self._ids: list[str] = []
        self._filters: _core.Index | None = None
        """For the transformations and joins among these ids, the filter that a document must satisfy to matter."""
        self._examining = threading.Lock()
        self._documents_left, self._examined, self._seconds_left = 0, 0, _LIFETIME_SECONDS

    @property
    def is_waiting(self) -> bool:
        """Whether it wants to see the next document."""
        return self._documents_left > 0

    def expect(self, ids: Iterable[str]) -> None:
        """Note the ids of new subscriptions."""
        if self._examined < _LIFETIME_DOCUMENTS and self._losses.wants("likely_cause"):
            unexamined = self._ids if self.is_waiting else []
            self._ids, self._filters = [*unexamined, *islice(ids, _SUBSCRIPTIONS)][-_SUBSCRIPTIONS:], None
            self._documents_left = _DOCUMENTS

    def see_columns(
        self, payloads: pa.Array | pa.ChunkedArray, streams: pa.Array | None
    ) -> list[_core.Tree | None] | None:
        """As `see`, for the first documents of a column. Returns the trees for the whole column, or None."""
        count, carriers = min(self._documents_left, len(payloads)), []
        with suppress(UnicodeDecodeError):  # matching reports such a text
            carriers = [
                self.see(payloads[row].as_py(), None if streams is None else streams[row].as_py())
                for row in range(count)
            ]
        trees = trees_of(carriers)
        return trees and trees + [None] * (len(payloads) - count)

    def see_documents(self, documents: list[Document]) -> list[Document]:
        """As `see`, for the first documents of a list."""
        first = documents[: max(self._documents_left, 0)]
        return [replace(each, payload=self.see(each.payload, each.stream)) for each in first] + documents[len(first) :]

    def see(self, payload: _Payload, stream: str | None) -> _Payload:
        """Examine a document. The returned payload carries its tree, so that matching need not parse it again."""
        if not self._examining.acquire(blocking=False):
            return payload
        try:
            self._documents_left, self._examined = self._documents_left - 1, self._examined + 1
            if stream is None and self._losses.wants("no_stream") and (read := self._index.input_streams()):
                self._losses.mistake("no_stream", read[0][0])
            if not isinstance(payload, bytes | str) or len(payload) > _DOCUMENT_BYTES:
                return payload
            if isinstance(carrier := parsed(payload, self._limits), PARSED):
                self._explain(carrier, stream)
            return cast("_Payload", carrier)
        finally:
            self._examining.release()

    def _explain(self, payload: bytes | str, stream: str | None) -> None:
        for name in self._ids:
            if self._seconds_left > 0 and self._losses.wants("likely_cause"):
                started = time.thread_time()
                with suppress(SardonyxError):  # matching reports an unreadable document and a costly query
                    for cause in self._causes(name, payload, stream):
                        self._losses.mistake("likely_cause", name, cause)
                    if self._losses.wants("glued_texts") and (glued := self._glued_texts(name, payload, stream)):
                        self._losses.mistake("glued_texts", name, glued[:200])
                self._seconds_left -= time.thread_time() - started

    def _glued_texts(self, name: str, payload: bytes | str, stream: str | None) -> str | None:
        """The part of a transformation's result in which the texts of one path follow each other directly."""
        known = self._index.get(name)
        if known is None or known["language"] != "xquery" or not re.search(r"[^/]/text\(\)", known["query"]):
            return None
        index = _core.Index(self._limits.for_core(), self._limits.cost_limit)
        index.register(tabular.table_of([Subscription(name, **known)]))
        result = dict(index.transform(payload, stream, None)).get(name, "")
        groups = dict(index.transformation_groups(payload, stream, None)[0]).get(name, [])
        by_path = (chain.from_iterable(path) for path in zip(*groups, strict=False))
        pairs = (pair for texts in by_path for pair in islice(pairwise(texts), _SEARCHED_PAIRS))
        glued = (first + second for first, second in pairs if first[-1:].isalnum() and second[:1].isalnum())
        apart = " ".join([known["query"], *(text for group in groups for path in group for text in path)])
        return next((text for text in glued if text in result and text not in apart), None)

    def _necessary_filters(self) -> _core.Index:
        if (index := self._filters) is None:
            known = (Subscription(name, **row) for name in self._ids if (row := self._index.get(name)))
            others = tabular.table_of([each for each in known if each.language not in FILTER_LANGUAGES])
            filters = pa.table(_core.conditions(others)).select(["query", "namespaces", "ignore_namespaces"])
            filters = filters.append_column("id", others["subscription_id"]).filter(filters["query"].is_valid())
            index = self._filters = _core.Index(self._limits.for_core(), self._limits.cost_limit)
            index.register(tabular.from_table(filters).table)
        return index

    def _causes(self, name: str, payload: bytes | str, stream: str | None) -> Iterator[str]:
        known, index = self._index.get(name), self._index
        if known is None or known["stream"] not in (None, stream):
            return
        if known["language"] not in FILTER_LANGUAGES and name not in (index := self._necessary_filters()):
            return
        said = index.explain(name, payload, stream, None)
        if not said["matched"]:
            yield from said["causes"]
            missing = (found[1] for clause in said["clauses"] if (found := _MISSING_PATH.match(clause["reason"])))
            yield from (
                f"it has no `{path}`, which the join binds" for path in missing if f"{path}->" in known["query"]
            )
