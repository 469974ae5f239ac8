"""The properties of time hold for every reader of Kafka: pipelines, users' jobs, the service and sites."""

import pytest

from tests.simulation.cases import check_mixes, check_switch, check_together, each_switch
from tests.support.simulator.runners.cluster import running as running_alone
from tests.support.simulator.runners.cluster import running_with
from tests.support.simulator.runners.grown import GrownRunner
from tests.support.simulator.runners.matching_job import MatchingJobRunner
from tests.support.simulator.runners.prefilter import PrefilterRunner
from tests.support.simulator.runners.publishing_job import PublishingJobRunner
from tests.support.simulator.runners.replay import KafkaRunner
from tests.support.simulator.runners.site import SiteRunner
from tests.support.simulator.runners.spark import SparkRunner

pytest.importorskip("pyspark")
pytestmark = pytest.mark.timeout(900)

SIZE, SEEDS = 30, 20
BACKLOGS = ("unequal_density", "tight_state", "open_transactions")


@pytest.fixture(scope="module")
def on_shared_session(spark_with_kafka, cluster):
    with running_with(spark_with_kafka, cluster[0]) as started:
        yield started


@pytest.fixture(scope="module")
def running():
    with running_alone() as started:
        yield started


def soak_cases(runner_name, seeds=SEEDS):
    """The switches of backlogs and of the runner's known faults, and the seeds of its mixes."""
    return pytest.mark.parametrize("case", [*each_switch(runner_name, BACKLOGS), *range(seeds)])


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


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("kafka", SEEDS // 2)
def test_the_service_reads_kafka(running, case):
    check_case(KafkaRunner(running), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("match-records", SEEDS // 2)
def test_a_job_matches_kafka_records(running, case):
    check_case(MatchingJobRunner(running, names_columns=False), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("match-columns", SEEDS // 2)
def test_a_job_matches_named_columns(running, case):
    check_case(MatchingJobRunner(running, names_columns=True), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("publish-records", SEEDS // 5)
def test_a_job_publishes_kafka_records(running, server, case):
    check_case(PublishingJobRunner(running, server, names_columns=False), case)


@pytest.mark.spark
@pytest.mark.soak
@soak_cases("publish-columns", SEEDS // 5)
def test_a_job_publishes_named_columns(running, server, case):
    check_case(PublishingJobRunner(running, server, names_columns=True), case)
