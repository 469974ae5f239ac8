"""Joins wait for the records that overlapping Kafka transactions hide from a complete batch of Spark."""

from contextlib import aclosing
from unittest.mock import Mock

import pytest

from sardonyx.kafka.ranges import Extent
from sardonyx.model import to_microseconds
from sardonyx.service.sources.pipelines import PipelineSource
from sardonyx.spark.publishing import topics
from sardonyx.store import tables
from sardonyx.store.pipelines import Key, Options, Run, load
from sardonyx.store.service import pipelines
from tests.service.deadlines.conftest import at, order, ship
from tests.service.deadlines.inputs import kinds
from tests.service.scripted_sources import Given

KEY = Key("topic", "shop")


class PolledPipeline(PipelineSource):
    """Follows a topic on Spark, with one look at the store in each poll."""

    def __init__(self, context):
        async def start():
            return pipelines.Start("id", {0: 0}, has_lost=False)

        super().__init__(context, Options(group="group"), start)

    async def batches(self):
        async with aclosing(super().batches()) as batches:
            async for batch in batches:
                yield batch
                if batch.produced_until is not None:
                    self.lag_seconds = (self._shared.clock.now() - batch.produced_until).total_seconds()
                    return


@pytest.fixture
def trigger(rig, monkeypatch):
    """Does the work of Spark: stores the visible documents, and reports with the driver's rule for offsets."""
    monkeypatch.setattr(pipelines, "_PAGE_ROWS", 1)
    service = rig.start(streams={"shop": {"sources": [Given(label="topic", make=PolledPipeline, interval=5)]}})
    (runner,), store = service.stages.supervisor.runners, service.store
    rig.subscribe()
    rig.run(runner.open())
    pipelines.grant(store, KEY, Options(group="group"))
    run = Run.begin(store, KEY)
    driver = topics._Loop(Mock(store=store), topics.Topic(KEY, None, "topic", ""), None, None, 1, 1, None, False)

    def trigger(*documents, visible_end, high_watermark):
        queued = {**KEY._asdict(), "batch": load(store, KEY).batches + 1}
        for document in documents:
            with store.writing() as connection:
                fields = {name: getattr(document, name) for name in ("document_id", "stream", "timestamp")}
                stored = tables.document.insert().values(**fields, payload=document.payload.encode())
                number = connection.scalar(stored.returning(tables.document.c.number))
                row = {**queued, "document": number, "time_us": to_microseconds(document.timestamp)}
                connection.execute(tables.pipeline_document.insert(), row)
        extent = Extent("id", [], {0: high_watermark})
        if until := driver._completed_until(rig.clock.now(), extent, {0: visible_end}):
            run.report(store, ends_batch=True, completed_until=until)
            rig.run(runner.read())
        rig.idle(1)
        return next(runner.progress(rig.clock.now())).inputs[0]

    return trigger


def test_a_replay_waits_for_the_replies_behind_an_overlapping_transaction(rig, trigger):
    trigger(order(1), order(2), visible_end=2, high_watermark=4)
    trigger(order(3, 1000), order(4, 1001), visible_end=4, high_watermark=6)
    trigger(ship(1, 5), ship(3, 1005), visible_end=6, high_watermark=8)
    for end in (8, 10):
        trigger(visible_end=end, high_watermark=end + 2)
    assert (rig.absent(), kinds(rig)) == (["o2"], [])
    progress = trigger(order(5, 2000), order(6, 2001), visible_end=14, high_watermark=14)
    assert progress.largest_us == to_microseconds(at(2000))
