"""`read` on separate executors, from a folder and from S3, with a killed executor, speculation and a restart."""

from __future__ import annotations

import os
import shutil
import signal
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from pyspark import TaskContext
from pyspark.errors import StreamingQueryException

from sardonyx.spark import local_session, read
from sardonyx.spark.sources.access import direct_storage
from tests.spark.reading.orders import FIELDS, SUBSCRIPTIONS, counted, expected, write_dump, write_inbox, write_table
from tests.spark.spark_support import configured

pytestmark = [pytest.mark.spark, pytest.mark.soak, pytest.mark.timeout(1800)]

ARGUMENTS = {"record": "order", "explode": "lines", "subscriptions": SUBSCRIPTIONS}
SETTINGS = {
    "spark.master": "local-cluster[2,1,1024]",
    "spark.speculation": "true",
    "spark.speculation.quantile": "0.5",
    "spark.speculation.efficiency.enabled": "false",
}
JAVA = """#!/bin/bash
for argument; do
    [ "$previous" = --executor-id ] && host=127.0.0.$((argument + 1))
    [ "$previous" = --hostname ] && argument=$host
    arguments+=("$argument") previous=$argument
done
exec "%s" "${arguments[@]}"
"""
"""Gives each executor its own loopback address, because Spark starts a speculative attempt only on another host."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A function that calls a function in the driver's process, and the bucket."""
    from tests.support.servers import s3

    java = tmp_path_factory.mktemp("java") / "bin" / "java"
    java.parent.mkdir()
    java.write_text(JAVA % (f"{home}/bin/java" if (home := os.environ.get("JAVA_HOME")) else shutil.which("java")))
    java.chmod(0o755)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        with s3.running() as (bucket, settings), ProcessPoolExecutor(1, get_context("spawn")) as driver:
            driver.submit(start, settings | SETTINGS | {"spark.executorEnv.JAVA_HOME": str(java.parents[1])}).result()
            yield (lambda *call: driver.submit(reporting, *call).result()), bucket
            driver.submit(stop).result()


@pytest.fixture(params=["folder", "s3"])
def publish(request, cluster, tmp_path):
    """A function that makes the new files of a folder available, and returns their path."""
    uploaded = set()

    def upload(folder):
        for file in set(filter(Path.is_file, folder.rglob("*"))) - uploaded:
            uploaded.add(file)
            cluster[1].put_object(Key=f"{tmp_path.name}/{file.relative_to(folder)}", Body=file.read_bytes())
        return f"s3a://{cluster[1].name}/{tmp_path.name}"

    return upload if request.param == "s3" else str


def reporting(function, *arguments):
    try:
        return function(*arguments)
    except Exception as error:  # Spark's exceptions cannot be pickled
        raise AssertionError(str(error)) from error


def start(settings):
    local_session(settings=settings)


def stop():
    local_session().stop()


def disturbed(rows, fault, mark):
    """The same rows. The first attempt of the first partition has a fault after its first batch, and creates `mark`."""

    def pass_on(batches):
        for batch in batches:
            yield batch
            if TaskContext.get().partitionId() == 0 and not mark.exists():
                mark.touch()
                if fault == "kill":
                    executor = Path(f"/proc/{os.getppid()}/stat").read_text().rpartition(")")[2].split()[1]
                    assert "CoarseGrainedExecutorBackend" in Path(f"/proc/{executor}/cmdline").read_text()
                    mark.write_text(fault)
                    os.kill(int(executor), signal.SIGKILL)
                    os._exit(1)
                mark.write_text(fault)
                time.sleep(600)  # Spark ends this attempt when the speculative attempt has succeeded
                mark.write_text("no speculation")

    return rows.mapInArrow(pass_on, rows.schema)


def read_with_fault(path, fault, mark):
    spark = local_session()
    assert direct_storage(spark, path, {}) is not None
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "1m", "spark.sql.files.minPartitionNum": "6"}):
        rows = read(path, FIELDS, **ARGUMENTS)
        assert read(f"{path}/dump.xml", FIELDS, record="order").rdd.getNumPartitions() > 1
    return counted(disturbed(rows, fault, mark).collect())


@pytest.mark.parametrize("fault", ["kill", "stall"])
def test_a_batch_with_a_lost_or_slow_executor(cluster, publish, tmp_path, fault):
    inbox = write_inbox(tmp_path / "in", 3)
    write_dump(inbox / "dump.xml", 40_000)
    write_table(inbox / "large.parquet", 25_000)
    found = cluster[0](read_with_fault, path := publish(inbox), fault, tmp_path / "mark")
    assert (tmp_path / "mark").read_text() == fault
    assert found == expected(inbox, **ARGUMENTS, shown_as=path)


def run_stream(path, checkpoint, failing_batch):
    """The rows of each batch. The query fails after it has read `failing_batch`, and before it commits that batch."""
    found = {}

    def write(batch, number):
        found[number] = counted(batch.collect())
        if number == failing_batch:
            raise RuntimeError("the sink is down")

    rows = read(path, FIELDS, **ARGUMENTS, streaming=True, options={"maxFilesPerTrigger": "6"})
    query = rows.writeStream.foreachBatch(write).trigger(availableNow=True).start(checkpointLocation=str(checkpoint))
    if failing_batch is None:
        query.awaitTermination()
    else:
        with pytest.raises(StreamingQueryException, match="the sink is down"):
            query.awaitTermination()
    return found


def test_a_restarted_stream(cluster, publish, tmp_path):
    inbox = write_inbox(tmp_path / "in", 3)
    before = cluster[0](run_stream, publish(inbox), tmp_path / "state", 1)
    write_dump(inbox / "dump.xml", 1000)
    write_dump(inbox / "_late.xml", 10)
    after = cluster[0](run_stream, path := publish(inbox), tmp_path / "state", None)
    assert (list(before), list(after), before[1]) == ([0, 1], [1, 2], after[1])
    assert before[0] + after[1] + after[2] == expected(inbox, **ARGUMENTS, shown_as=path)


def read_through_hadoop(path):
    options = {"fs.s3a.user.agent.prefix": "unknown to PyArrow"}
    assert direct_storage(local_session(), path, options) is None
    return counted(read(path, FIELDS, **ARGUMENTS, options=options).collect())


@pytest.mark.parametrize("publish", ["s3"], indirect=True)
def test_s3_with_settings_that_only_hadoop_has(cluster, publish, tmp_path):
    path = publish(inbox := write_inbox(tmp_path / "in", 3))
    assert cluster[0](read_through_hadoop, path) == expected(inbox, **ARGUMENTS, shown_as=path)
