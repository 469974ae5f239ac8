"""`TopicSource`: yields the records of a Kafka topic, and commits their offsets once the store has them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from dataclasses import replace

from sardonyx.inputs.messages import NAME, TOPICS, KafkaKey, Message, Reading
from sardonyx.kafka import completion
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.connection import Connection
from sardonyx.kafka.high_watermarks import long_transaction_warning
from sardonyx.kafka.reader import Reader
from sardonyx.kafka.records import Received, read_record
from sardonyx.service.connectors.kafka.producer import Prefilter, Producer
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.named_streams import NamedStreams
from sardonyx.service.sources.pipelines import PipelineSource, new_loss, take_back
from sardonyx.store import kafka_offsets
from sardonyx.store.pipelines import Key, Options
from sardonyx.store.service import outbox, pipelines

__all__ = ["KafkaLink", "SparkTopicSource", "TopicSource"]

_OF_PREFILTER = (NAME, completion.HEADER)


class KafkaLink(Source):
    """Work that the supervisor keeps connected to a cluster."""

    timeout_seconds = None  # each call of the connection has a timeout

    def __init__(self, cluster: Cluster) -> None:
        self._connection = Connection(cluster)

    def explain(self, error: BaseException) -> str:
        """Any error, without the cluster's secrets."""
        return self._connection.cluster.explain(error)

    async def close(self) -> None:
        """Disconnect."""
        await self._connection.close(self._disconnect)

    def _disconnect(self) -> None:
        """Close the clients, on the thread of the connection."""


