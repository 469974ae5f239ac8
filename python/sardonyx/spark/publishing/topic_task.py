"""`TopicTask`: an executor reads ranges of a topic, publishes them, and moves their offsets in the store."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from sardonyx.kafka.clients import Consumer, KafkaException
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.completion import HEADER, group_of
from sardonyx.kafka.ranges import Range, borrowed_range_reader, read_range
from sardonyx.kafka.records import Received, read_record
from sardonyx.spark.publishing.driver import PublishingError, reason
from sardonyx.spark.publishing.target import SourceWriter, Target
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.pipelines import Counts, Options, RevokedError, Run
from sardonyx.store.shared_settings import SettingsChangedError, leased

__all__ = ["TURN_RECORDS", "Outcome", "TopicTask", "prefiltered"]

TURN_RECORDS, TURN_BYTES = 5_000, 64 * 1024 * 1024
"""A task that takes turns ends with the portion that reaches either bound."""


def prefiltered(topic: str) -> PublishingError:
    """Refuses the topic of a prefilter, whose end says nothing of what the prefilter has yet to write."""
    return PublishingError(
        f"a prefilter writes the topic {topic}, and on Spark joins would not wait for it. Name the topic that the "
        "prefilter reads, or remove `runs_on`. If the prefilter is retired, first let the service read its last "
        f"records, and delete the consumer group {group_of(topic)}"
    )


class Outcome(NamedTuple):
    """What a task has published, and why it did not get to the end."""

    counts: Counts
    error: str | None = None
    unread: Sequence[Range] = ()
    """The ranges that are left for the topic's next turn."""


@dataclass(slots=True)
class _Tally:
    """What a task has published so far."""

    counts: Counts = field(default_factory=Counts)
    records: int = 0
    size: int = 0

    def add(self, records: Sequence[Received], counts: Counts) -> None:
        self.counts = Counts.total((self.counts, counts))
        self.records += len(records)
        self.size += sum(len(record.value or b"") for record in records)


@dataclass(frozen=True, slots=True)
class TopicTask:
    """Any number of attempts may run, also at once: each skips what the store's offsets cover.

    The offset moves after the documents are committed. What is published again in between is a duplicate.
    A change of the service's settings ends the task after its current portion, and the driver starts a new one.
    """

    target: Target
    run: Run
    options: Options
    cluster: Cluster = field(repr=False)
    topic: str
    topic_id: str
    prefix: str
    """Begins the names of the records, as it does when the service reads the topic."""
    takes_turns: bool = False
    """Whether other topics need its slot, so that it publishes a bounded part of its ranges."""

    def __call__(self, ranges: Sequence[Range]) -> Outcome:
        """Publish some ranges, each in order. A failure of Kafka or of the store is left to the driver to retry."""
        tally, unread = _Tally(), []
        try:
            with (
                self.target.writing(self.run, self.options) as source,
                borrowed_range_reader(self.cluster, str(self.options.group), self.topic) as consumer,
            ):
                for wanted in ranges:
                    position = wanted.start if self._is_over(tally) else self._publish(source, consumer, wanted, tally)
                    if position < wanted.end:
                        unread.append(wanted._replace(start=position))
        except KafkaException as error:
            return Outcome(tally.counts, self.cluster.explain(error))
        except (RevokedError, SettingsChangedError, PublishingError, *DATABASE_ERRORS) as error:
            return Outcome(tally.counts, reason(error))
        return Outcome(tally.counts, unread=unread)

    def _is_over(self, tally: _Tally) -> bool:
        return self.takes_turns and (tally.records >= TURN_RECORDS or tally.size >= TURN_BYTES)

    def _publish(self, source: SourceWriter, consumer: Consumer, wanted: Range, tally: _Tally) -> int:
        """Publish a range up to its end or the end of the turn; returns the offset that is reached."""
        advance = partial(self.run.advance, source.store, self.topic_id, wanted.partition)
        reader, position = source.reader, advance(wanted.start)
        while position < wanted.end:
            for records, offset in read_range(consumer, self.topic, wanted._replace(start=position)):
                if any(name == HEADER for each in records for name, _ in each.headers or ()):
                    raise prefiltered(self.topic)
                with leased(source.store, self.run.key):
                    counts = source.publish([read_record(reader, each, self.prefix).message for each in records])
                    tally.add(records, counts)
                    position = advance(offset)
                if self._is_over(tally):
                    return position
                if position > offset:
                    break
        return position
