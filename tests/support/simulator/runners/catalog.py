"""The runners by name."""

from contextlib import contextmanager

from tests.support.servers import postgresql
from tests.support.simulator.runners import cluster
from tests.support.simulator.runners.engine import EngineRunner
from tests.support.simulator.runners.grown import GrownRunner
from tests.support.simulator.runners.prefilter import PrefilterRunner
from tests.support.simulator.runners.service import ServiceRunner
from tests.support.simulator.runners.site import SiteRunner
from tests.support.simulator.runners.spark import SparkRunner

IN_PROCESS = {"engine": EngineRunner, "service": ServiceRunner}
ON_CLUSTER = {
    "driver": lambda running: SparkRunner(running, "driver"),
    "executors": lambda running: SparkRunner(running, "executors"),
    "prefilter": PrefilterRunner,
    "site": SiteRunner,
    "grown": GrownRunner,
}


@contextmanager
def opened(name):
    """A runner, with the servers that it needs."""
    if name in IN_PROCESS:
        yield IN_PROCESS[name]()
    elif name == "grown":
        with cluster.running() as running, postgresql.running() as server:
            yield GrownRunner(running, server)
    else:
        with cluster.running() as running:
            yield ON_CLUSTER[name](running)
