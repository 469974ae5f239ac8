"""A stream repeats a task whose Python worker has stopped, and lets a slow task finish."""

import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark")

from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.streams import stuck_tasks
from tests.spark.spark_support import drop, pairs, wait_until


def is_running(process_id):
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return False
    return True


def repetitions(caplog):
    return [message for message in caplog.messages if "has made no progress" in message]


def test_a_pipeline_repeats_the_task_of_a_suspended_worker_and_lets_a_slow_one_finish(
    spark, tmp_path, monkeypatch, caplog
):
    monkeypatch.setattr(stuck_tasks, "STUCK_AFTER_S", 1.5)
    monkeypatch.setattr(stuck_tasks, "POLL_S", 0.1)
    marker = str(tmp_path / "suspended")

    def delayed(text):
        if not os.path.exists(marker):
            Path(marker).write_text(str(os.getpid()))
            os.kill(os.getpid(), signal.SIGSTOP)
        time.sleep(2)  # longer than the first limit
        return text

    spark.udf.register("delayed", delayed)
    drop(tmp_path / "in", "a.json", '{"name": "first", "payload": "<order/>"}')
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/order"}\n')
    settings = PipelineSettings(
        source={"path": str(tmp_path / "in"), "format": "json", "document_id": "delayed(name)"},
        subscriptions=str(tmp_path / "s.jsonl"),
        sink=str(tmp_path / "out"),
        checkpoint=str(tmp_path / "state"),
    )
    run_pipeline(settings, spark=spark)
    assert pairs(read_results(spark, tmp_path / "out")) == {("first", "all")}
    assert repetitions(caplog)
    assert not is_running(int(Path(marker).read_text()))


def test_the_limit_follows_slow_jobs_and_not_stuck_ones(monkeypatch, caplog):
    clock = SimpleNamespace(now=0)
    repeated = []
    monkeypatch.setattr(stuck_tasks, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(stuck_tasks, "repeat_tasks", lambda *_: repeated.append(clock.now) or 1)
    watch = stuck_tasks.StuckTasks(None)

    def repeated_at(seconds, progress):
        """Run a job with a progress for each second, and return the times at which its tasks were repeated."""
        jobs = {}
        repeated.clear()
        for clock.now in range(0, seconds, 10):
            watch._check(jobs, {1: progress(clock.now)})
        watch._check(jobs, {})
        return list(repeated)

    assert repeated_at(3600, lambda second: second // 60) == []
    assert repeated_at(950, lambda _: "stuck") == [300, 900]
    assert repeated_at(320, lambda _: "stuck") == [300]
    assert repeated_at(300 + 410, lambda _: "slow") == [300]
    assert repeated_at(410, lambda _: "slow") == []
    assert len(repetitions(caplog)) == 4


def test_a_session_of_sardonyx_uses_unix_sockets_on_linux(spark):
    in_worker = spark.sparkContext.parallelize([0], 1).map(lambda _: os.environ.get("PYTHON_UNIX_DOMAIN_ENABLED", ""))
    assert (in_worker.first().lower() == "true") == (sys.platform == "linux")


def test_a_worker_whose_unix_socket_is_closed_ends_without_a_traceback():
    variables = {"PYTHON_UNIX_DOMAIN_ENABLED": "true", "PYTHON_WORKER_FACTORY_SOCK_DIR": "/tmp"}
    variables["PYTHON_DAEMON_KILL_WORKER_ON_FLUSH_FAILURE"] = "1"
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [sys.executable, "-m", "sardonyx.spark.jvm.daemon", "pyspark.worker"]
    with subprocess.Popen(command, env=os.environ | variables, **pipes) as daemon:
        address = daemon.stdout.read(int.from_bytes(daemon.stdout.read(4)))
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(address)
            worker = int.from_bytes(connection.recv(4))
        wait_until(lambda: not is_running(worker), 60, "the end of the worker")
        assert daemon.communicate()[1] == b""
