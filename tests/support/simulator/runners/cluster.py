"""A Kafka and a Spark session, which several scenarios share."""

import multiprocessing
import tempfile
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

_STATE_STORE = "spark.sql.streaming.stateStore"
_SETTINGS = {
    "spark.sql.shuffle.partitions": "2",
    f"{_STATE_STORE}.providerClass": "org.apache.spark.sql.execution.streaming.state.RocksDBStateStoreProvider",
    f"{_STATE_STORE}.rocksdb.changelogCheckpointing.enabled": "true",
}


class Cluster:
    def __init__(self, servers, spark_process):
        self.servers, self.admin, self._spark_process = servers, Administrator(servers), spark_process

    def on_spark(self, function, *arguments):
        """Call a function in the process that has the Spark session."""
        return self._spark_process.submit(function, *arguments).result()


@contextmanager
def running():
    """Spark gets a process of its own, because a JVM that other tests have started lacks the Kafka connector."""
    with (
        tempfile.TemporaryDirectory() as folder,
        kafka.running(Path(folder)) as servers,
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), _start_spark) as process,
    ):
        yield Cluster(servers, process)


def _start_spark():
    from sardonyx.spark import local_session
    from sardonyx.spark.sites.runner import CONNECTOR

    local_session(driver_memory="1g", settings=CONNECTOR | _SETTINGS)
