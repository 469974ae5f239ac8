"""Writing batches to Kafka exactly once: Spark's own sink writes a batch again when it is repeated after a crash."""

from __future__ import annotations

import os
import pickle
import tempfile
import uuid
from collections.abc import Iterable, Mapping
from typing import Any

from pyspark.sql import DataFrame

from sardonyx.system.storage import Location, open_folder

__all__ = ["KafkaWriter", "checkpoint_id"]


class KafkaWriter:
    """Writes each batch of a stream in one Kafka transaction, for a `foreachBatch` of your own.

    The number of the batch is committed in the same transaction, as the offset of a consumer group that has the name of
    the checkpoint. So a batch that Spark replays is recognised, also days later (`offsets.retention.minutes`). Readers
    need `isolation.level=read_committed`. A batch is first computed into a temporary file on the driver; sending it
    must take less than `transaction.timeout.ms` (30 s unless set). Not thread-safe. Needs the extra `kafka`.

        writer = KafkaWriter("state", "alerts", {"bootstrap.servers": "localhost:9092"})
        writer.write(rows, batch_id)   # columns key and value, as for Spark's sink
    """

    def __init__(self, checkpoint: str | os.PathLike[str], topic: str, settings: Mapping[str, Any]) -> None:
        """`checkpoint` is the stream's, a path or URI; `settings` are those of librdkafka.

        Raises `SettingsError` for a URI that Spark cannot open, and `confluent_kafka.KafkaException`.
        """
        # Its package is an extra.
        from sardonyx.kafka import clients

        self._topic = topic
        self._settings = {"allow.auto.create.topics": True, **settings}
        self._name = f"sardonyx-{checkpoint_id(open_folder(checkpoint, 'the checkpoint of KafkaWriter'))}"
        self._group_settings = dict(settings)
        self._group: clients.Consumer | None = clients.consumer(settings, self._name)
        # What a former process left open is undone.
        self._producer: clients.Producer | None = clients.producer(self._settings, self._name)

    def __getstate__(self) -> dict[str, Any]:
        """Spark Connect sends the function of `foreachBatch` to its server, where the first `write` connects anew."""
        return vars(self) | {"_group": None, "_producer": None}

    def write(self, rows: DataFrame, batch_id: int) -> None:
        """Write rows with the columns `key` and `value`, unless this batch is in Kafka already.

        Raises `confluent_kafka.KafkaException`; then nothing of the batch is visible, and it can be written again.
        Logs a warning when it skips a batch: that is right after a crash, but not if Spark has lost its checkpoint.
        """
        from sardonyx.kafka import clients
        from sardonyx.kafka.clients import committed

        if self._producer is None:
            self._producer = clients.producer(self._settings, self._name)
        if self._group is None:
            self._group = clients.consumer(self._group_settings, self._name)
        written = committed(self._group, self._topic, [0])[0].offset
        if written > batch_id:
            clients.LOG.warning(
                "%s: batch %s is skipped, because this checkpoint has written up to batch %s. If the stream has "
                "started over, give it a new checkpoint folder", self._topic, batch_id, written - 1,
            )  # fmt: skip
            return
        with tempfile.TemporaryFile() as spool:
            count = 0
            for row in rows.select("key", "value").toLocalIterator(prefetchPartitions=True):
                pickle.dump(tuple(row), spool)
                count += 1
            spool.seek(0)
            self._send((pickle.load(spool) for _ in range(count)), batch_id)  # noqa: S301  written just above

    def _send(self, rows: Iterable[tuple[Any, Any]], batch_id: int) -> None:
        from sardonyx.kafka import clients
        from sardonyx.kafka.clients import KafkaError, KafkaException, TopicPartition

        producer, self._producer = self._producer, None  # it may be unusable after a failure
        assert producer is not None
        assert self._group is not None
        try:
            with clients.transaction(producer):
                for key, value in rows:
                    clients.send(producer, self._topic, value, key)
                clients.commit_with(producer, self._group, [TopicPartition(self._topic, 0, batch_id + 1)])
        except KafkaException as failure:
            error = failure.args[0]
            if error.code() not in clients.FENCED:
                raise
            text = (
                f"{error.str()}. Either sending batch {batch_id} took longer than transaction.timeout.ms, which the "
                "settings of KafkaWriter can raise, or another writer uses the same checkpoint"
            )
            raise KafkaException(KafkaError(error.code(), text, fatal=error.fatal())) from failure
        self._producer = producer


def checkpoint_id(checkpoint: Location) -> str:
    """A name for a checkpoint, made when it is first asked for: by it a sink knows whose batches it has."""
    folder, name = open_folder(checkpoint, "checkpoint"), "sardonyx-run.json"
    found = folder.read_json(name)
    if found is None:
        found = {"run": uuid.uuid4().hex}
        folder.write_json(name, found)
    return str(found["run"])
