"""`SparkRunner`: a site whose documents Spark routes, with the same results as `sardonyx.routing.kafka.worker`.

It reads and commits what the workers read and commit, with the offsets in each transaction. So a batch repeated after a
crash is recognised by what was read, a lost checkpoint loses and doubles nothing, and a site can change between both.
With the setting `shards` it is the routing stage, and runs the joins. Without, a `SecondStage` matches beside the
stream while the site has transformations.
"""

from __future__ import annotations

import pickle
import threading
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyspark
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame

from sardonyx.broker import QuietBroker
from sardonyx.errors import SettingsError
from sardonyx.generations import pin, unpin
from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException, TopicPartition, committed
from sardonyx.model import JOIN_FIELDS, DeadLetter, Notification
from sardonyx.routing import Record, Router
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin import shard_status
from sardonyx.routing.kafka.admin.state import has_workers
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch, recreated_error
from sardonyx.routing.kafka.control.plane import Control
from sardonyx.routing.kafka.control.subscriptions import held_by_router
from sardonyx.routing.kafka.control.upstream import Upstream
from sardonyx.routing.kafka.data.dispatcher import Dispatcher
from sardonyx.routing.kafka.data.outbox import Outbox
from sardonyx.routing.kafka.ledger import Ledger, committed_progress, document_offsets
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.topics import require_topics
from sardonyx.routing.records import notification, ordered_by, ordering_headers, refusal
from sardonyx.routing.shards import Handover
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.joins.batch import BatchJoins, only_of_joins
from sardonyx.spark.joins.columns import WitnessColumns
from sardonyx.spark.joins.state_files import oldest_batch
from sardonyx.spark.joins.timing import Timing
from sardonyx.spark.jvm.access import MissingMemberError
from sardonyx.spark.jvm.sessions import start_callback_server
from sardonyx.spark.portability import Py4JError, require_classic
from sardonyx.spark.session import local_session
from sardonyx.spark.sinks.kafka import checkpoint_id
from sardonyx.spark.sites.batch_limits import BatchLimits
from sardonyx.spark.sites.checkpoint import SiteCheckpoint
from sardonyx.spark.sites.indexes import LatestHistory, LatestIndex
from sardonyx.spark.sites.offsets import GroupOffsets
from sardonyx.spark.sites.progress import Offsets, SiteProgress
from sardonyx.spark.sites.second_stage import SecondStage
from sardonyx.spark.sites.sources import Input, find_inputs, may_hide_documents, read_stream
from sardonyx.spark.sites.task import DOCUMENT_COLUMNS, ROUTED, RouteTask
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.streams import upgrade
from sardonyx.spark.streams.idle import IdleTime
from sardonyx.spark.streams.stuck_tasks import StuckTasks
from sardonyx.spark.streams.ticks import Ticks
from sardonyx.system.locations import is_remote
from sardonyx.system.storage import open_folder

__all__ = ["SparkRunner"]

AT_ONCE = 20_000
"""Most documents of a batch and source."""
AT_ONCE_BYTES = 64 * 1024 * 1024
"""About the most bytes of one transaction, and of the documents that are joined at once. They pass the driver, whose
JVM holds some five copies. `BatchLimits` lowers both limits as needed."""
POLL_S = 0.2
"""How often to look whether it is to stop."""
REFRESH_S = 60.0
"""How often an idle site commits its offsets again, since Kafka drops those of a group without members."""

_STRANGERS = (KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION, KafkaError.FENCED_INSTANCE_ID)
"""What Kafka says if `group.instance.id` names a worker that is there."""

