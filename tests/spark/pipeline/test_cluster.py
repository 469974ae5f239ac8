"""On a cluster, faults leave the rows of a pipeline equal to those of `sardonyx convert`."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Document
from tests.spark.pipeline.invoices import converted, dump, record, written
from tests.spark.spark_support import drop, in_folder

JAVA = """#!/bin/bash
arguments=("$@")
for at in "${!arguments[@]}"; do
  [ "${arguments[at]}" = --executor-id ] && id=${arguments[at + 1]}
  [ "${arguments[at]}" = --hostname ] && arguments[at + 1]=127.0.0.$((id + 1))
done
EXECUTOR_PID=$$ exec %s "${arguments[@]}"
"""
"""Gives each executor a loopback address of its own, because Spark speculates only on another host."""

CLUSTER = {
    "spark.master": "local-cluster[2,1,1024]",
    "spark.ui.enabled": "false",
    "spark.speculation": "true",
    "spark.speculation.quantile": "0.5",
    "spark.speculation.efficiency.enabled": "false",
    "spark.sql.files.maxPartitionBytes": "200k",
}


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_killed_executor_speculation_ctrl_c_and_a_restart_in_a_folder_and_on_s3(repository, tmp_path):
    from tests.support.servers import s3

    local, copy = tmp_path / "local", tmp_path / "s3"
    drop(local / "in", "dump.xml", dump(2000))
    drop(tmp_path, "s.txt", "/invoice[line]\n")
    drop(tmp_path / "bin", "java", JAVA % shutil.which("java"))
    (tmp_path / "bin" / "java").chmod(0o700)
    with s3.running() as (bucket, settings):
        bucket.put_object(Key="in/dump.xml", Body=dump(2000).encode())
        settings |= CLUSTER | {"spark.executorEnv.JAVA_HOME": str(tmp_path)}
        arguments = [tmp_path, json.dumps(settings), local, f"s3a://{bucket.name}"]
        command = [sys.executable, "-m", "tests.spark.pipeline.cluster_job", *arguments]
        environment = os.environ | {"AWS_EC2_METADATA_DISABLED": "true"}
        with subprocess.Popen(command, cwd=repository, env=environment, start_new_session=True) as job:
            try:
                assert job.wait(1500) == 0
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(job.pid, signal.SIGKILL)
        for file in bucket.objects.all():
            if not file.key.endswith("/"):
                drop((copy / file.key).parent, os.path.basename(file.key), file.get()["Body"].read())
    assert (tmp_path / "faults").read_text().split() == ["kill_executor", "straggle", "press_ctrl_c"] * 2
    tables, broker = converted(local / "in", record="invoice", linked=True), Broker()
    broker.register("1", "/invoice[line]")
    documents = [Document(row["document_id"], record(row["number"])) for row in tables["documents"]]
    for root, uri in ((local, local), (copy, f"s3a://{bucket.name}")):
        report = broker.publish_many([in_folder(f"{uri}/in", each) for each in documents])
        notifications = sorted(each.notification_id for each in report)
        assert written(root / "tables") == written(root / "stream") == tables
        assert sorted(pq.read_table(root / "results")["notification_id"].to_pylist()) == notifications
