"""Writing batches to Kafka exactly once: Spark's own sink writes a batch again when it is repeated after a crash."""

from __future__ import annotations

import os
import uuid
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from pyspark.sql import DataFrame

from sardonyx.errors import SettingsError
from sardonyx.spark.sinks.fetching import fetched
from sardonyx.system.storage import Location, open_folder

if TYPE_CHECKING:
    from sardonyx.kafka.clients import Producer
    from sardonyx.spark.sinks.kafka_batch import OutgoingBatch

__all__ = ["KafkaWriter", "checkpoint_id"]

_RECORD_BATCH_BYTES = 1_000_000
"""librdkafka's default `batch.size`."""


class KafkaWriter:
    """Writes each batch of a stream in one Kafka transaction, for a `foreachBatch` of your own.

    The number of the batch is committed in the same transaction, as the offset of a consumer group that has the name of
    the checkpoint. So a batch that Spark replays is recognised, also days later (`offsets.retention.minutes`). Readers
    need `isolation.level=read_committed`. A batch is first computed into a temporary file on the driver; sending it
    must take less than `transaction.timeout.ms` (30 s unless set). Not thread-safe. Needs the extra `kafka`.

    A stream may have one writer for each topic. Call the writers one after another, each once for a batch.

        writer = KafkaWriter("state", "alerts", {"bootstrap.servers": "localhost:9092"})
        writer.write(rows, batch_id)   # columns key and value, as for Spark's sink
    """

    def __init__(
        self,
        checkpoint: str | os.PathLike[str],
        topic: str,
        settings: Mapping[str, Any],
        *,
        dead_letter_topic: str | None = None,
    ) -> None:
        """`checkpoint` is the stream's, a path or URI; `settings` are those of librdkafka.

        A key goes to the partition that Java's producer and Spark's sink choose, unless you set `partitioner`.

        A row is too large if it exceeds `message.max.bytes` in `settings` before compression, or the topic's
        `max.message.bytes` after it. Such a row fails its batch, unless there is a `dead_letter_topic`: then a dead
        letter goes to that topic instead, in the same transaction. Several writers may share that topic.

        Raises `SettingsError` for a URI that Spark cannot open, and `confluent_kafka.KafkaException`.
        """
        # Its package is an extra.
        from sardonyx.kafka import clients

        self._topic = topic
        self._dead_letter_topic = dead_letter_topic
        self._settings = {"allow.auto.create.topics": True, "partitioner": "murmur2_random", **settings}
        self._name = f"sardonyx-{checkpoint_id(open_folder(checkpoint, 'the checkpoint of KafkaWriter'))}"
        self._last_sent: tuple[int, int] | None = None
        """The id of the last batch that this writer has sent, and the sum of the hashes of its keys."""
        self._group_settings = dict(settings)
        self._group: clients.Consumer | None = clients.consumer(settings, self._name)
        # What a former process left open is undone.
        with self._naming_rights():
            clients.producer(self._settings, self._name)
        self._record_batch_bytes = int(settings.get("batch.size", _RECORD_BATCH_BYTES))
        """The producer's `batch.size`, which is lowered when the broker refuses record batches."""

    def __getstate__(self) -> dict[str, Any]:
        """Spark Connect sends the function of `foreachBatch` to its server, where the first `write` connects anew."""
        return vars(self) | {"_group": None, "_last_sent": None}

    def write(self, rows: DataFrame, batch_id: int) -> None:
        """Write rows with the columns `key` and `value`, unless this batch is in Kafka already.

        If Kafka is down when the call begins, it waits and logs warnings.
        Raises `confluent_kafka.KafkaException`; then nothing of the batch is visible, and it can be written again.
        Its code is `MSG_SIZE_TOO_LARGE` for a row that is too large; with a `dead_letter_topic`, a warning is logged.
        Raises `SettingsError` if this writer has just written the same batch with other keys.
        Logs a warning when it skips a batch: that is right after a crash, but not if Spark has lost its checkpoint.
        """
        with self._naming_rights():
            self._write(rows, batch_id)

    def _write(self, rows: DataFrame, batch_id: int) -> None:
        from sardonyx.kafka import clients
        from sardonyx.spark.sinks.kafka_batch import OutgoingBatch

        producer = self._new_producer(self._record_batch_bytes)
        if (written := self._next_batch_id()) > batch_id:
            self._check_replay(rows, batch_id)
            self._log_skipped(batch_id, written)
            return
        with fetched(rows) as spool:
            if written < 0 and next(iter(spool), None) is None:
                return  # the id cannot be committed before the first row has created the topic
            key_hashes = _key_hashes(spool)
            batch = OutgoingBatch(spool, batch_id, self._topic, self._dead_letter_topic, self._record_batch_bytes)
            while not self._send(producer, batch):
                batch.adapt(self._new_producer(batch.record_batch_bytes))
                producer = self._new_producer(batch.record_batch_bytes)
                # Another writer may have committed the batch since the last attempt, without fencing this producer.
                if (written := self._next_batch_id()) > batch_id:
                    self._log_skipped(batch_id, written)
                    return
        batch.log_dead_letters()
        if self._last_sent is None:  # the first batch may have created the topic
            clients.check_replicas(producer, self._topic)
        self._last_sent = batch_id, key_hashes
        self._record_batch_bytes = batch.record_batch_bytes

    @contextmanager
    def _naming_rights(self) -> Iterator[None]:
        """Add the ACL that is needed to an error of authorisation."""
        from sardonyx.kafka.clients import KafkaError, KafkaException

        try:
            yield
        except KafkaException as failure:
            error = failure.args[0]
            on_topics = f"Write and Read on the topic {self._topic}, whose offset holds the id of the last batch"
            if self._dead_letter_topic is not None:
                on_topics += f", and Write on the topic {self._dead_letter_topic}"
            rights = {
                KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: f"Write on the transactional id {self._name}",
                KafkaError.GROUP_AUTHORIZATION_FAILED: f"Read on the group {self._name}",
                KafkaError.TOPIC_AUTHORIZATION_FAILED: on_topics,
            }
            if error.code() not in rights:
                raise
            text = f"{error.str()}. KafkaWriter needs {rights[error.code()]}"
            raise KafkaException(KafkaError(error.code(), text, fatal=error.fatal())) from failure

    def _new_producer(self, record_batch_bytes: int) -> Producer:
        from sardonyx.kafka import clients

        # A producer serves one attempt. An older one may have been fenced by the writer of another topic, and after
        # a broker's restart it can hang for good: https://github.com/confluentinc/librdkafka/issues/5511
        overrides = {"batch.size": record_batch_bytes, "delivery.report.only.error": True}
        return clients.producer(self._settings | overrides, self._name)

    def _log_skipped(self, batch_id: int, next_batch_id: int) -> None:
        from sardonyx.kafka import clients

        text = (
            "%s: batch %s is skipped, because this checkpoint has written up to batch %s. That is expected once "
            "after a crash. If the stream has started over, give it a new checkpoint folder. If it writes to this "
            "topic twice in a batch, use two topics"
        )
        clients.LOG.warning(text, self._topic, batch_id, next_batch_id - 1)

    def _next_batch_id(self) -> int:
        """The id after that of the last batch in the topic; negative if there is none."""
        from sardonyx.kafka import clients

        if self._group is None:
            self._group = clients.consumer(self._group_settings, self._name)
        try:
            return clients.committed(self._group, self._topic, [0])[0].offset
        except clients.KafkaException as failure:
            # A consumer that is denied its group times out, and has the cause in its queue.
            queued = (message.error() for message in self._group.consume(100, 0))
            error = next((each for each in queued if each and each.code() in clients.DENIED), failure.args[0])
            text = (
                f"{error.str()}. KafkaWriter cannot find out which batches the topic {self._topic} has. Nothing is "
                "lost: when Kafka is accessible, start the stream again with the same checkpoint"
            )
            explained = clients.KafkaError(error.code(), text, fatal=error.fatal(), retriable=error.retriable())
            raise clients.KafkaException(explained) from failure

    def _check_replay(self, rows: DataFrame, batch_id: int) -> None:
        """Refuse to skip new rows. Only keys are compared, because a replay's values may have the current time."""
        if self._last_sent is None or self._last_sent[0] != batch_id:
            return
        with fetched(rows, with_values=False) as spool:
            key_hashes = _key_hashes(spool)
        if key_hashes not in (0, self._last_sent[1]):
            raise SettingsError(
                f"KafkaWriter has already written batch {batch_id} to {self._topic} with other keys, so these rows "
                "would be lost. Write to a topic once in each batch, and give write and write_joined separate topics"
            )

    def _send(self, producer: Producer, batch: OutgoingBatch) -> bool:
        """Commit a batch with its id. False if the transaction was aborted, because the broker refused a size."""
        from sardonyx.kafka import clients

        assert self._group is not None
        next_batch = clients.TopicPartition(self._topic, 0, batch.batch_id + 1)
        try:
            with clients.transaction(producer):
                batch.produce(producer)
                clients.commit_with(producer, self._group, [next_batch])
                batch.await_delivery(producer)
        except clients.KafkaException as failure:
            if batch.was_refused(producer):
                return False
            error = failure.args[0]
            advice = []
            if error.code() in clients.FENCED:
                advice.append(
                    f"Either sending batch {batch.batch_id} took longer than transaction.timeout.ms, which the "
                    "settings of KafkaWriter can raise, or another writer uses the same checkpoint at the same time"
                )
            if batch.dead_letters:
                advice.append(f"The batch has dead letters, so check that {self._dead_letter_topic} can be written")
            if not advice:
                raise
            text = ". ".join([error.str(), *advice])
            raise clients.KafkaException(clients.KafkaError(error.code(), text, fatal=error.fatal())) from failure
        return True


def _key_hashes(rows: Iterable[tuple[bytes | None, bytes | None]]) -> int:
    return sum(hash(repr(key)) for key, _ in rows)


def checkpoint_id(checkpoint: Location) -> str:
    """A name for a checkpoint, made when it is first asked for: by it a sink knows whose batches it has."""
    folder, name = open_folder(checkpoint, "checkpoint"), "sardonyx-run.json"
    found = folder.read_json(name)
    if found is None:
        found = {"run": uuid.uuid4().hex}
        folder.write_json(name, found)
    return str(found["run"])
