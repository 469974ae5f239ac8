"""The properties of time hold for the engine in process."""

import pytest

from tests.simulation.cases import check_mixes, check_switch, check_together, each_switch, mix
from tests.support.simulator.runners.engine import EngineRunner
from tests.support.simulator.scenario import SWITCHES

SUPPORTED = [switch for switch in SWITCHES if switch not in EngineRunner.unsupported]


@pytest.mark.parametrize("switch", each_switch("engine", SUPPORTED))
def test_one_switch(switch):
    check_switch(EngineRunner(), switch, range(3))


def test_mixes():
    check_mixes(EngineRunner(), range(20))


def test_a_reply_that_a_full_state_has_made_late_leaves_no_false_absence_unmarked():
    check_together(EngineRunner(), mix(45, last="preceded_by"), 45, size=30)


def test_a_full_state_that_forgets_a_tie_warns_of_it():
    check_together(EngineRunner(), mix(325, last="preceded_by"), 325)


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 10_000, 250))
def test_many_mixes(first):
    check_mixes(EngineRunner(), range(first, first + 250))
