"""Spark repeats a stage whose shuffle files are lost, and the service's settings may have changed by then."""

import asyncio
import json
import os
from pathlib import Path

import pytest

pytest.importorskip("pyspark")

from sardonyx.spark import publish_each_batch
from sardonyx.spark.publishing.row_task import RowTask
from sardonyx.store import pipelines
from sardonyx.store.service.pipelines import Start, grant
from tests.service.pipelines.services import KEY, Services, streams


@pytest.mark.soak
@pytest.mark.parametrize(
    ("is_lost", "options", "replays"), [(True, {"record": "b"}, 1), (False, {"record": "b"}, 0), (True, {}, 0)]
)
def test_only_a_repeat_under_other_settings_is_reported(
    spark, store_database, tmp_path, monkeypatch, is_lost, options, replays
):
    # Spark tells its Python workers the folders of the block manager.
    folders = spark.sparkContext.parallelize([0], 1).map(lambda _: os.environ["SPARK_LOCAL_DIRS"]).first().split(",")

    def shuffle_files():
        return {file for folder in folders for file in Path(folder).rglob("shuffle_*")}

    def run_after_a_restart(task, rows, run_on=RowTask.run_on):
        services.restart(streams=streams(**options))
        return run_on(task, rows)

    earlier_files = shuffle_files()
    shuffled = spark.sparkContext.parallelize([("1", "<a><b/></a>")], 1).repartition(1)
    shuffled.count()
    if is_lost:
        for file in shuffle_files() - earlier_files:
            file.unlink()

    services = Services(tmp_path, store_database)
    try:
        grant(services.active.store, KEY, pipelines.Options(), Start("topic", {0: 0}, has_lost=False))
        (settings := tmp_path / "service.yaml").write_text(json.dumps({"store": store_database}))
        monkeypatch.setattr(RowTask, "run_on", run_after_a_restart)
        publish = publish_each_batch(settings, "job", payload="xml", document_id="id")
        publish(spark.createDataFrame(shuffled, "id string, xml string"), 0)
        state = pipelines.load(services.active.store, KEY)
        assert (state.counts.documents, state.replays) == (1, replays)
    finally:
        for service in services.all:
            asyncio.run(service.close())
