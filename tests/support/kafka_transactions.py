"""Another application, which writes to a topic in transactions that overlap, as a Flink job does."""

from __future__ import annotations

import uuid
from collections import deque
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.kafka_admin import Administrator, until


class Transactions:
    """Transactions on one partition of a topic. Each method returns once readers can see its effect."""

    def __init__(self, admin: Administrator, topic: str, partition: int = 0) -> None:
        self._cluster, self._topic, self._partition = admin.cluster, topic, partition
        self._open: deque[Producer] = deque()

    def begin(self, payload: str = "<audit/>", **record: Any) -> None:
        """Begin a further transaction, with one record."""
        producer = Producer({**self._cluster, "transactional.id": uuid.uuid4().hex, "transaction.timeout.ms": 900_000})
        producer.init_transactions(120)
        producer.begin_transaction()
        producer.produce(self._topic, payload, partition=self._partition, **record)
        assert producer.flush(60) == 0
        self._open.append(producer)

    def end(self, *, commits: bool = True) -> None:
        """End the oldest open transaction."""
        producer, place = self._open.popleft(), TopicPartition(self._topic, self._partition)
        with closing(Consumer({**self._cluster, "group.id": "test"})) as consumer:
            _, stable = consumer.get_watermark_offsets(place, 60)
            (producer.commit_transaction if commits else producer.abort_transaction)(60)
            until(lambda: consumer.get_watermark_offsets(place, 60)[1] > stable, "the marker")
