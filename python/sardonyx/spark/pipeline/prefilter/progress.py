"""Tells the service up to which moment the prefilter has handed over its source, so that joins wait for the rest.

The report is the offset of a consumer group, which needs no topic.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from pyspark.sql import SparkSession
from pyspark.sql.streaming.query import StreamingQuery

from sardonyx.kafka.completion import Completion, group_of
from sardonyx.spark.jvm.kafka import GroupOffsets
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.settings import FILE_FORMATS, PipelineSettings
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.streams.caught_up import KafkaEnds, last_progress, shows_no_backlog

__all__ = ["CaughtUp", "ProgressReporter"]

_IDLE_SECONDS = 10.0
"""So often Spark publishes the progress of a stream without new data, unless `_IDLE_INTERVAL` is set."""
_IDLE_INTERVAL = "spark.sql.streaming.noDataProgressEventInterval"
_STARTING = threading.Lock()
"""Held while `_IDLE_INTERVAL` is changed: a second prefilter would take the change for the user's value."""
_PATIENCE = timedelta(minutes=1)
"""So long the progress may be unknown before the user is told."""
_TIMEOUT_MS = "10000"
_LOG = logging.getLogger("sardonyx")


class CaughtUp:
    """Finds out from Spark's progress at which moment the source had nothing that is not processed by now."""

    def __init__(self, settings: PipelineSettings, logs: SparkLogs) -> None:
        """Call it before the stream starts."""
        self._format, self._logs, self._replayed = settings.source.format, logs, logs.last_planned()
        options = {name.lower(): value for name, value in settings.source.options.items()}
        self._most_files, self._has_byte_limit = options.get("maxfilespertrigger"), "maxbytespertrigger" in options
        self._ends: KafkaEnds | None = None

    def at(self, progress: Mapping[str, Any], query: StreamingQuery | None = None) -> datetime | None:
        """The latest such moment that the JSON of a `StreamingQueryProgress` shows, if any.

        Only the `query` shows the records behind open Kafka transactions.
        """
        if not progress["sources"]:
            return None
        source, moment = progress["sources"][0], datetime.fromisoformat(progress["timestamp"])
        is_idle = source["startOffset"] == source["endOffset"]
        if progress["batchId"] <= self._replayed and not is_idle:
            return None  # its offsets are from before the restart
        if self._format == "kafka":
            self._ends = self._ends or KafkaEnds(query)
            return self._ends.reached(moment, source)
        return moment if is_idle or self._took_all(source) else None

    def _took_all(self, source: Mapping[str, Any]) -> bool:
        if self._format not in (*FILE_FORMATS, "binaryFile", "csv", "text"):
            return shows_no_backlog(source)
        if self._most_files is None or self._has_byte_limit:
            return not self._has_byte_limit
        # After a full batch, Spark may take the rest of its last listing instead of listing again.
        last, log = source["endOffset"]["logOffset"], self._logs.folder / "sources" / "0"
        entries = (log.read_plain(str(number)) for number in range(max(last - 1, 0), last + 1))
        return all(each is not None and len(each.splitlines()) - 1 < int(self._most_files) for each in entries)


