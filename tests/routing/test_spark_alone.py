"""Spark and workers do not route the same documents."""

from __future__ import annotations

import pickle
import threading
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

from sardonyx.errors import SettingsError
from sardonyx.routing import Record
from sardonyx.routing.kafka import clients
from sardonyx.routing.kafka.catalog import Catalog
from sardonyx.routing.kafka.status import has_workers
from tests import kafka
from tests.routing.kafka_sites import Sites, until

pytest.importorskip("pyspark")


def test_spark_commits_nothing_while_workers_run(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    from sardonyx.spark.routing import SparkRunner

    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings = sites.settings["a"]
    runner: Any = SparkRunner.__new__(SparkRunner)  # all but Spark
    runner.settings, runner._home, runner._catalog, runner._offsets = settings, tmp_path, Catalog(settings), {}
    runner._stop = threading.Event()
    runner._reader = clients.consumer(settings.cluster(), settings.group)
    runner._connect()
    routed = pickle.dumps(([Record("notifications", b"1", b"{}")], {("here", 0): (1, 1)}))
    with sites.running():
        until(lambda: has_workers(settings), "a worker in its group")
        with pytest.raises(SettingsError, match="are running, too"):
            runner._commit(pa.chunked_array([[routed]]), [], 0)
        with pytest.raises(SettingsError, match="are running, too"):
            runner.run()
    assert sites.read("a") == []
    runner._commit(pa.chunked_array([[routed]]), [], 0)
    assert sites.read("a") == [{}]
    runner._reader.close()