CONNECTOR = {
    "spark.jars.packages": f"org.apache.spark:spark-sql-kafka-0-10_2.13:{pyspark.__version__}",
    # PySpark has them already.
    "spark.jars.excludes": "org.apache.hadoop:hadoop-client-runtime,org.apache.hadoop:hadoop-client-api",
    # `AT_ONCE_BYTES` bounds results. A batch that failed for their size would be repeated forever.
    "spark.driver.maxResultSize": "0",
    # Results are documents: larger ones than this take a way round through Spark's store of blocks.
    "spark.task.maxDirectResultSize": "100m",
    # Writing a batch to disk would otherwise keep its last hundred blocks of 4 MB on the heap, in each task.
    "spark.serializer.objectStreamReset": "4",
    # Python works on documents while Spark reads the next ones, and they fit into the processor's cache.
    "spark.sql.execution.arrow.maxRecordsPerBatch": "1000",
}
"""Spark's source for Kafka, which PySpark does not bring along, and how documents travel between its processes."""


class SparkRunner:
    """Runs a site on Spark, joins included; `run` returns when `stop` is called, or raises what cannot be mended."""

    def __init__(self, settings: SiteSettings, checkpoint: str | Path, trigger_s: float = 1.0) -> None:
        """`checkpoint` is the path or URI of a folder, `trigger_s` the time between batches in seconds.

        Raises `SettingsError` on Spark Connect, for a URI that Spark cannot open, and for the folder of another site
        or stream. Raises `GenerationError` for the checkpoint of a newer release.
        """
        require_classic("a site on Spark")
        self.settings = settings
        self._routed = Progress()
        self._matched_before: Counter[str] = Counter()
        """What the second stage had written when this runner began."""
        spark = local_session(settings=CONNECTOR) if isinstance(checkpoint, str) and is_remote(checkpoint) else None
        self._home = open_folder(checkpoint, "the checkpoint of a site", spark, exclusive=True)
        upgrade.check_format(self._home)
        self._checkpoint = SiteCheckpoint(self._home, settings)
        if not upgrade.is_site_without_record(self._home, settings.topic("documents")):
            self._checkpoint.check_not_foreign()
        self._catalog = Catalog(settings)
        self._trigger_s = trigger_s
        self._stop = threading.Event()
        self._spark = spark or local_session(settings=CONNECTOR)
        self._query: Any = None
        broker = settings.for_broker()
        self._population = QuietBroker(broker)
        self._router = Router(settings.site, settings.sites, QuietBroker(broker))
        subscriptions = held_by_router(settings, self._router.broker, self._population)
        self._control = Control(
            settings, self._router, subscriptions=subscriptions, progress=partial(committed_progress, settings)
        )
        second = SecondStage(self._spark, settings, self._router.broker, subscriptions.versions)
        self._history = LatestHistory(self._spark, subscriptions.versions)
        self._dispatcher = Dispatcher(settings, subscriptions, lambda: True, second.match)
        brokers = {"here": self._router.broker, "wanted": self._router.wanted, "population": self._population}
        self._indexes = {name: LatestIndex(one, self._home / name, settings.limits) for name, one in brokers.items()}
        self._join_settings = broker.joins
        self._joins = BatchJoins(self._home / "population", self._home, broker.joins, settings.limits)
        self._join_columns = WitnessColumns("payload", "document_id", "stream", "timestamp", "local_time")
        self._stuck_tasks = StuckTasks(self._spark)
        self._upstream = Upstream(settings, self._control.reports, self._control.sources)
        self._input_progress = SiteProgress(settings, self._upstream)
        self._inputs: list[Input] = []
        self._offsets: dict[str, dict[int, int]] = {}
        """By site and partition the next offset to route, as in `RouteTask.positions`."""
        self._handling = threading.Lock()
        """Held during a batch: stopping a query does not interrupt its Python callback."""
        self._failure: SettingsError | KafkaException | None = None
        """Why a batch failed; Spark would bury it in its query plan."""

    @property
    def progress(self) -> Progress:
        """What was committed since the site exists; with `shards`, without what their workers write."""
        return self._routed.moved({}, self._matched_before + self._dispatcher.counts)

    @property
    def lag(self) -> Mapping[str, int]:
        """How many records wait, `here` and at each neighbour, as of the last batch, and for the second stage."""
        progress = None if self._query is None else self._query.lastProgress
        sources = () if progress is None else progress["sources"]
        behind = (float(source["metrics"].get("avgOffsetsBehindLatest", 0)) for source in sources)
        unread = {one.site: round(mean * one.partitions) for one, mean in zip(self._inputs, behind, strict=False)}
        return {**unread, **self._dispatcher.lag}

    def stop(self) -> None:
        """End after the batch in hand, or undo it."""
        self._stop.set()

    def run(self) -> None:
        """Route documents until `stop` is called. Raises `SettingsError`, `KafkaException` and Spark's errors."""
        require_topics(self.settings)
        self._wait_until_alone()
        timeout_s = clients.transaction_timeout_ms(self.settings.cluster()) / 1000
        self._limits = BatchLimits(AT_ONCE, AT_ONCE_BYTES, timeout_s)
        self._reader = clients.consumer(self.settings.cluster(), self.settings.group)
        try:
            self._open_spark_sockets()
            self._control.lead_on_spark(self._trigger_s)
            self._control.start()
            self._dispatcher.start()
            if self.settings.shards is None:
                self._matched_before = shard_status.written(self.settings)
            while not self._stop.is_set():
                if (reason := self._stream()) is not None:
                    clients.LOG.warning("%s: %s; restarting from the committed offsets", self.settings.site, reason)
        except Py4JError, PySparkException, OSError:
            # Whoever stops this may stop Spark at the same time; what is not committed is routed next time.
            if not self._stop.is_set():
                raise
        finally:
            self._dispatcher.close()
            self._control.close()
            self._upstream.close()
            self._reader.close()

    def _open_spark_sockets(self) -> None:
        """Py4J's callback server and PySpark's accumulator server use `select`, which needs descriptors below 1,024.

        The Kafka clients of many neighbours take all of these, so Spark goes first; its first Python task connects.
        """
        try:
            start_callback_server(self._spark.sparkContext)
        except MissingMemberError as error:
            clients.LOG.warning("a site with many neighbours may fail to start, because %s", error)
        with described("starting a Python worker", self._spark):
            self._spark.range(0, 1, 1, 1).mapInArrow(for_workers(lambda batches: batches), "id long").collect()

    def _stream(self) -> str | None:
        """Run one streaming query; returns the reason if another one has to follow."""
        self._connect()
        self._dispatcher.begin()
        self._home.invalidate()  # the runner that is fenced now may have written
        self._upgrade_checkpoint()
        watches = [TopicWatch(self._catalog, self.settings.own_topics())]
        watches += [TopicWatch(self._catalog, [one.topic], one.neighbour) for one in self._inputs[1:]]
        first_batch, starts = self._resume()
        folder = self._checkpoint.begin(first_batch, {one.name: offsets for one, offsets in starts.items()})
        ended, resized, size = threading.Event(), threading.Event(), self._limits.documents
        self._idle = IdleTime(Ticks(self._spark, SparkLogs(folder)), self._home, self._join_settings)
        writer = self._idle.ticks.beside(read_stream(self._spark, self.settings, starts, size)).writeStream
        writer = writer.foreachBatch(partial(self._on_batch, first_batch, ended, resized))
        writer = writer.option("checkpointLocation", folder.uri)
        # Smaller batches come more often, so that a long trigger does not lower the throughput.
        trigger_s = max(self._trigger_s * size / AT_ONCE, min(self._trigger_s, 1.0))
        self._query = writer.trigger(processingTime=f"{round(trigger_s * 1000)} milliseconds").start()
        clients.LOG.info("%s: routing documents on Spark", self.settings.site)
        try:
            while not self._stop.is_set() and not self._query.awaitTermination(POLL_S):
                self._control.check()
                self._dispatcher.check()
                if topics := [topic for watch in watches for topic in watch.recreated()]:
                    return f"the topic {', '.join(topics)} was deleted and re-created"
                if resized.is_set():
                    return f"batches now take {self._limits.documents:,} documents, to suit their size and Kafka's rate"
                if not self._tend():
                    return self._recoverable()
        except PySparkException:
            if self._stop.is_set() or (reason := self._recoverable()) is None:
                raise
            return reason
        finally:
            ended.set()
            self._idle.close()
            self._query.stop()
            with self._handling:
                self._failure = None
            if resized.is_set():
                with suppress(OSError):
                    folder.delete_tree()
        self.stop()  # also if the owner of the session has stopped the query
        return None

    def _connect(self) -> None:
        """Abort what a former runner left open, and load what was committed, by Spark or by workers."""
        self._outbox = Outbox(self.settings, [f"{self.settings.group}-spark"], self._dispatcher.partitions)
        self._inputs = find_inputs(self.settings, self._catalog)
        # Before anything else reads them, so that no change goes unnoticed.
        topics = map(self.settings.topic, ("documents", "links"))
        self._group = GroupOffsets(self._reader, {topic: clients.partitions(self._reader, topic) for topic in topics})
        self._ledger = Ledger(self.settings, self._reader)
        self._routed = self._ledger.total()
        self._refresh_at = time.monotonic() + REFRESH_S

    def _tend(self) -> bool:
        """Unless a batch is running, tend the dispatcher and refresh the offsets if due; False if that failed."""
        if not self._handling.acquire(blocking=False):
            return True
        try:
            if self._failure is None:
                self._dispatcher.tend()
                self._commit(pa.chunked_array([], pa.binary()), [], None)
        except KafkaException as error:
            self._failure = error
            return False
        finally:
            self._handling.release()
        return True

    def _upgrade_checkpoint(self) -> None:
        """Bring the checkpoint to the current format, once no other runner writes to it."""
        if upgrade.is_site_without_record(self._home, self.settings.topic("documents")):
            inputs = [upgrade.SiteInput(one.name, one.topic, self._routed_offsets(one)) for one in self._inputs]
            last_in_kafka = self._routed.batches.get(checkpoint_id(self._home), -1)
            self._checkpoint.detach(*upgrade.site_position(self._home, inputs, last_in_kafka))
        upgrade.upgrade(self._home, self._home / "population", self.settings.limits, marks_new=True)

    def _position(self) -> tuple[int, dict[str, dict[int, int]]]:
        return self._checkpoint.position(self._routed.batches)

    def _routed_offsets(self, one: Input) -> dict[int, int]:
        """How far Kafka has committed the routing of an input."""
        if one.neighbour is None:
            return document_offsets(committed(self._reader, one.topic, range(one.partitions)), one.topic_id)
        return dict(clients.positions_of(one.name, self._routed.positions))

    def _resume(self) -> tuple[int, dict[Input, dict[int, int]]]:
        """Set where routing continues; returns the next batch number, and the offsets that Spark reads from."""
        first_batch, checkpointed = self._position()

        def start(one: Input) -> dict[int, int]:
            routed = self._routed_offsets(one)
            read = checkpointed.get(one.name, {})
            # Spark has also passed the transaction markers after the last record.
            routed |= {number: max(offset, routed.get(number, 0)) for number, offset in read.items()}
            routed = self._offsets[one.site] = one.resume(self.settings, routed)
            if not self._has_joins():
                return dict(routed)
            # Joins catch up on what workers have routed meanwhile.
            oldest = one.resume(self.settings, {})
            if read:  # also in partitions that were added since
                read = dict.fromkeys(oldest, 0) | read
            if any(read.get(number, offset) < offset for number, offset in oldest.items()):
                clients.LOG.warning("%s: joins miss the records that were deleted since Spark last ran", one.topic)
            return {number: max(oldest[number], min(read.get(number, end), end)) for number, end in routed.items()}

        return first_batch, dict(zip(self._inputs, clients.concurrently(start, self._inputs), strict=True))

    def _recoverable(self) -> str | None:
        """Why the query failed, if a new one can go on. Raises the error of a batch that is not such a case."""
        failure = self._failure
        if isinstance(failure, KafkaException):
            error = failure.args[0]
            if not error.fatal() and error.code() not in clients.FENCED:  # two runners would fence each other forever
                return str(error.str())
        if failure is not None:
            raise failure
        _, read = self._position()
        for before, now in zip(self._inputs, find_inputs(self.settings, self._catalog), strict=True):
            if before.topic_id != now.topic_id:
                return f"the topic {now.topic} was deleted and re-created"
            oldest = now.resume(self.settings, {})
            if any(offset < oldest[number] for number, offset in read.get(now.name, {}).items()):
                return f"retention deleted unread records of {now.topic}"
        return None

    def _has_joins(self) -> bool:
        return bool(self._control.joins) or oldest_batch(self._home) is not None

    def _on_batch(
        self, first_batch: int, ended: threading.Event, resized: threading.Event, batch: DataFrame, number: int
    ) -> None:
        with self._handling, described("routing documents", self._spark), self._stuck_tasks.watching():
            if resized.is_set():
                return
            if ended.is_set() or self._failure is not None:
                raise InterruptedError("the query is being stopped")  # returning would let Spark commit the batch
            try:
                timing = self._idle.timing(is_tick=self._idle.ticks.is_alone(number), has_clock=True)
                starts, ends = self._ends(number - 1), self._ends(number)
                if has_joins := self._has_joins():
                    # The reports of neighbours cover the transactions on their links.
                    hidden = self._inputs[:1] if may_hide_documents(self._spark) else ()
                    progress = self._input_progress.report(starts, ends, self._limits.documents, hidden)
                    timing = timing._replace(progress=progress)
                if self._handle(batch, first_batch + number, number, timing if has_joins else None, starts, ends):
                    # Failing the batch would do too, but Spark would log it as an error.
                    self._checkpoint.detach(*self._position())
                    resized.set()
            except (SettingsError, KafkaException) as error:
                self._failure = error
                raise

    def _ends(self, number: int) -> Offsets:
        """The offsets after a batch of the running query."""
        return dict(zip(self._inputs, self._checkpoint.ends(number), strict=True))

    def _confirm_inputs(self) -> None:
        """Raise `KafkaException` unless what was just read is from the topics that the offsets belong to."""
        asked = {one: self._catalog.request([one.topic], one.neighbour)[one.topic] for one in self._inputs}
        for one, found in asked.items():
            if str(found.result().topic_id) != one.topic_id:
                raise recreated_error([one.topic])

    def _handle(
        self, batch: DataFrame, batch_id: int, number: int, timing: Timing | None, starts: Offsets, ends: Offsets
    ) -> bool:
        """Route a batch and commit all that comes of it, unless that was done before.

        `number` is the batch's number in its query, and `timing` is None without joins. Returns whether batches need
        another size; the batch may then be unfinished.
        """
        self._dispatcher.tend()
        has_joins, moved = timing is not None, ends if number == 0 or ends != starts else None
        taken = [sum(ends[one].values()) - sum(starts[one].values()) for one in ends]
        unrouted, routed_bytes = sum(self._unrouted(ends)), 0
        if has_joins:
            batch = batch.persist(pyspark.StorageLevel.DISK_ONLY)
        try:
            while True:
                task = self._task(ends, has_joins=has_joins)
                route = logging_on_driver(task.records, self._spark) if task.limits.repair else task.records
                routed, sizes, *earliest = batch.mapInArrow(for_workers(route), ROUTED).toArrow().columns
                self._confirm_inputs()
                streams, times_us = (pc.list_flatten(each).to_pylist() for each in earliest)
                self._input_progress.note_documents(zip(streams, times_us, strict=True))
                input_bytes, joined = sum(sizes.to_pylist()), list[Record]()
                is_whole = routed.null_count == 0 and self._limits.may_join(input_bytes)
                if timing is not None and is_whole:
                    progress = [*timing.progress, *self._input_progress.replays()]
                    joined = self._joined(batch, batch_id, task, timing._replace(progress=progress))
                last_id, last_ends = (batch_id, moved) if is_whole else (None, None)
                joined_bytes = sum(len(record.value) for record in joined)
                with self._limits.transaction(routed.nbytes + joined_bytes):
                    self._commit(routed.drop_null(), joined, last_id, task.handover, last_ends)
                if is_whole:
                    # Only now: a batch that Kafka has not committed is not repeated, so its deadlines must tick again.
                    self._idle.note(self._joins.times if has_joins else None)
                routed_bytes += routed.nbytes
                done = unrouted - sum(self._unrouted(ends))
                output_bytes = joined_bytes + (routed_bytes * sum(taken) // done if done else 0)
                # The first batches of a query may seem light, because the former query has routed their documents.
                is_resized = self._limits.resize(max(taken), input_bytes, output_bytes, may_grow=number >= 2)
                if is_whole or is_resized:
                    return is_resized
        finally:
            if has_joins:
                batch.unpersist()

    def _unrouted(self, ends: Offsets) -> list[int]:
        """How many offsets of each partition are still to be routed before these ends."""
        return [max(0, end - self._offsets[one.site].get(part, 0)) for one in ends for part, end in ends[one].items()]

    def _task(self, ends: Offsets, *, has_joins: bool) -> RouteTask:
        busy_partitions = sum(count > 1 for count in self._unrouted(ends))  # the last offset may be a commit marker
        handover = self._dispatcher.handover()
        stale = self._control.liveness.stale()  # first: the index must have what the heartbeats vouch for
        watermarks = self._control.liveness.watermarks()
        return RouteTask(
            site=self.settings.site,
            links=self.settings.links,
            here=self._indexes["here"].shipped().reference() if handover is None else None,
            wanted=self._indexes["wanted"].shipped().reference(),
            limits=self.settings.limits,
            notification_ids=self._population.notification_ids.rule,
            room=max(1, self._limits.transaction_bytes // max(1, busy_partitions)),
            sources=dict(self._control.sources),
            needs=dict(self._router.needs),
            positions={site: dict(offsets) for site, offsets in self._offsets.items()},
            handover=handover,
            key_is_id=self.settings.key_is_id,
            topic_id=self._inputs[0].topic_id,
            joins=self._join_settings if has_joins else None,
            stale=stale,
            watermarks=watermarks,
            # Last: these must have every change that the indexes have.
            withdrawn_at=self._router.table.withdrawn_at,
            history=self._history.shipped() if handover is None else None,
        )

    def _joined(self, batch: DataFrame, batch_id: int, task: RouteTask, timing: Timing) -> list[Record]:
        """What joins say of a batch."""
        index = self._indexes["population"].shipped()
        generation = pin(self._home / "population", self._home, batch_id)
        if index.generation != generation:  # the batch is repeated
            index = ShippedIndex(generation, self.settings.limits, transient=True)
        documents = batch.mapInArrow(for_workers(task.documents), DOCUMENT_COLUMNS)
        ids = self._population.notification_ids
        joined = self._joins.joined(documents, batch_id, index, self._join_columns, timing, ids)
        rows = only_of_joins(joined).toArrow().to_pylist() if self._joins.has_rows else []
        needed = oldest_batch(self._home)
        unpin(self._home, batch_id if needed is None else needed)
        return [_record(row) for row in rows]

    def _commit(
        self, routed: pa.ChunkedArray, joined: list[Record], batch_id: int | None, handover: Handover | None = None,
        ends: Offsets | None = None,
    ) -> None:  # fmt: skip
        """Write what `RouteTask.records` has returned, and how far that is; `batch_id` if it ends the batch.

        The `ends` of a batch are past the markers of transactions, as the offsets in reports of progress are.
        """
        if not (len(routed) or joined or ends) and time.monotonic() < self._refresh_at:
            return
        counts: Counter[str] = Counter()
        read = {site: dict(offsets) for site, offsets in self._offsets.items()}
        records: list[Record] = []
        for row in routed:
            made, reached = pickle.loads(row.as_buffer())  # noqa: S301  this site's own tasks made it
            for (site, partition), (offset, number) in reached.items():
                counts[f"from {site}"] += number
                read[site][partition] = offset
            records += map(Record._make, made)
        for one, offsets in (ends or {}).items():
            read[one.site] |= {number: max(end, read[one.site].get(number, 0)) for number, end in offsets.items()}
        documents, *links = self._inputs
        positions = {}
        for one in links:
            stored = self._routed.positions.get(one.name, {})
            if moved := {number: end for number, end in read[one.site].items() if end != stored.get(number, 0)}:
                positions[one.name] = moved
        batches = {} if batch_id is None else {checkpoint_id(self._home): batch_id}
        staged: list[TopicPartition] = []

        def places(written: Counter[str]) -> list[TopicPartition]:
            """Of all partitions: those that have not advanced may have expired."""
            here = read[documents.site].items()
            if handover is not None:
                written = written + handover.counts(counts.total(), written)
            steps = [Progress(positions, counts + written, batches), *[Progress()] * (self._ledger.partitions - 1)]
            staged[:] = (TopicPartition(documents.topic, number, end, documents.topic_id) for number, end in here)
            staged.extend(self._ledger.stage(number, step, self._outbox.snapshot) for number, step in enumerate(steps))
            if self._group.have_changed(staged):
                self._check_alone()
                raise KafkaException(KafkaError(KafkaError._STATE, "the offsets of its group were changed meanwhile"))
            return staged

        try:
            self._outbox.commit(records + joined, self._reader, places, self._check_alone)
        except KafkaException as error:
            if error.args[0].code() in _STRANGERS:
                raise self._not_alone() from error
            raise
        self._ledger.accept()
        self._routed = self._ledger.total()
        self._group.accept(staged)
        for one in links:
            if one.name in positions or time.monotonic() >= self._refresh_at:
                self._catalog.tell(one.site, one.topic, read[one.site])
        self._offsets, self._refresh_at = read, time.monotonic() + REFRESH_S

    def _wait_until_alone(self) -> None:
        """Refuse to start beside workers, before fencing their producer. Dead ones leave when their session ends."""
        session_s = int(self.settings.cluster().get("session.timeout.ms", clients.SESSION_TIMEOUT_MS)) / 1000
        deadline = time.monotonic() + session_s + 1
        while has_workers(self.settings):
            if time.monotonic() > deadline or self._stop.wait(1):
                raise self._not_alone()

    def _check_alone(self) -> None:
        """Raise `SettingsError` if workers route the same documents.

        Kafka takes positions in a transaction from those who are no members of a group, too. Workers that join after
        this look wait for the transaction before they begin.
        """
        if has_workers(self.settings):
            raise self._not_alone()

    def _not_alone(self) -> SettingsError:
        return SettingsError(
            f"workers of {self.settings.site} are running, too, or were killed a moment ago, or Kafka cannot tell: "
            "let either them or Spark route its documents"
        )


def _record(row: Mapping[str, Any]) -> Record:
    """A row of `schemas.JOINED_IN_FULL` as a record, as `Router.route` makes them.

    Its documents may have different keys, or there is none, so the notifications of each subscription stay in order.
    """
    about = {name: row[name] for name in ("document_id", "subscription_id")}
    if row["error"] is not None:
        return refusal(DeadLetter(**row["error"], **about))
    made = {name: row[name] for name in ("notification_id", "result", *JOIN_FIELDS)}
    made["due"] = row["due"] and row["due"].astimezone(UTC)
    news = Notification(**about, **made, documents=tuple(row["document_ids"] or ()))
    return notification(news, ordering_headers(ordered_by(news.subscription_id.encode())))