class ProgressReporter:
    """Commits the `Completion` of one run of a stream, with the Kafka client of Spark's connector. For one thread.

    A failure is logged, and does not stop the stream.
    """

    def __init__(self, spark: SparkSession, settings: PipelineSettings, logs: SparkLogs) -> None:
        """Call it before the stream starts."""
        self._spark = spark
        self._options, self._caught_up, self._logs = settings.sink.options, CaughtUp(settings, logs), logs
        self._topic, self._is_kafka = str(self._options["topic"]), settings.source.format == "kafka"
        self._interval = None if isinstance(settings.trigger, str) else max(settings.trigger, _IDLE_SECONDS)
        self._producer = hashlib.blake2b(logs.folder.uri.encode(), digest_size=8).hexdigest()
        self._started_at = datetime.now(UTC)
        self._offsets: GroupOffsets | None = None
        self._seen: str | None = None
        """The timestamp of the last progress."""
        self._unknown_since: datetime | None = None
        """The start of the first of the batches that may all have left data unread."""
        self._warned: set[str] = set()
        self._is_announced = False

    def announce(self) -> None:
        """Before the first record is written: let the service know that it has to wait for reports."""
        self._report(None)

    @contextmanager
    def starting(self) -> Iterator[None]:
        """A query that starts inside shows each trigger that finds nothing, if only that can prove that all is read.

        That is so for a source that does not show its backlog, such as Delta Lake, and Kafka shows none in a replayed
        batch. Spark reads the setting once, from the session that lists the query, so a copy of it would not do.
        """
        may_end_with_replay = self._interval is None and self._logs.last_planned() > self._logs.last_committed()
        if self._is_kafka and not may_end_with_replay:
            yield
            return
        with _STARTING:
            conf = self._spark.conf
            former = conf.get(_IDLE_INTERVAL, None)
            conf.set(_IDLE_INTERVAL, "0")
            try:
                yield
            finally:
                if former is None:
                    conf.unset(_IDLE_INTERVAL)
                else:
                    conf.set(_IDLE_INTERVAL, former)

    def follow(self, query: StreamingQuery) -> None:
        """Report what a running stream has completed. Call it about once a second."""
        if (progress := last_progress(query)) and progress["timestamp"] != self._seen:
            self._seen = progress["timestamp"]
            until = None if self._interval is None else self._caught_up.at(progress, query)
            if until is not None or not self._is_announced:  # the batch may have created the topic
                self._report(until)
            if self._interval is not None and not self._is_kafka:
                self._note(datetime.fromisoformat(progress["timestamp"]), is_known=until is not None)

    def _note(self, moment: datetime, *, is_known: bool) -> None:
        self._unknown_since = None if is_known else self._unknown_since or moment
        if self._unknown_since is not None and moment - self._unknown_since >= _PATIENCE:
            self._warn(
                "every batch for a minute may have left data unread, so the prefilter reports no progress, and the "
                "service's joins wait. Unless that is a backlog, shorten the trigger or write to the source less "
                "often, so that some trigger finds nothing new"
            )

    def finish(self, query: StreamingQuery) -> None:
        """After a stream has ended without an error. With `available_now`, it has all that was there at its start."""
        if self._interval is not None:
            return
        if (progress := last_progress(query)) is None or not self._has_read_all(progress):
            self._warn("the run may have left data unread and reports no progress, so the service's joins wait")
        elif not self._is_kafka:
            self._report(self._started_at)
        elif (until := KafkaEnds(query).reached(self._started_at, progress["sources"][0])) is not None:
            self._report(until)
        else:
            self._warn("an open Kafka transaction may hide records, so the service's joins wait for the next run")

    def _has_read_all(self, progress: Mapping[str, Any]) -> bool:
        """A stream also ends without an error if another thread stops it."""
        if self._logs.last_planned() > self._logs.last_committed():
            return False
        if self._is_kafka:
            return all(KafkaEnds().reached(self._started_at, source) for source in progress["sources"])
        return self._caught_up.at(progress) is not None

    def close(self) -> None:
        """Disconnect."""
        if self._offsets is not None:
            self._offsets.close()

    def _report(self, until: datetime | None) -> None:
        group = group_of(self._topic)
        try:
            self._commit(group, until)
            self._is_announced = True
        except Py4JError as error:
            cause = str(getattr(error, "java_exception", error)).splitlines()[0]
            if until is not None or "UnknownTopic" not in cause:  # the first batch may create the topic
                self._warn(
                    f"cannot report progress to the service ({cause}), whose joins may then take a backlog or a stop "
                    f"of the prefilter for silence. That needs the ACL Read on the sink's topic and the group {group}"
                )

    def _commit(self, group: str, until: datetime | None) -> None:
        if self._offsets is None:
            timeouts = {"default.api.timeout.ms": _TIMEOUT_MS, "request.timeout.ms": _TIMEOUT_MS}
            given = {name[6:]: str(it) for name, it in self._options.items() if name.lower()[:6] == "kafka."}
            self._offsets = GroupOffsets(self._spark, self._topic, timeouts | given)
        stored = self._offsets.committed(group)
        former = None if stored is None else Completion.of(*stored)
        if former is not None and former.producer != self._producer:
            self._warn(
                f"a stream with another checkpoint has reported on the topic {self._topic}. If that one still runs, "
                "give each its own topic: the service waits only for whichever has reported last"
            )
        elif former is not None and until is None:
            return
        report = Completion(self._offsets.end(), until, self._interval or 0, self._producer)
        # confluent-kafka writes a NUL after the metadata, and without one reads on into unrelated memory.
        self._offsets.commit(group, report.offset, f"{report.metadata()}\0")

    def _warn(self, message: str) -> None:
        if message[:40] not in self._warned:
            self._warned.add(message[:40])
            _LOG.warning("%s", message)
