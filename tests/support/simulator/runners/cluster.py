"""A Kafka and a Spark session, which several scenarios share."""

import multiprocessing
import os
import tempfile
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.spark.spark_support import configured
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka
from tests.support.spark_session import kafka_connector

_STATE_STORE = "spark.sql.streaming.stateStore"
_SETTINGS = {
    "spark.sql.shuffle.partitions": "2",
    f"{_STATE_STORE}.providerClass": "org.apache.spark.sql.execution.streaming.state.RocksDBStateStoreProvider",
    f"{_STATE_STORE}.rocksdb.changelogCheckpointing.enabled": "true",
}


class Cluster:
    def __init__(self, servers, executor):
        self.servers, self.admin, self._executor = servers, Administrator(servers), executor

    def on_spark(self, function, *arguments):
        """Call a function in the process that has the Spark session."""
        return self._executor.submit(function, *arguments).result()


@contextmanager
def running():
    """Kafka, and Spark in a process of its own."""
    with _kafka() as servers, ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), _start_spark) as process:
        yield Cluster(servers, process)


@contextmanager
def running_with(spark, servers):
    """An existing Kafka, and an existing Spark session of this process that has the Kafka connector."""
    with configured(spark, _SETTINGS), ThreadPoolExecutor(1) as thread:
        yield Cluster(servers, thread)


@contextmanager
def _kafka():
    with tempfile.TemporaryDirectory() as folder, kafka.running(Path(folder)) as servers:
        yield servers


def _start_spark():
    from sardonyx.spark import local_session

    os.environ["SPARK_DIST_CLASSPATH"] = kafka_connector()
    local_session(driver_memory="1g", settings=_SETTINGS)
