"""The properties of time hold for the service, with a simulated clock, sources and tenants."""

import pytest

from tests.simulation.cases import check_mixes, check_switch, each_switch
from tests.support.simulator.disturbances import DISTURBANCES
from tests.support.simulator.runners.service import ServiceRunner

SMALL, SEED = 30, 6
"""In the world of this size and seed, each switch can change an answer."""
FEATURES = ("slow_clock", "fast_clock", "derived_streams", "marked_ties", "rules")


@pytest.mark.parametrize("switch", each_switch("service", [*DISTURBANCES, *FEATURES]))
def test_one_switch(switch):
    check_switch(ServiceRunner(), switch, [SEED], SMALL)


def test_mixes():
    check_mixes(ServiceRunner(), range(3), SMALL)


def test_a_crash_moves_no_due_time_of_a_join_that_names_no_stream():
    check_mixes(ServiceRunner(), [436])


def test_a_stream_with_a_slow_clock_keeps_no_quiet_period_of_other_streams():
    check_mixes(ServiceRunner(), [9])


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 500, 20))
def test_many_mixes(first):
    check_mixes(ServiceRunner(), range(first, first + 20))
