"""The runners by name."""

from contextlib import contextmanager
from functools import partial

from tests.support.servers import postgresql
from tests.support.simulator.runners import cluster
from tests.support.simulator.runners.command import CommandRunner
from tests.support.simulator.runners.engine import EngineRunner
from tests.support.simulator.runners.grown import GrownRunner
from tests.support.simulator.runners.matching_job import MatchingJobRunner
from tests.support.simulator.runners.prefilter import PrefilterRunner
from tests.support.simulator.runners.publishing_job import PublishingJobRunner
from tests.support.simulator.runners.replay import KafkaRunner
from tests.support.simulator.runners.service import ServiceRunner
from tests.support.simulator.runners.site import SiteRunner
from tests.support.simulator.runners.spark import SparkRunner

IN_PROCESS = {"engine": EngineRunner, "match": CommandRunner, "service": ServiceRunner}
ON_CLUSTER = {
    "driver": lambda running: SparkRunner(running, "driver"),
    "executors": lambda running: SparkRunner(running, "executors"),
    "prefilter": PrefilterRunner,
    "site": SiteRunner,
    "kafka": KafkaRunner,
    "match-records": MatchingJobRunner,
    "match-columns": partial(MatchingJobRunner, names_columns=True),
}
WITH_POSTGRESQL = {
    "grown": GrownRunner,
    "publish-records": PublishingJobRunner,
    "publish-columns": partial(PublishingJobRunner, names_columns=True),
}


@contextmanager
def opened(name):
    """A runner, with the servers that it needs."""
    if name in IN_PROCESS:
        yield IN_PROCESS[name]()
    elif name in WITH_POSTGRESQL:
        with cluster.running() as running, postgresql.running() as server:
            yield WITH_POSTGRESQL[name](running, server)
    else:
        with cluster.running() as running:
            yield ON_CLUSTER[name](running)
