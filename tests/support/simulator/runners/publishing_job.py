"""A user's own Spark job that reads Kafka, and publishes into the service's store with `publish_each_batch`."""

import asyncio
import re
from contextlib import closing
from dataclasses import replace

import yaml

from tests.support.databases import empty_database
from tests.support.simulator.runners import records
from tests.support.simulator.runners.grown import GrownRunner
from tests.support.simulator.runners.replay import Replay
from tests.support.simulator.runners.topics import read_stream, source_options


class PublishingJobRunner(GrownRunner):
    def __init__(self, cluster, server, names_columns=False):
        """A job that `names_columns` gives `payload` and `document_id`, but no `timestamp`. It has only one stream."""
        super().__init__(cluster, server)
        self.name, self._names_columns = "publish-columns" if names_columns else "publish-records", names_columns
        if names_columns:
            self.unsupported |= {"slow_clock", "fast_clock"}

    def adapted(self, scenario):
        return replace(scenario, world=_in_one_stream(scenario.world)) if self._names_columns else scenario

    def replay(self, scenario, folder):
        return _Replay(self._cluster, scenario, folder, empty_database(self._server), self._names_columns)


def _in_one_stream(world):
    return replace(
        world,
        inputs=tuple(replace(source, streams=("shop",)) for source in world.inputs),
        events=tuple(replace(event, stream="shop") for event in world.events),
        queries=tuple(
            replace(query, text=re.sub(r"\b(depot|hosts)/", "shop/", query.text), stream=query.stream and "shop")
            for query in world.queries
        ),
    )


class _Replay(Replay):
    def __init__(self, cluster, scenario, folder, store, names_columns):
        super().__init__(cluster, scenario, folder, store=store)
        self._names_columns = names_columns
        if names_columns:  # a stream with `timestamps` ignores the times of the records
            del self.host.broker["joins"]["timestamps"]
        (folder / "service.yaml").write_text(yaml.safe_dump(self.settings | {"broker": self.host.broker}))

    def source(self):
        return {"pipeline": "job"}

    async def run_batch(self):
        size = records.batch_size(self.scenario, records.appended(self.scenario))
        options = source_options(self.cluster.servers, [self.topic], size)
        await asyncio.to_thread(self.cluster.on_spark, _run_job, self.folder, options, self._names_columns)


def _run_job(folder, options, names_columns):
    from sardonyx.spark import publish_each_batch

    documents, columns = read_stream(options), {}
    if names_columns:
        documents = documents.selectExpr("*", "value AS xml", "string(key) AS id")
        columns = {"payload": "xml", "document_id": "id"}
    publish = publish_each_batch(folder / "service.yaml", "job", **columns)
    writer = documents.writeStream.foreachBatch(publish).option("checkpointLocation", str(folder / "state"))
    # The JVM keeps the function alive, so the connections of all runs would add up to PostgreSQL's limit.
    with closing(publish._driver):
        publish.follow(writer.trigger(availableNow=True).start())
