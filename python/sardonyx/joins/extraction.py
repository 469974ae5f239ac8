"""`Extractor`: reads the timestamps and witnesses of documents as joins do, without any state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

lazy import pyarrow as pa

from sardonyx import _core
from sardonyx.inputs.given_times import forms_of, localized
from sardonyx.inputs.parsed import PARSED, parsed, trees_of
from sardonyx.joins.declared_times import new_state
from sardonyx.joins.output import JoinWarning, WarningLog
from sardonyx.joins.reception import payloads_of
from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.setting_values import BrokerValues, LimitValues

__all__ = ["Extracted", "Extractor", "stated_times", "with_tree_for_time"]


class Extracted(NamedTuple):
    """What was read of some documents. In both tables, `document` is the position of a document."""

    rows: pa.RecordBatch
    """A row for each document that could be read, with its `timestamp_us`."""
    errors: pa.RecordBatch
    """Why the other documents could not be read, as from `Index.match_batch`."""


class Extractor:
    """The first stage of joins, which may run anywhere. Thread-safe."""

    def __init__(self, settings: Mapping[str, Any], *, logs: bool = False) -> None:
        """`settings` are those of `JoinSettings.for_core`, with the `cost_limit`. Raises `SettingsError`.

        With `logs`, it logs the warnings about names, for documents that no `JoinEngine` reads again.
        """
        self.compiled = new_state(settings)
        """The settings as the core's buckets take them."""
        self._logs = logs

    def witnesses(
        self,
        index: _core.Index,
        payloads: pa.Array,
        ids: pa.Array,
        timestamps_us: pa.Array,
        streams: pa.Array | None,
        time_forms: pa.Array | None = None,
    ) -> Extracted:
        """The witnesses of documents, for `JoinEngine.join_witnesses`; the arguments are those of `Arrived`.

        A possible partner whose time is unreadable has an error and a row, which only marks absences.
        """
        answer = self.compiled.witnesses(index, payloads, ids, timestamps_us, streams, time_forms=time_forms)
        if self._logs and answer["warnings"]:
            WarningLog().add(Counter(JoinWarning(*warning) for warning in answer["warnings"]))
        return Extracted(answer["witnesses"], answer["errors"])

    def with_witnesses(self, index: _core.Index, documents: Sequence[Document]) -> list[int]:
        """The positions of the documents that have a witness for a join of an index."""
        payloads, names, _, streams, _ = _columns(documents)
        tables = self.compiled.witness_tables(index, payloads, names, pa.repeat(0, len(names)), streams)
        positions: list[int] = tables["bindings"]["document"].unique().to_pylist()
        return positions

    def timestamps(self, documents: Sequence[Document], limits: LimitValues) -> Extracted:
        """The timestamp of each document: its own, or else the one that the XPath of its stream finds."""
        trees = trees_of([each.payload for each in documents])
        forms = forms_of([each.timestamp for each in documents])
        return self.column_timestamps(_columns(documents), limits, trees, forms)

    def stamped(self, documents: Sequence[Document | bytes | str], limits: LimitValues) -> list[Document | bytes | str]:
        """The documents, each with the timestamp that it states. Those without a readable one stay as they are."""
        stamped = list(documents)
        named = [
            document if isinstance(document, Document) else Document(f"document {number}", document)
            for number, document in enumerate(documents, 1)
        ]
        found = self.timestamps(named, limits).rows.to_pydict()
        for position, time_us in zip(found["document"], found["timestamp_us"], strict=True):
            stamped[position] = replace(named[position], timestamp=from_microseconds(time_us))
        return stamped

    def column_timestamps(
        self, columns: Sequence[Any], limits: LimitValues, trees: Any = None, time_forms: pa.Array | None = None
    ) -> Extracted:
        """The same for `Arrived.columns`."""
        payloads, ids, times, streams, texts = columns
        answer = self.compiled.timestamps(limits.for_core(), payloads, ids, times, streams, texts, trees, time_forms)
        return Extracted(answer["timestamps"], answer["errors"])


def stated_times(settings: BrokerValues, documents: Sequence[Document]) -> dict[int, int]:
    """By position, the timestamps in microseconds of the documents that have one, or state one that joins can read.

    >>> from sardonyx import BrokerSettings, JoinSettings
    >>> settings = BrokerSettings(joins=JoinSettings(timestamps={"shop": "/*/@at"}))
    >>> stated_times(settings, [Document("a", "<a/>", "shop"), Document("b", "<b at='2026-01-01'/>", "shop")])
    {1: 1767225600000000}
    """
    given = (localized(each.timestamp, settings.joins.time_zone, each.stream) for each in documents)
    times = {at: to_microseconds(moment) for at, moment in enumerate(given) if moment is not None}
    declared = settings.joins.timestamps or ()
    if unread := [at for at, each in enumerate(documents) if at not in times and each.stream in declared]:
        extractor = Extractor(settings.joins.for_core() | {"cost_limit": settings.limits.cost_limit})
        found = extractor.timestamps([documents[at] for at in unread], settings.limits).rows.to_pydict()
        times |= {unread[at]: time_us for at, time_us in zip(found["document"], found["timestamp_us"], strict=True)}
    return times


def with_tree_for_time(settings: BrokerValues, document: Document) -> Document:
    """The document with its tree if `stated_times` must read it, so that one parse serves that and matching."""
    is_read = document.timestamp is None and document.stream in (settings.joins.timestamps or ())
    if not is_read or not document.payload or isinstance(document.payload, PARSED):
        return document
    return replace(document, payload=parsed(document.payload, settings.limits))


def _columns(documents: Sequence[Document]) -> tuple[pa.Array, pa.Array, pa.Array, pa.Array, pa.Array | None]:
    """As `Arrived.columns`, but without ids and without arrival times."""
    payloads, texts = payloads_of([each.payload for each in documents])
    times = pa.array([each.timestamp and to_microseconds(each.timestamp) for each in documents], pa.int64())
    return payloads, pa.repeat("", len(documents)), times, pa.array([d.stream for d in documents], pa.string()), texts
