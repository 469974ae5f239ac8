"""The source by which a stream runs batches without documents."""

import pytest

pytest.importorskip("pyspark")

from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.streams.ticks import KEPT_TICKS, Ticks
from sardonyx.system.storage import open_folder


def test_a_batch_survives_that_a_new_tick_deletes_one_of_its_own(spark, tmp_path):
    ticks, counts = Ticks(spark, SparkLogs(open_folder(tmp_path / "state", "checkpoint", spark))), []
    for _ in range(KEPT_TICKS + 1):
        ticks.write()

    def read_after_a_tick(batch, _):
        ticks.write()
        counts.append(batch.count())

    writer = ticks.rows().writeStream.foreachBatch(read_after_a_tick).trigger(availableNow=True)
    writer.start(checkpointLocation=ticks.logs.folder.uri).awaitTermination()
    assert counts == [KEPT_TICKS]


def test_a_checkpoint_whose_last_batch_was_a_tick_can_be_moved(spark, tmp_path):
    def run(name):
        ticks, counts = Ticks(spark, SparkLogs(open_folder(tmp_path / name, "checkpoint", spark))), []
        ticks.write()
        writer = ticks.rows().writeStream.foreachBatch(lambda batch, _: counts.append(batch.count()))
        writer.trigger(availableNow=True).start(checkpointLocation=ticks.logs.folder.uri).awaitTermination()
        return counts

    assert run("state") == [1]
    (tmp_path / "state").rename(tmp_path / "moved")
    assert run("moved") == [2], "under its new path, the first tick is new too"
