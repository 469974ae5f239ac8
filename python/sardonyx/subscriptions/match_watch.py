"""Looks at the answers of a `Broker` for the signs of a mistake in its subscriptions."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence

lazy import pyarrow as pa

from sardonyx import _core
from sardonyx.losses import LossLog
from sardonyx.model import Document, is_unicode
from sardonyx.setting_values import LimitValues
from sardonyx.subscriptions.likely_causes import SAMPLE_BYTES, Cause, Sample, likely_causes, misplaced_paths

__all__ = ["MatchWatch"]

_FIRST_DOCUMENTS = 10
"""If so many first documents have matched nothing at all, the broker looks for a cause."""
_STREAM_CHECKS = 100
"""A broker may register before each document, and listing its streams visits its subscriptions."""


class MatchWatch:
    """Warns of a missing stream, of paths that begin below the root element, and of a broker that matches nothing.

    The broker reports each answer to it for as long as it `is_waiting`. Thread-safe.
    """

    def __init__(self, index: _core.Index, limits: LimitValues, losses: LossLog) -> None:
        self._index = index
        self._limits = limits
        self._losses = losses
        self._lock = threading.Lock()
        self._unmatched_count = 0
        self._samples: list[Sample] = []
        self._stream_checks_left = _STREAM_CHECKS
        self._is_stream_check_due = losses.wants("no_stream")
        self._streamless_count = 0
        self._pending_warning: str | None = None
        self._awaits_match = losses.wants("likely_cause")
        self.is_waiting = self._awaits_match

    def note_registration(self) -> None:
        """Must follow each registration, after the index was told of the relative paths."""
        with self._lock:
            self._is_stream_check_due = self._stream_checks_left > 0 and self._losses.wants("no_stream")
            self._streamless_count = 0
            self._update()

    def replace_pending_warning(self, warning: str | None) -> str | None:
        """Set the warning that the next document causes, and return the former one."""
        with self._lock:
            former = self._pending_warning
            self._pending_warning = warning
            self._update()
        return former

    def see(self, payload: bytes | str, stream: str | None, *, has_matched: bool) -> None:
        """Note the answer for one document."""
        self._see([Sample(payload, stream)], 1, has_stream=stream is not None, has_matched=has_matched)

    def see_documents(self, documents: Sequence[Document], *, has_matched: bool) -> None:
        """Note the answer for some documents."""
        samples = (
            Sample(each.payload, each.stream)
            for each in documents[:_FIRST_DOCUMENTS]
            if each.payload and (isinstance(each.payload, bytes) or is_unicode(each.payload))
        )
        has_stream = any(document.stream is not None for document in documents)
        self._see(samples, len(documents), has_stream=has_stream, has_matched=has_matched)

    def see_columns(self, payloads: pa.Array | pa.ChunkedArray, streams: pa.Array | None, *, has_matched: bool) -> None:
        """Note the answer for a column of documents."""
        samples = (
            Sample(payload.as_buffer().to_pybytes(), None if streams is None else streams[row].as_py())
            for row, payload in enumerate(payloads[:_FIRST_DOCUMENTS])
            if payload.is_valid and payload.as_buffer().size <= SAMPLE_BYTES
        )
        has_stream = streams is not None and streams.null_count < len(streams)
        self._see(samples, len(payloads), has_stream=has_stream, has_matched=has_matched)

    def _see(self, samples: Iterable[Sample], count: int, *, has_stream: bool, has_matched: bool) -> None:
        if not count:
            return
        mistakes: dict[str, tuple[object, ...]] = {}
        with self._lock:
            if self._pending_warning is not None:
                mistakes["on_use"] = (self._pending_warning,)
                self._pending_warning = None
            if self._is_stream_check_due and (stream := self._unread_stream(count, has_stream, has_matched)):
                mistakes["no_stream"] = (stream,)
            if self._losses.wants("misplaced_paths") and (warning := misplaced_paths(self._index)):
                mistakes["misplaced_paths"] = (warning,)
            if has_matched or "misplaced_paths" in mistakes:
                self._awaits_match = False
            if self._awaits_match and len(self._index) and (cause := self._add_unmatched(samples, count)):
                mistakes["likely_cause"] = (f"{self._unmatched_count:,}", cause.subscription_id, cause.text)
            self._update()
        for kind, values in mistakes.items():  # without the lock, since a handler of the log may call the broker
            self._losses.mistake(kind, *values)

    def _unread_stream(self, count: int, has_stream: bool, has_matched: bool) -> str | None:
        """A stream that some subscription reads, if the program seems to give its documents no streams.

        A program may mix documents with and without a stream, so a few that match something show no mistake.
        """
        if has_stream:
            self._stream_checks_left = 0
            self._is_stream_check_due = False
            return None
        self._streamless_count += count
        if has_matched and self._streamless_count < _FIRST_DOCUMENTS:
            return None
        self._is_stream_check_due = False
        self._stream_checks_left -= 1
        return next((name for name, _ in self._index.input_streams()), None)

    def _add_unmatched(self, samples: Iterable[Sample], count: int) -> Cause | None:
        """Keep documents that have matched nothing. When there are enough, look for a cause, and stop waiting."""
        bytes_left = SAMPLE_BYTES - sum(len(sample.payload) for sample in self._samples)
        for sample in samples:
            if len(sample.payload) <= bytes_left:
                self._samples.append(sample)
                bytes_left -= len(sample.payload)
        self._unmatched_count += count
        if self._unmatched_count < _FIRST_DOCUMENTS:
            return None
        self._awaits_match = False
        return next(likely_causes(self._index, self._limits, self._samples), None)

    def _update(self) -> None:
        if not self._awaits_match:
            self._samples = []
        compares_paths = self._losses.wants("misplaced_paths") and self._index.watches_relative_paths
        has_checks = self._is_stream_check_due or bool(self._pending_warning)
        self.is_waiting = self._awaits_match or compares_paths or has_checks
