"""Pipelines pack small files into few tasks, in any session, which stays as it is."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

pytest.importorskip("pyspark")
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, run_pipeline
from sardonyx.spark.settings.tuning import tuning
from sardonyx.spark.sources.files import FileSource
from tests.spark.spark_support import configured, drop, orders

ARROW_BYTES = "spark.sql.execution.arrow.maxBytesPerBatch"
OPEN_COST = "spark.sql.files.openCostInBytes"


@pytest.mark.parametrize("is_stream", [False, True])
def test_many_small_files_take_one_job_and_give_few_files(spark, tmp_path, monkeypatch, is_stream):
    orders(tmp_path / "in", range(300))
    drop(tmp_path, "s.txt", "/order\n")
    places = {"source": "in", "subscriptions": "s.txt", "sink": "out", **({"checkpoint": "state"} if is_stream else {})}
    settings = PipelineSettings(**{setting: str(tmp_path / name) for setting, name in places.items()})
    scheduler, seen, read = spark.sparkContext._jsc.sc().dagScheduler(), [], FileSource.map

    def all_settings():
        return spark.conf.getAll

    def watched(files, listing, *more):
        seen.append((listing.sparkSession.conf.get(ARROW_BYTES), all_settings()))
        return read(files, listing, *more)

    monkeypatch.setattr(FileSource, "map", watched)
    with configured(spark, {ARROW_BYTES: "1m"}):
        spark.conf.unset(ARROW_BYTES)  # as in a session of the user's
        before, jobs, reports = all_settings(), scheduler.numTotalJobs(), []
        run_pipeline(settings, reports.append, spark)
    assert seen == [("4m", before)]
    assert scheduler.numTotalJobs() - jobs == 1
    assert reports[0].counts["notifications"] == 300
    assert len(list((tmp_path / "out").rglob("*.parquet"))) == 2, "one for each core"


def test_the_settings_of_the_user_win(spark):
    plain = PipelineSettings(source="in", subscriptions="s.txt")
    own = PipelineSettings(source="in", subscriptions="s.txt", spark={OPEN_COST: "1"})
    assert OPEN_COST in tuning(spark, plain)
    with configured(spark, {OPEN_COST: "4194304"}):
        assert OPEN_COST not in tuning(spark, plain)
        assert tuning(spark, own)[OPEN_COST] == "1"


def test_a_pipeline_reads_small_batches_in_a_session_of_the_user(spark):
    rows, settings = "spark.sql.parquet.columnarReaderBatchSize", PipelineSettings(source="in", subscriptions="s.txt")
    with configured(spark, {rows: "4096"}):
        assert rows not in tuning(spark, settings)
        spark.conf.unset(rows)
        assert tuning(spark, settings)[rows] == "32"


def test_workers_that_share_their_imports_draw_different_random_numbers(spark):
    def draw(batches):
        import numpy as np
        import pyarrow as pa

        for _ in batches:
            yield pa.record_batch({"id": [np.random.randint(2**62)]})

    drawn = spark.range(2, numPartitions=2).mapInArrow(draw, "id long")
    assert len(set(drawn.collect())) == 2


def test_spark_connect_is_refused_with_a_remedy():
    session = type("SparkSession", (), {"__module__": "pyspark.sql.connect.session"})()
    with pytest.raises(SettingsError, match=r"needs the JVM of a classic Spark session.*spark-submit"):
        run_pipeline(PipelineSettings(source="in", subscriptions="s.txt"), spark=session)


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(600)
def test_the_api_mode_connect_is_refused_with_a_remedy(tmp_path):
    drop(tmp_path, "s.txt", "/order\n")
    drop(tmp_path, "p.yaml", "spark: {spark.connect.grpc.binding.address: 127.0.0.1}\n")
    command = [sys.executable, "-m", "sardonyx", "run", "--config", "p.yaml", "--source", ".", "-s", "s.txt"]
    environment = os.environ | {"SPARK_API_MODE": "connect", "SPARK_TESTING": "1"}  # the latter for a free port
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert "with SPARK_API_MODE=classic" in done.stderr
