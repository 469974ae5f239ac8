"""The service on the real clock, to which a world is replayed through one Kafka topic."""

import asyncio
import tempfile
import uuid
from pathlib import Path

from tests.support.simulator.disturbances import Outage
from tests.support.simulator.model import GRACE
from tests.support.simulator.runners import records
from tests.support.simulator.runners.hosting import RealTimeHost
from tests.support.simulator.runners.protocol import Runner

_STOPPED_SECONDS = GRACE + 15
"""So long an outage or an open transaction lasts: long enough for the shorter windows to end."""
_PATIENCE_SECONDS = 180


class KafkaRunner(Runner):
    """The service reads the topic itself."""

    name = "kafka"
    has_clock = stores_backlog = True
    names_all_documents = False
    unsupported = Runner.unsupported | {"outages", "long_outages", "edits"}

    def __init__(self, cluster):
        self._cluster = cluster

    def added_events(self, scenario):
        return records.bursts(scenario)

    def run(self, scenario):
        with tempfile.TemporaryDirectory() as folder:
            return asyncio.run(self.replay(scenario, Path(folder)).play())

    def replay(self, scenario, folder):
        return Replay(self._cluster, scenario, folder)


class Replay:
    """Each input is a partition. A subclass lets Spark read the topic, with its own `source` and `run_batch`."""

    def __init__(self, cluster, scenario, folder, **settings):
        self.cluster, self.scenario, self.folder, self.topic = cluster, scenario, folder, uuid.uuid4().hex
        self.host, self._reading = RealTimeHost(scenario, folder), None
        names = [source.name for source in scenario.world.inputs]
        cluster.admin.create(self.topic, partitions=len(names))
        self._log = records.Log(cluster.admin, scenario, lambda name: (self.topic, names.index(name)))
        streams = {"shop": {"sources": [self.source()]}}
        self.settings = settings | {"streams": streams, "kafka": {"main": cluster.admin.cluster}}

    def source(self):
        """The settings of the service's source."""
        return {"kafka": "main", "topic": self.topic, "group": self.topic}

    async def run_batch(self):
        """Publish what is in the topic, unless the service does so itself."""

    async def play(self):
        await self._start()
        try:
            await self.host.subscribe(records.SENTINELS)
            for events, restart in records.phases(self.scenario):
                await self._publish(events)
                if restart is not None:
                    await self._stop(restart.is_crash)
                    await self._start()
            if self._log.has_open_transaction:
                await asyncio.sleep(_STOPPED_SECONDS)
                await self.run_batch()
                await asyncio.sleep(3)
                self._log.end_transactions()
                await self.run_batch()
            await self.host.finish(self.run_batch)
            return self.host.outcome()
        finally:
            await self._stop()

    async def _start(self):
        (self._source,) = await self.host.start(**self.settings)

    async def _read(self):
        """Start the source only after the events are appended: a producer fills the partitions in any order."""
        if self._reading is None:
            self._reading = asyncio.create_task(self._source.run())
        async with asyncio.timeout(_PATIENCE_SECONDS):
            while "store" in self.settings and self._source.pipeline is None:
                await asyncio.sleep(0.05)
        await self.run_batch()

    async def _stop(self, is_crash=False):
        reading, self._reading = self._reading, None
        if reading is not None:
            reading.cancel()
            await asyncio.wait([reading])
        await self.host.stop(is_crash)

    async def _publish(self, events):
        """An outage stops Spark after two thirds of the world, and the rest then waits in Kafka."""
        if self.scenario.all(Outage):
            before = [event for event in events if event.written <= self.scenario.world.end * 2 // 3]
            if 0 < len(before) < len(events):
                self._log.append(before)
                await self._read()
                self._log.append(events[len(before) :])
                await asyncio.sleep(_STOPPED_SECONDS)
                events = []
        self._log.append(events)
        await self._read()
        await asyncio.sleep(1)  # so that a restart finds joined documents to replay
