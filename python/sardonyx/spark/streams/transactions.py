"""Open transactions in the Kafka sources of a stream are a backlog, by the rule in `sardonyx.kafka.high_watermarks`.

Spark can be asked only after it has planned a batch, so a longer partition counts only if it has a transactional
producer. Runs that end by themselves save their samples for the next run.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping

from sardonyx.joins.idle import Idle
from sardonyx.kafka import high_watermarks
from sardonyx.kafka.high_watermarks import HighWatermarks, long_transaction_warning
from sardonyx.settings import JoinSettings, microseconds
from sardonyx.spark.joins.timing import JoinTimes
from sardonyx.spark.jvm.access import MissingMemberError
from sardonyx.spark.jvm.kafka_source import KafkaSource
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.jvm.sources import Partition
from sardonyx.spark.portability import Py4JError
from sardonyx.system.storage import open_folder

__all__ = ["CommittedSource", "TransactionHolds", "committed_sources"]

_UNREACHABLE_OFFSET = 2**63
_LOG = logging.getLogger("sardonyx")


def committed_sources(execution: Execution, purpose: str) -> dict[int, CommittedSource]:
    """The Kafka sources of a query that have `read_committed`, by their index in its progress.

    `purpose` names their files in the checkpoint. Raises the JVM's errors.
    """
    return {
        index: CommittedSource(execution, source, f"sardonyx-transactions-{purpose}-{index}.json")
        for index, source in execution.kafka_sources().items()
        if source.reads_committed()
    }


class CommittedSource:
    """A Kafka source with `read_committed`, during one run of its query. Not thread-safe.

    A query that ends by itself keeps its samples in the checkpoint, since only a later run can reach them.
    """

    def __init__(self, execution: Execution, source: KafkaSource, file_name: str) -> None:
        self.source, self._file_name = source, file_name
        self._folder = None if execution.waits_for_data() else open_folder(execution.checkpoint(), "checkpoint")
        self._saved = self._load()
        self.ends = HighWatermarks(self._saved)
        self._blocked_since: dict[tuple[Partition, int], float] = {}
        """By partition and last stable offset, when a transaction was first seen there; infinite after the warning."""
        self._is_failing = False

    def hidden_ends(self, latest: Mapping[Partition, int]) -> dict[Partition, int]:
        """As `KafkaSource.hidden_ends`. If Kafka does not answer, all partitions have an end that no batch reaches.

        Raises `MissingMemberError`.
        """
        try:
            hidden = self.source.hidden_ends(latest)
        except MissingMemberError:
            raise
        except Py4JError as error:
            if not self._is_failing:
                cause = str(getattr(error, "java_exception", error)).splitlines()[0]
                _LOG.warning("joins wait, because Kafka does not tell whether a transaction is open: %s", cause)
            self._is_failing = True
            return dict.fromkeys(latest, _UNREACHABLE_OFFSET)
        self._is_failing = False
        self._warn_of_long_transactions({partition: latest[partition] for partition in hidden})
        return hidden

    def _warn_of_long_transactions(self, blocked: Mapping[Partition, int]) -> None:
        now = time.monotonic()
        self._blocked_since = {place: self._blocked_since.get(place, now) for place in blocked.items()}
        cutoff = now - high_watermarks.LONG_TRANSACTION_SECONDS
        overdue = [place for place, since in self._blocked_since.items() if since < cutoff]
        for topic in sorted({topic for (topic, _), _ in overdue}):
            _LOG.warning("%s", long_transaction_warning(topic))
        self._blocked_since |= dict.fromkeys(overdue, float("inf"))

    def save(self) -> None:
        """Keep the samples for the next run, if the query ends by itself. Raises `OSError`."""
        if self._folder is not None and self.ends.samples != self._saved:
            samples = [(time_us, list(ends.items())) for time_us, ends in self.ends.samples]
            self._folder.write_json(self._file_name, {"samples": samples})
            self._saved = list(self.ends.samples)

    def _load(self) -> list[tuple[int, Mapping[Partition, int]]]:
        try:
            saved = None if self._folder is None else self._folder.read_json(self._file_name)
            samples = () if saved is None else saved["samples"]
            return [(time_us, {(topic, number): end for (topic, number), end in ends}) for time_us, ends in samples]
        except ValueError, LookupError, TypeError:
            _LOG.warning("%s in the checkpoint is damaged, so deadlines may wait for the next run", self._file_name)
            return []


class TransactionHolds:
    """The progress of the partitions with open transactions, for the joins of a stream. Not thread-safe.

    The time of a sample is the event time that the slowest stream set would have reached without the transaction.
    """

    def __init__(self, settings: JoinSettings) -> None:
        self._grace_us = microseconds(settings.grace)
        self._run_id: str | None = None
        self._sources: list[CommittedSource] = []
        self._hidden: dict[CommittedSource, dict[Partition, int]] = {}
        self._reached_us: dict[CommittedSource, int] = {}
        self._idle: dict[int | None, Idle] = {}
        self._sampled_at_us = 0

    def before_batch(self, execution: Execution) -> list[tuple[Partition, int | None]]:
        """The partitions that may have hidden records, each with its progress if known. Raises the JVM's errors."""
        if (run_id := execution.run_id()) != self._run_id:
            self._sources = list(committed_sources(execution, "joins").values())
            self._run_id, self._reached_us, self._idle = run_id, {}, {}
        self._hidden, self._sampled_at_us = {}, time.monotonic_ns() // 1000
        for committed in self._sources:
            offsets, latest = committed.source.batch_offsets()
            if (reached_us := committed.ends.reached(offsets)) is not None:
                self._reached_us[committed] = reached_us
            if hidden := committed.hidden_ends(latest or offsets):
                self._hidden[committed] = hidden
            else:
                self._reached_us.pop(committed, None)
        return [(key, self._reached_us.get(committed)) for committed, ends in self._hidden.items() for key in ends]

    def after_batch(self, times: JoinTimes | None) -> None:
        """Sample the ends that `before_batch` has found, given the times of the joins if known. Raises `OSError`."""
        if times is not None:
            now_us = time.monotonic_ns() // 1000
            self._idle = {key: self._idle.get(key, Idle()).seeing(each.clock_us, now_us) for key, each in times.items()}
        event_times_us = [
            idle.clock_us + max(self._sampled_at_us - idle.since_us - self._grace_us, 0)
            for idle in self._idle.values()
            if idle.clock_us is not None
        ]
        for committed in self._sources:
            if event_times_us and committed in self._hidden:
                committed.ends.add(min(event_times_us), self._hidden[committed])
            committed.save()
