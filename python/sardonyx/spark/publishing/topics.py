"""`sardonyx run --service`: the driver's loop for the Kafka sources that the service leaves to Spark.

A batch is all that a topic had at one moment, so that the service can join its documents in the order of their times.
The offsets are in the store, where the service finds them when it takes the topic back; there is no checkpoint.
The records behind an open transaction belong to the batch, which is not complete until a later trigger has read them.

With several topics, a batch is published in turns. Each turn is one job of bounded tasks, and Spark runs jobs in the
order in which they were submitted, so a topic waits for at most one turn of each other topic.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.kafka.clients import KafkaException
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.high_watermarks import HighWatermarks, long_transaction_warning
from sardonyx.kafka.ranges import Extent, Probe, Range
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.publishing.shared_settings import SettingsMismatchError, servers_of
from sardonyx.spark.publishing.driver import CONNECTIONS, HEARTBEAT_S, Driver, PublishingError, reason
from sardonyx.spark.publishing.topic_task import Outcome, TopicTask, prefiltered
from sardonyx.store import kafka_offsets, kafka_samples
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.name_prefixes import has_prefix
from sardonyx.store.pipelines import STOPPED, Counts, Key, Pipeline, RevokedError, Run
from sardonyx.store.shared_settings import SettingsChangedError

if TYPE_CHECKING:
    from pyspark import SparkContext

__all__ = ["SparkExecutors", "Topic", "TopicBatch", "publish_topics"]

_POLL_S = 0.2
_LONGEST_PAUSE_S = 10.0
_SEARCH_S = 60.0
"""So often it looks for the report of a prefilter. Tasks recognise a prefilter's records at once."""
_LOG = logging.getLogger("sardonyx")


class Topic(NamedTuple):
    """A source of the service that reads one topic."""

    key: Key
    cluster: Cluster
    name: str
    cluster_name: str


class TopicBatch(NamedTuple):
    """The records that one trigger has published."""

    key: Key
    number: int
    version: int
    """That of the store's subscriptions at its end."""
    counts: Counts
    duration_s: float


class SparkExecutors:
    """Runs tasks in a Spark application, whose other jobs are left alone. Thread-safe."""

    def __init__(self, context: SparkContext) -> None:
        self.context, self._tag = context, f"sardonyx-{uuid.uuid4().hex}"

    def run(self, task: TopicTask, shares: Sequence[Sequence[Range]]) -> list[Outcome]:
        """Run a task for each share, in one job. Raises `PublishingError` if a later call may succeed."""
        from py4j.protocol import Py4JJavaError

        from sardonyx.spark.interpreters import for_workers
        from sardonyx.spark.job_descriptions import PREFIX
        from sardonyx.spark.jvm.sessions import is_stopped

        self.context.addJobTag(self._tag)  # of this thread only
        self.context.setJobDescription(f"{PREFIX}publishing {task.run.key}")
        try:
            return self.context.parallelize(shares, len(shares)).map(for_workers(task)).collect()
        except Py4JJavaError as error:
            if is_stopped(self.context):
                raise
            raise PublishingError(f"Spark: {reason(error)}") from None

    def cancel(self) -> None:
        """Cancel the jobs."""
        self.context.cancelJobsWithTag(self._tag)


