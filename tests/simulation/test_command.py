"""The properties of time hold for `sardonyx match`."""

import pytest

from tests.simulation.cases import check_mixes, check_switch, each_switch
from tests.support.simulator.runners.command import CommandRunner


@pytest.mark.parametrize("switch", each_switch("match", ["marked_ties", "preceded_by", "retries"]))
def test_one_switch(switch):
    check_switch(CommandRunner(), switch, [0], 30)


@pytest.mark.soak
def test_many_mixes():
    check_mixes(CommandRunner(), range(250))
