"""Chooses the switches of the tests, by the table of known faults."""

from random import Random

import pytest

from tests.simulation.known_faults import KNOWN_FAULTS
from tests.support.simulator import scenario
from tests.support.simulator.checking import PropertyError, check

_OFTEN = {"ties": 0.8, "slow_clock": 0.25, "fast_clock": 0.15, "long_outages": 0.1}
"""The share of mixes with a switch, if not half. Skewed clocks and long outages exempt some joins from the checks."""


def each_switch(runner_name, switches):
    """Parameters for a test of single switches. A known fault must fail."""
    faults = {switch: reason for (name, switch), reason in KNOWN_FAULTS.items() if name == runner_name}
    return [
        pytest.param(switch, marks=pytest.mark.xfail(reason=faults[switch], raises=PropertyError, strict=True))
        if switch in faults
        else switch
        for switch in dict.fromkeys([*switches, *faults])
    ]


def check_switch(runner, switch, seeds, size=scenario.SIZE):
    """Play some seeds with one switch, in a world with ties."""
    for seed in seeds:
        made = scenario.generate(seed, {"ties", switch}, size)
        check(made, runner, shrinks=(runner.name, switch) not in KNOWN_FAULTS)


def check_mixes(runner, seeds, size=scenario.SIZE):
    """Play each seed with a random choice of the switches that have no known fault."""
    for seed in seeds:
        random = Random(f"switches {seed}")
        chosen = [switch for switch in scenario.SWITCHES if random.random() < _OFTEN.get(switch, 0.5)]
        check(
            scenario.generate(seed, {each for each in chosen if (runner.name, each) not in KNOWN_FAULTS}, size), runner
        )
