"""`BatchLimits`: how much a site on Spark takes at once, so that it fits the heap and Kafka's transaction timeout."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic

from sardonyx.kafka.clients import KafkaError, KafkaException

__all__ = ["BatchLimits"]

_FILL = 0.75
"""A resized batch uses this share of its bytes, so that slightly larger documents need no further resizing."""
_LEAST_BYTES = 256 * 1024
"""If so small a transaction is slow, its size is not the cause."""
_TIMEOUTS = (KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT)


class BatchLimits:
    """The bytes of a transaction follow Kafka's speed, and the documents of a batch and input follow those bytes.

    Spark limits a batch only by its number of records, and only for a whole query. So each change of `documents` costs
    a new query, and small gains are not taken.
    """

    def __init__(self, documents: int, size_bytes: int, timeout_s: float) -> None:
        """Start with the largest limits; `timeout_s` is that of transactions."""
        self.documents = self._most_documents = documents
        self.transaction_bytes = self._most_bytes = size_bytes
        self._timeout_s = timeout_s

    @contextmanager
    def transaction(self, size_bytes: int) -> Iterator[None]:
        """Time a transaction, and move towards transactions that take a quarter of the timeout.

        Kafka reports an expired transaction as a fenced producer. This raises a recoverable `KafkaException` instead.
        """
        began, target_s, limit = monotonic(), self._timeout_s / 4, self.transaction_bytes
        try:
            yield
        except KafkaException as error:
            if monotonic() - began < self._timeout_s and error.args[0].code() not in _TIMEOUTS:
                raise
            # By more than half, since each failed attempt costs the whole timeout.
            self._limit_bytes(limit // 8)
            self.documents = max(1, self.documents // 8)
            text = (
                f"a transaction of {size_bytes:,} bytes timed out, so the next ones are smaller. If this repeats, "
                f"check Kafka and its quotas, or raise transaction.timeout.ms (Kafka reported: {error.args[0].str()})"
            )
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, text)) from error
        seconds = max(monotonic() - began, 0.001)
        least = limit // 2 if seconds > target_s else limit
        self._limit_bytes(min(max(int(size_bytes * target_s / seconds), least), 2 * limit))

    def may_join(self, input_bytes: int) -> bool:
        """Whether the driver can collect the witnesses of a batch. If not, `resize` shrinks the batch."""
        return input_bytes <= self._most_bytes or self.documents == 1

    def resize(self, taken: int, input_bytes: int, output_bytes: int, *, may_grow: bool) -> bool:
        """Adapt `documents` to a batch that has `taken` so many of its busiest input; returns whether it changed."""
        before, load = self.documents, max(input_bytes / self._most_bytes, output_bytes / self.transaction_bytes)
        fitting = max(1, min(int(min(taken, before) * _FILL / max(load, 1e-9)), self._most_documents))
        has_room = 2 * taken > before and fitting >= min(2 * before, self._most_documents)
        if taken and (load > 1 or (may_grow and has_room)):
            self.documents = fitting
        return self.documents != before

    def _limit_bytes(self, wanted: int) -> None:
        self.transaction_bytes = min(max(wanted, _LEAST_BYTES), self._most_bytes)