class TopicSource(KafkaLink):
    """Reads one topic. Records that come again after a crash are duplicates, which the store drops."""

    def __init__(
        self,
        context: Context,
        cluster: Cluster,
        topic: str,
        group: str,
        skips_history_as: str | None,
        label: Callable[[], str] = str,
        *,
        obeys_stream: bool | None = True,
    ) -> None:
        """With a name it skips the history, but only the first time for that name in this store.

        The result of `label`, which may block, precedes the names of its records.
        Offsets that are missing later have expired, or the topic is new: skipping would lose records.
        """
        super().__init__(cluster)
        self._store, self._stream = context.shared.store, context.stream or None
        self._shared, self._key = context.shared, Key(context.memory.source_id, context.stream)
        self._marks = context.marks
        self._messages = context.shared.intake.message_reader(replace(TOPICS, obeys_stream=obeys_stream), self._stream)
        self._topic, self._group, self._skips_history_as = topic, group, skips_history_as
        self._saved: tuple[str, dict[int, int]] | None = None
        self._topic_id: str | None = None
        self._label = label
        self._prefix = topic
        """Begins the names of the records of that topic id."""
        self._filtered = context.shared.intake.references.streams.filtered
        self._reader = Reader(self._connection, topic, group, context.shared.clock.now)
        self._producer: Producer = Prefilter(
            self._connection, topic, context.marks, context.shared.intake.has_deadlines
        )
        self._named = NamedStreams(context)
        self._obeys_stream = obeys_stream
        self._warnings: list[str] = []
        self.other_streams = self._named.names if obeys_stream else ()

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """The records after the committed offsets; see `Reader.open`."""
        await self._open()
        while True:
            records = await self._connection.call(self._reader.take)
            reader, (topic_id, offsets) = self._reader, self._reader.position
            await self._follow_topic(topic_id)
            self.partitions = tuple(offsets) if len(offsets) > 1 else ()
            batch = await asyncio.to_thread(self._batch, records) if records else MessageBatch()
            batch = replace(
                batch, is_caught_up=reader.completed_until is not None, produced_until=reader.completed_until,
                caught_up_partitions=reader.caught_up_partitions, warnings=self._warnings,
            )  # fmt: skip
            if reader.has_long_transaction and self._shared.intake.has_deadlines():
                batch = replace(batch, warnings=[*batch.warnings, long_transaction_warning(self._topic)])
            batch = replace(batch, follows_loss=True) if reader.has_lost else batch
            batch = await self._producer.applied_to(batch, records, topic_id, offsets)
            reader.has_lost, self.producer_seconds = False, self._producer.interval_seconds
            yield batch

    async def acknowledge(self, _batch: MessageBatch, /) -> None:
        """Save the offsets in the store, and commit them."""
        await self.save_offsets(self._reader.position)
        await self._connection.call(self._reader.commit)

    async def hand_over(self) -> pipelines.Start:
        """Where it would begin to read, for Spark to begin there instead."""
        await self._open()
        await self._connection.call(self._reader.close)
        return pipelines.Start(*self._reader.position, self._reader.has_lost)

    async def _open(self) -> None:
        store, name = self._store, self._skips_history_as
        of_spark = await take_back(self._shared, self._key) if self._shared.settings.is_postgresql else None
        is_first = name is not None and not await asyncio.to_thread(outbox.has_joined, store, name)
        stored = await asyncio.to_thread(kafka_offsets.load, store, self._group, self._topic)
        follows_spark = False
        if of_spark is not None and of_spark.options.group == self._group:
            stored, follows_spark = {str(of_spark.topic_id): dict(of_spark.offsets)}, True
            self._reader.has_lost |= bool(new_loss(of_spark, self._marks))
        await self._connection.call(self._reader.open, is_first, stored, follows_spark)
        self._saved = None
        await self._follow_topic(self._reader.position[0])
        await self.save_offsets(self._reader.position)
        if of_spark is not None:
            await asyncio.to_thread(pipelines.remove, store, self._key)
        if name is not None and is_first:
            await asyncio.to_thread(outbox.note_joined, store, name)

    def _batch(self, records: Sequence[Received]) -> MessageBatch:
        readings = [read_record(self._messages, each, self._prefix) for each in records]
        has_label = "/" in self._prefix
        messages = [self._with_former_name(each) if has_label else each.message for each in readings]
        ignored = (header for each in readings for header in each.ignored if header.kind == "timestamp")
        if not self._warnings and (first := next(ignored, None)) is not None:
            self._warnings = [f"the time of a record is ignored: {first.message}"]
        if self.partitions:
            messages = [each._replace(partition=its.partition) for each, its in zip(messages, records, strict=True)]
        self._filtered.update(
            each.stream or self._stream for each, its in zip(messages, records, strict=True) if self._is_filtered(its)
        )
        if not self._obeys_stream:
            return MessageBatch(messages)
        marks, self.other_streams = self._named.note(messages), self._named.names
        return MessageBatch(messages, marks=marks)

    def _with_former_name(self, reading: Reading) -> Message:
        """Releases up to 0.7.0 have stored a record without a key under its position alone, without the label."""
        message, sent, _ = reading
        until = self._messages.former_keys_until
        if until is None or sent is None or sent >= until or message.former_key or message.document_id:
            return message
        if not message.name.startswith(self._prefix):
            return message
        return message._replace(former_key=KafkaKey(message.name[self._prefix.rindex("/") + 1 :], sent))

    def _is_filtered(self, record: Received, /) -> bool:
        """Whether the producer of a record leaves out the documents that no subscription wants."""
        return any(name in _OF_PREFILTER for name, _ in record.headers or ())

    async def save_offsets(self, position: tuple[str, dict[int, int]]) -> None:
        """Note that the store has the records of a topic id before some offsets."""
        if position != self._saved:
            await asyncio.to_thread(kafka_offsets.save, self._store, self._group, self._topic, *position)
            self._saved = position

    async def _follow_topic(self, topic_id: str) -> None:
        """The records of a re-created topic get other names than the records that had their offsets."""
        if topic_id != self._topic_id:
            name = await asyncio.to_thread(kafka_offsets.name_in_ids, self._store, self._group, self._topic, topic_id)
            self._prefix = await asyncio.to_thread(self._label) + name
            self._topic_id = topic_id

    def _disconnect(self) -> None:
        self._reader.close()


class SparkTopicSource(PipelineSource):
    """A topic that Spark reads. The service connects to Kafka only to find the offsets at which Spark begins."""

    def __init__(self, context: Context, options: Options, topic: TopicSource) -> None:
        super().__init__(context, options, topic.hand_over)
        self._source = topic

    async def acknowledge(self, _batch: MessageBatch, /) -> None:
        """Save Spark's offsets as the group's: a renamed source would otherwise read again all that Spark has read."""
        if (state := self.state) is not None:
            await self._source.save_offsets((str(state.topic_id), dict(state.offsets)))

    def explain(self, error: BaseException) -> str:
        """Any error, without the cluster's secrets."""
        return str(error) if isinstance(error, SourceError) else self._source.explain(error)

    async def close(self) -> None:
        """Disconnect."""
        await self._source.close()
