"""`Writer`: writes records in Kafka transactions."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaError, KafkaException
from sardonyx.kafka.connection import Connection
from sardonyx.kafka.records import Record

__all__ = ["RecordRefusedError", "Writer"]

_REFUSALS = (KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE, KafkaError.INVALID_RECORD)
_REQUEST_BYTES = 100_000_000
"""Just below a broker's default limit on requests; the topic's limit, after compression, decides."""
_POLICY_SECONDS = 300.0
"""The interval between two checks that a topic is not compacted."""


class RecordRefusedError(Exception):
    """Kafka works, but not with one of these records. None of them was written."""


class Writer:
    """Its methods block, belong to the thread of its connection, and raise `KafkaException`."""

    def __init__(self, connection: Connection, transactional_id: str, *, refuses_compaction: bool = False) -> None:
        """`refuses_compaction` is for records that share a key, of which compaction would keep only the last."""
        self._connection, self._id = connection, transactional_id
        self._refuses_compaction = refuses_compaction
        self._policy_checked_at: dict[str, float] = {}
        self._producer: clients.Producer | None = None

    def open(self, topic: str) -> clients.Producer:
        """Check a topic. The first call fences earlier writers of the same id, and ends their transaction."""
        self._connection.describe(topic)  # a producer would wait until its timeout, and name no cause
        if self._refuses_compaction:
            self._check_policy(topic)
        if self._producer is None:
            config = {"message.max.bytes": _REQUEST_BYTES, **self._connection.cluster.config}
            self._producer = clients.producer(config, self._id)
        return self._producer

    def _check_policy(self, topic: str) -> None:
        checked_at = self._policy_checked_at.get(topic)
        if checked_at is not None and time.monotonic() - checked_at < _POLICY_SECONDS:
            return
        policy = self._connection.cleanup_policy(topic)
        if policy is not None and "compact" in policy:
            reason = f"the topic {topic} is compacted, so Kafka would delete notifications; set cleanup.policy=delete"
            raise KafkaException(KafkaError(KafkaError.INVALID_CONFIG, reason))
        if policy is None and checked_at is None:
            LOG.warning(
                "cannot check that the topic %s has cleanup.policy=delete, without which Kafka deletes notifications; "
                "grant DescribeConfigs on it", topic,
            )  # fmt: skip
        self._policy_checked_at[topic] = time.monotonic()

    def write(self, records: Sequence[Record], also: Callable[[clients.Producer], None] | None = None) -> None:
        """Commit records of one topic, with what `also` adds to the transaction. Raises `RecordRefusedError`."""
        producer = self.open(records[0].topic)
        errors: list[KafkaError] = []

        def note(error: KafkaError | None, _message: object) -> None:
            if error is not None:
                errors.append(error)

        try:
            with clients.transaction(producer):
                for topic, key, value, headers in records:
                    clients.send(producer, topic, value, key, headers=list(headers), on_delivery=note)
                if also is not None:
                    also(producer)
        except KafkaException as failure:
            producer.poll(0)
            self.close()
            if refusal := next((each for each in (*errors, failure.args[0]) if each.code() in _REFUSALS), None):
                raise RecordRefusedError(refusal.str()) from None
            raise

    def close(self) -> None:
        """Disconnect."""
        self._producer = None
