"""The service behind Spark's prefilter. Both run on the real clock, and the world is replayed to them."""

import asyncio
import tempfile
import uuid
from pathlib import Path

from tests.support.simulator.disturbances import Outage
from tests.support.simulator.model import GRACE
from tests.support.simulator.runners import records
from tests.support.simulator.runners.hosting import RealTimeHost
from tests.support.simulator.runners.protocol import Runner
from tests.support.simulator.runners.spark import run_pipeline
from tests.support.simulator.runners.topics import Topics

_STOPPED_SECONDS = GRACE + 15
"""So long an outage stops the prefilter: long enough for the shorter windows to end."""


class PrefilterRunner(Runner):
    name = "prefilter"
    has_clock = stores_backlog = True
    names_all_documents = False
    unsupported = Runner.unsupported | {"long_outages", "restarts", "edits"}

    def __init__(self, cluster):
        self._cluster = cluster

    def added_events(self, scenario):
        return records.bursts(scenario)

    def run(self, scenario):
        with tempfile.TemporaryDirectory() as folder:
            return asyncio.run(_Run(self._cluster, scenario, Path(folder)).play())


class _Run:
    def __init__(self, cluster, scenario, folder):
        self._cluster, self._scenario, self._folder = cluster, scenario, folder
        self._host, self._topics = RealTimeHost(scenario, folder), Topics(cluster, scenario)
        self._wanted = uuid.uuid4().hex
        cluster.admin.create(self._wanted)

    async def play(self):
        streams = {"shop": {"sources": [{"kafka": "main", "topic": self._wanted, "group": self._wanted}]}}
        (source,) = await self._host.start(streams=streams, kafka={"main": self._cluster.admin.cluster})
        reading = asyncio.create_task(source.run())
        try:
            await self._host.subscribe(records.SENTINELS)
            await self._replay()
            return self._host.outcome()
        finally:
            reading.cancel()
            await asyncio.wait([reading])
            await self._host.stop()

    async def _replay(self):
        """An outage stops the prefilter after two thirds of the world, and the rest then waits in Kafka."""
        events = records.appended(self._scenario)
        if self._scenario.all(Outage):
            before = [event for event in events if event.written <= self._scenario.world.end * 2 // 3]
            await self._catch_up(self._topics.append(before))
            source = self._topics.append(events[len(before) :])
            await asyncio.sleep(_STOPPED_SECONDS)
        else:
            source = self._topics.append(events)
        if self._topics.log.has_open_transaction:
            await self._catch_up(source)
            await asyncio.sleep(_STOPPED_SECONDS)
            self._topics.log.end_transactions()
        await self._catch_up(source)
        await self._host.finish(lambda: self._catch_up(source))

    async def _catch_up(self, source):
        settings = {
            "prefilter": True,
            "source": source,
            "subscriptions": f"sqlite:///{self._folder}/data/sardonyx.db",
            "sink": {
                "format": "kafka",
                "options": {"kafka.bootstrap.servers": self._cluster.servers, "topic": self._wanted},
            },
            "checkpoint": str(self._folder / "state"),
        }
        await asyncio.to_thread(self._cluster.on_spark, run_pipeline, settings)