def publish_topics(
    driver: Driver, topics: Sequence[Topic], executors: SparkExecutors, on_batch: Callable[[TopicBatch], None], *,
    trigger_s: float | None, connections: int = CONNECTIONS, stop: threading.Event | None = None,
) -> None:  # fmt: skip
    """Publish a batch of each topic every `trigger_s`, until `stop` is set or Ctrl-C comes; with None, one batch.

    Topics share the `connections`, but each has at least one. `on_batch` is called from a thread for each topic.
    Raises `RevokedError`. A single batch also raises `PublishingError`, and `SettingsError` unless the service has
    granted the source; otherwise these are waited out.
    """
    stop, share = stop or threading.Event(), max(connections // len(topics), 1)
    loops = [_Loop(driver, each, executors, on_batch, trigger_s, share, stop, len(topics) > 1) for each in topics]
    with ThreadPoolExecutor(len(loops), "sardonyx-topic") as threads:
        running = [threads.submit(each.run) for each in loops]
        try:
            while not stop.is_set():
                done, rest = wait(running, _POLL_S, FIRST_EXCEPTION)
                if not rest or any(each.exception() for each in done):
                    break
        finally:
            stop.set()
            while wait(running, _POLL_S).not_done:
                executors.cancel()
    for each in running:
        each.result()


def shares_of(ranges: Sequence[Range], count: int) -> list[list[Range]]:
    """Ranges in at most so many shares of similar size.

    >>> [[each.partition for each in share] for share in shares_of([Range(0, 0, 2), Range(1, 0, 9), Range(2, 4, 8)], 2)]
    [[1], [2, 0]]
    """
    shares: list[list[Range]] = [[] for _ in ranges[:count]]
    sizes = [0] * len(shares)
    for each in sorted(ranges, key=lambda each: each.start - each.end):
        at = sizes.index(min(sizes))
        shares[at].append(each)
        sizes[at] += each.end - each.start
    return shares


class _Loop:
    """The batches of one topic."""

    def __init__(
        self, driver: Driver, topic: Topic, executors: SparkExecutors, on_batch: Callable[[TopicBatch], None],
        trigger_s: float | None, connections: int, stop: threading.Event, takes_turns: bool,
    ) -> None:  # fmt: skip
        self._driver, self._store, self._topic, self._executors = driver, driver.store, topic, executors
        self._on_batch, self._trigger_s, self._connections, self._stop = on_batch, trigger_s, connections, stop
        self._run: Run | None = None
        self._probe: Probe | None = None
        self._jobs = ThreadPoolExecutor(1, "sardonyx-job")
        self._counts = Counts()
        """Of the attempts at the current batch."""
        self._batches = 0
        self._search_at = 0.0
        self._takes_turns = takes_turns
        self._ends = HighWatermarks[int]()
        self._has_long_transaction: bool | None = None
        """None before the first trigger, when the store may still have the warning of an earlier run."""

    def run(self) -> None:
        with self._jobs, closing(self):
            failures = 0
            while not self._stop.is_set():
                began = time.monotonic()
                if (error := self._attempt()) is None:
                    if failures:
                        _LOG.warning("%s is published again", self._topic.key)
                    if self._trigger_s is None:
                        return
                    failures, pause_s = 0, max(self._trigger_s, _POLL_S) - (time.monotonic() - began)
                elif self._stop.is_set():
                    break
                else:
                    self._report(error=error)
                    if self._trigger_s is None:
                        raise PublishingError(f"{self._topic.key}: {error}")
                    failures, pause_s = failures + 1, min(failures + 1, _LONGEST_PAUSE_S)
                    if failures.bit_count() == 1:
                        _LOG.warning("%s: %s; retrying (attempt %d)", self._topic.key, error, failures)
                self._pause(pause_s)
            self._report(error=STOPPED)

    def close(self) -> None:
        if self._probe is not None:
            self._probe.close()

    def _attempt(self) -> str | None:
        """Publish a batch; returns why that has failed."""
        try:
            self._run = self._run or Run.begin(self._store, self._topic.key)
            if self._run is None:
                missing = "the service has not left it to Spark yet; start or restart the service with these settings"
                if self._trigger_s is None:
                    raise SettingsError(f"{self._topic.key}: {missing}")
                return missing
            while not self._stop.is_set():
                with suppress(SettingsChangedError):  # the batch goes on from its offsets, by the new settings
                    self._publish(self._run)
                    break
        except (KafkaException, TimeoutError) as error:
            return self._topic.cluster.explain(error)
        except (PublishingError, SettingsMismatchError, *DATABASE_ERRORS) as error:
            return reason(error)
        return None

    def _publish(self, run: Run) -> None:
        began, (token, state) = time.monotonic(), self._driver.prepare(run)
        self._driver.check_servers(self._topic.cluster_name, servers_of(self._topic.cluster.config))
        probe = self._probe = self._probe or Probe(self._topic.cluster, self._topic.name, str(state.options.group))
        until, extent = datetime.now(UTC), probe.extent()
        if began >= self._search_at:
            if probe.has_prefilter():
                raise prefiltered(self._topic.name)
            self._search_at = began + _SEARCH_S
        saved_as = (self._store, str(state.options.group), self._topic.name, extent.topic_id)
        if self._trigger_s is None:  # only a later run can reach a sample behind an open transaction
            self._ends = HighWatermarks(kafka_samples.load(*saved_as))
        # The service saves the offsets of a new topic as soon as `_starts` has stored them.
        prefix = self._label() + kafka_offsets.name_in_ids(*saved_as)
        starts = self._starts(run, probe, state, extent)
        ranges = [Range(number, starts[number], end) for number, _, end in extent.ranges if starts[number] < end]
        if ranges:
            run.report(self._store, end_offsets=_total(extent), interval_seconds=self._trigger_s or 0)
            target = self._driver.target(self._executors.context, token)
            task = TopicTask(target, run, state.options, self._topic.cluster, self._topic.name, extent.topic_id, prefix)
            self._job(run, probe, replace(task, takes_turns=self._takes_turns), ranges)
        offsets = starts | {number: end for number, _, end in ranges}
        done: dict[str, Any] = {"end_offsets": _total(extent), "interval_seconds": self._trigger_s or 0}
        if (completed_until := self._completed_until(until, extent, offsets)) is not None:
            done["completed_until"] = completed_until
        if self._trigger_s is None:
            kafka_samples.save(*saved_as, self._ends.samples)
        run.report(self._store, self._counts, ends_batch=completed_until is not None, error=None, **done)
        counts, self._counts = self._counts, Counts()
        if ranges or any(counts):
            version, duration_s = self._store.version, time.monotonic() - began
            self._on_batch(TopicBatch(run.key, self._batches, version, counts, duration_s))
            self._batches += 1
        with suppress(KafkaException):  # only the store's offsets count
            probe.commit(extent.topic_id, offsets)

    def _label(self) -> str:
        """Keeps the records apart from an equally named topic of the stream on another cluster."""
        key, _, name, cluster_name = self._topic
        return f"{cluster_name}/" if has_prefix(self._store, key.stream, f"topic {name}", cluster_name) else ""

    def _completed_until(self, moment: datetime, extent: Extent, offsets: dict[int, int]) -> datetime | None:
        """The latest moment whose high watermarks are newly reached, after publishing the extent of a moment."""
        self._ends.add(to_microseconds(moment), extent.high_watermarks)
        reached_us = self._ends.reached(offsets)
        if reached_us is not None and self._ends.samples:
            kafka_samples.save_overlap(self._store, self._topic.key, reached_us)
        is_long = bool(self._ends.overdue(offsets, to_microseconds(moment)))
        warning = long_transaction_warning(self._topic.name) if is_long else None
        if is_long != self._has_long_transaction:
            kafka_samples.save_warning(self._store, self._topic.key, warning)
        if is_long and not self._has_long_transaction:
            _LOG.warning("%s", warning)
        elif reached_us is None and self._trigger_s is None:
            _LOG.warning("%s has an open transaction, so joins wait for the next run", self._topic.key)
        self._has_long_transaction = is_long
        return None if reached_us is None else from_microseconds(reached_us)

    def _starts(self, run: Run, probe: Probe, state: Pipeline, extent: Extent) -> dict[int, int]:
        is_same = state.topic_id == extent.topic_id
        if not is_same:
            _LOG.warning(
                "the topic %s was re-created; records of the former one that were unread are lost", self._topic.name
            )
        starts = probe.resume(extent, state.offsets if is_same else {})
        if not is_same or starts != state.offsets:
            has_lost = not is_same or any(starts.get(number) != at for number, at in state.offsets.items())
            if has_lost:
                self._ends = HighWatermarks()
            run.reposition(self._store, extent.topic_id, starts, has_lost=has_lost)
        return starts

    def _job(self, run: Run, probe: Probe, task: TopicTask, ranges: Sequence[Range]) -> None:
        """Run the tasks, and meanwhile show that the run is alive, and how far the topic has grown."""
        job = self._jobs.submit(self._run_turns, task, ranges)
        while not wait([job], HEARTBEAT_S).done:
            ends = {}
            with suppress(KafkaException, TimeoutError):
                ends = {"end_offsets": _total(probe.extent())}
            with suppress(RevokedError, *DATABASE_ERRORS):  # the tasks notice these too
                run.report(self._store, None, ends_batch=False, error=None, **ends)
        job.result()

    def _run_turns(self, task: TopicTask, ranges: Sequence[Range]) -> None:
        """Run jobs until the ranges are published. Raises `PublishingError` and `SettingsChangedError`."""
        token = task.target.token
        while True:
            outcomes = self._executors.run(task, shares_of(ranges, task.options.tasks(self._connections)))
            self._counts = Counts.total([self._counts, *(outcome.counts for outcome in outcomes)])
            if error := next((outcome.error for outcome in outcomes if outcome.error), None):
                raise SettingsChangedError if self._driver.is_replaced(token) else PublishingError(error)
            if not (ranges := [part for outcome in outcomes for part in outcome.unread]):
                return
            if self._stop.is_set():
                raise PublishingError(STOPPED)
            # Another topic may have replaced the broadcast of the index.
            task = replace(task, target=self._driver.target(self._executors.context, token))

    def _pause(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while not self._stop.wait(max(min(end - time.monotonic(), HEARTBEAT_S), 0)) and time.monotonic() < end:
            self._report()

    def _report(self, **state: Any) -> None:
        if self._run is not None:
            with suppress(*DATABASE_ERRORS):
                self._run.report(self._store, **state)


def _total(extent: Extent) -> int:
    return sum(max(end, extent.high_watermarks[number]) for number, _, end in extent.ranges)
