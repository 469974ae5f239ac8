"""The service with Spark as the runner of its topic. Both run on the real clock, and the world is replayed to them."""

import asyncio
import tempfile
import time
import uuid
from pathlib import Path

from sardonyx.service.clock import Clock
from tests.support.databases import empty_database
from tests.support.simulator.disturbances import Outage
from tests.support.simulator.model import GRACE
from tests.support.simulator.runners import records
from tests.support.simulator.runners.hosting import Host
from tests.support.simulator.runners.protocol import Runner

_STOPPED_SECONDS = GRACE + 15
"""So long an outage stops Spark: long enough for the shorter windows to end."""
_PATIENCE_SECONDS = 180


class GrownRunner(Runner):
    name = "grown"
    has_clock = True
    names_all_documents = False
    unsupported = frozenset({"long_outages", "edits"})

    def __init__(self, cluster, server):
        """`server` is the URL of a PostgreSQL server."""
        self._cluster, self._server = cluster, server

    def run(self, scenario):
        with tempfile.TemporaryDirectory() as folder:
            return asyncio.run(_Run(self._cluster, empty_database(self._server), scenario, Path(folder)).play())


def run_batch(settings):
    """`sardonyx run --service FILE --trigger available_now`, in the process that has the Spark session."""
    from sardonyx.service import ServiceSettings
    from sardonyx.spark import local_session
    from sardonyx.spark.publishing.topics import SparkExecutors
    from tests.support.growing import run_topics

    run_topics(ServiceSettings(**settings), SparkExecutors(local_session().sparkContext))


class _Run:
    """Each input is a partition of one topic."""

    def __init__(self, cluster, store, scenario, folder):
        self._cluster, self._scenario, self._topic = cluster, scenario, uuid.uuid4().hex
        self._host, self._reading = Host(scenario.world, folder, Clock()), None
        self._partitions = {each.name: number for number, each in enumerate(scenario.world.inputs)}
        cluster.admin.create(self._topic, partitions=len(self._partitions))
        streams = {"shop": {"sources": [{"kafka": "main", "topic": self._topic, "runs_on": "spark"}]}}
        self._settings = {"store": store, "streams": streams, "kafka": {"main": cluster.admin.cluster}}

    async def play(self):
        await self._start()
        try:
            await self._host.subscribe(records.SENTINELS)
            for events, restart in records.phases(self._scenario):
                await self._publish(events)
                if restart is not None:
                    await self._stop(restart.is_crash)
                    await self._start()
            deadline = time.monotonic() + _PATIENCE_SECONDS
            while not self._is_complete() and time.monotonic() < deadline:
                await asyncio.sleep(2)
                await self._run_batch()
            return self._host.outcome()
        finally:
            await self._stop()

    async def _start(self):
        (source,) = await self._host.start(**self._settings)
        self._reading = asyncio.create_task(source.run())
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while source.pipeline is None:
                await asyncio.sleep(0.05)

    async def _stop(self, is_crash=False):
        self._reading.cancel()
        await asyncio.wait([self._reading])
        await self._host.stop(is_crash)

    async def _publish(self, events):
        """An outage stops Spark after two thirds of the world, and the rest then waits in Kafka."""
        if self._scenario.all(Outage):
            before = [event for event in events if event.written <= self._scenario.world.end * 2 // 3]
            if 0 < len(before) < len(events):
                self._append(before)
                await self._run_batch()
                self._append(events[len(before) :])
                await asyncio.sleep(_STOPPED_SECONDS)
                events = []
        self._append(events)
        await self._run_batch()
        await asyncio.sleep(1)  # so that a restart finds joined documents to replay

    def _append(self, events):
        records.produce(self._cluster.servers, events, lambda name: (self._topic, self._partitions[name]))

    async def _run_batch(self):
        settings = self._settings | {"broker": self._host.broker}
        await asyncio.to_thread(self._cluster.on_spark, run_batch, settings)

    def _is_complete(self):
        service = self._host.service
        notified = [(each.subscription_id, each.document_id) for each in service.notifications(limit=10**6)]
        letters = self._host.outcome().dead_letters
        return records.is_complete(self._scenario, notified, letters) and not service.deadlines().open
