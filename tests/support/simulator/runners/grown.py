"""The service with Spark as the runner of its topic. Both run on the real clock, and the world is replayed to them."""

import asyncio

from tests.support.databases import empty_database
from tests.support.simulator.runners.replay import KafkaRunner, Replay


class GrownRunner(KafkaRunner):
    name = "grown"
    unsupported = KafkaRunner.unsupported - {"outages"}

    def __init__(self, cluster, server):
        """`server` is the URL of a PostgreSQL server."""
        super().__init__(cluster)
        self._server = server

    def replay(self, scenario, folder):
        return _Replay(self._cluster, scenario, folder, store=empty_database(self._server))


def run_batch(settings):
    """`sardonyx run --service FILE --trigger available_now`, in the process that has the Spark session."""
    from sardonyx.service import ServiceSettings
    from sardonyx.spark import local_session
    from sardonyx.spark.publishing.topics import SparkExecutors
    from tests.support.growing import run_topics

    run_topics(ServiceSettings(**settings), SparkExecutors(local_session().sparkContext))


class _Replay(Replay):
    def source(self):
        return {"kafka": "main", "topic": self.topic, "runs_on": "spark"}

    async def run_batch(self):
        await asyncio.to_thread(self.cluster.on_spark, run_batch, self.settings | {"broker": self.host.broker})
