"""The properties of time hold on Spark: in a pipeline, through the prefilter, for the service, and on a site."""

import pytest

from tests.simulation.cases import check_mixes, check_switch, check_together, each_switch
from tests.support.simulator.runners import cluster
from tests.support.simulator.runners.grown import GrownRunner
from tests.support.simulator.runners.prefilter import PrefilterRunner
from tests.support.simulator.runners.site import SiteRunner
from tests.support.simulator.runners.spark import SparkRunner

pytest.importorskip("pyspark")
pytestmark = pytest.mark.timeout(900)

SIZE, SEEDS = 30, 20


@pytest.fixture(scope="module")
def on_shared_session(spark_with_kafka):
    with cluster.running_with(spark_with_kafka) as started:
        yield started


@pytest.fixture(scope="module")
def running():
    with cluster.running() as started:
        yield started


def soak_cases(runner_name, seeds=SEEDS):
    """The switches of the runner's known faults, and the seeds of its mixes."""
    return pytest.mark.parametrize("case", [*each_switch(runner_name), *range(seeds)])


def check_case(runner, case):
    if isinstance(case, int):
        check_mixes(runner, [case], SIZE)
    else:
        check_switch(runner, case, [0], SIZE)


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_small_scenario(on_shared_session, joins_on):
    switches = ("ties", "equal_events", "disorder", "partitions", "lower_bounds", "tied_pauses", "backlogs", "retries")
    check_together(SparkRunner(on_shared_session, joins_on), (*switches, "rules"), 0, SIZE)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("driver")
def test_on_the_driver(running, case):
    check_case(SparkRunner(running, "driver"), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("executors")
def test_on_the_executors(running, case):
    check_case(SparkRunner(running, "executors"), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("prefilter")
def test_through_the_prefilter(running, case):
    check_case(PrefilterRunner(running), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("grown", SEEDS // 2)  # the last deadlines of each wait for the real clock
def test_for_the_service(running, server, case):
    check_case(GrownRunner(running, server), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("site")
def test_on_a_site(running, case):
    check_case(SiteRunner(running), case)
