"""How many documents of one topic's backlog `sardonyx run --service` publishes while an alert of another one waits."""

from __future__ import annotations

import asyncio
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.service.conftest import soon
from tests.support.databases import empty_database
from tests.support.growing import run_topics
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka, postgresql

from benchmarks.measure import Figure
from sardonyx import Subscription
from sardonyx.kafka.ranges import Range
from sardonyx.service import Service, ServiceSettings
from sardonyx.spark import local_session
from sardonyx.spark.publishing.topic_task import TURN_RECORDS, Outcome, TopicTask
from sardonyx.spark.publishing.topics import SparkExecutors

__all__ = ["run"]

_SLOTS = 2
_SENT_AT_ONCE = 10_000


class _Alerting(SparkExecutors):
    """Sends an alert whenever a turn of the backlog begins, and counts the documents published before it."""

    def __init__(self, admin: Administrator, backlog: int) -> None:
        super().__init__(local_session(_SLOTS).sparkContext)
        self._admin, self._backlog, self._published = admin, backlog, 0
        self._sent_at: int | None = None
        self.waits: list[int] = []
        self.stop = threading.Event()

    def run(self, task: TopicTask, shares: Sequence[Sequence[Range]]) -> list[Outcome]:
        if task.topic == "bulk" and self._sent_at is None:
            self._sent_at = self._published
            self._admin.send("alerts", [(None, "<alert/>")])
        outcomes = super().run(task, shares)
        if task.topic == "bulk":
            self._published += sum(outcome.counts.documents for outcome in outcomes)
        elif self._sent_at is not None:
            self.waits.append(self._published - self._sent_at)
            self._sent_at = None
        if self._published >= self._backlog and self._sent_at is None:
            self.stop.set()
        return outcomes


async def _grant(settings: ServiceSettings) -> None:
    """Let a service subscribe to all documents, and leave its topics to Spark."""
    await (service := Service(settings)).start()
    service.register(Subscription("all", "/*"))
    reading = asyncio.create_task(service.stages.supervisor.run())
    try:
        await soon(lambda: all(runner.pipeline for runner in service.stages.supervisor.runners))
    finally:
        reading.cancel()
        await asyncio.wait([reading])
        await service.close()


def run(full: bool) -> Iterator[Figure]:
    """The backlog has as many partitions as Spark has slots, and all its documents are stored."""
    backlog = 600_000 if full else 60_000
    with (
        tempfile.TemporaryDirectory() as folder,
        kafka.running(Path(folder)) as servers,
        postgresql.running() as server,
    ):
        admin, topics = Administrator(servers), ("bulk", "alerts")
        admin.create(*topics, partitions=_SLOTS)
        streams = {name: {"sources": [{"kafka": "main", "topic": name, "runs_on": "spark"}]} for name in topics}
        settings = ServiceSettings(
            data=Path(folder, "service"), store=empty_database(server), kafka={"main": admin.cluster}, streams=streams
        )
        asyncio.run(_grant(settings))
        for part in range(backlog // _SENT_AT_ONCE):
            admin.send("bulk", [(None, "<bulk/>")] * _SENT_AT_ONCE, partition=part % _SLOTS)
        executors = _Alerting(admin, backlog)
        run_topics(settings, executors, trigger_s=0.2, stop=executors.stop)
    title, longest = f"turns, a backlog of {backlog:,}", max(executors.waits)
    yield Figure(title, "alerts", len(executors.waits), "alerts")
    yield Figure(title, "longest wait of an alert", longest, "documents", details={"waits": executors.waits})
    yield Figure(title, "the same in turns of the backlog", longest / (_SLOTS * TURN_RECORDS), "turns", 1)
