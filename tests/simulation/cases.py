"""Chooses the switches of the tests, by the table of known faults."""

from random import Random

import pytest

from tests.simulation.known_faults import EVERY_RUNNER, KNOWN_FAULTS
from tests.support.simulator import scenario
from tests.support.simulator.checking import PropertyError, check

_SHARES = {
    "ties": 0.8,
    "slow_clock": 0.25,
    "fast_clock": 0.15,
    "long_outages": 0.1,
    **dict.fromkeys(("tight_state", "unequal_density", "business_dates", "catching_up", "preceded_by"), 0.2),
    "open_transactions": 0.3,
    "downtime": 0.3,
    "rebuilds": 0.3,
}
"""The share of mixes with a switch, if not half. The rarer ones are costly, or exempt some joins from the checks."""
_COMPANIONS = {
    "long_outages": {"partitions", "busy_key"},
    "tight_state": {"unequal_density", "catching_up", "tenants"},
    "unequal_density": {"catching_up"},
}
"""The switches without which another has little effect. For example, only a backlog can fill a tight state."""


def known_fault(runner_name, switch):
    return KNOWN_FAULTS.get((runner_name, switch)) or KNOWN_FAULTS.get((EVERY_RUNNER, switch))


def each_switch(runner_name, switches=()):
    """Parameters for a test of single switches: those given, and those of the runner's own rows, which must fail."""
    own = [switch for name, switch in KNOWN_FAULTS if name == runner_name]
    return [
        pytest.param(switch, marks=pytest.mark.xfail(reason=reason, raises=PropertyError, strict=True))
        if (reason := known_fault(runner_name, switch))
        else switch
        for switch in dict.fromkeys([*switches, *own])
    ]


def check_switch(runner, switch, seeds, size=scenario.SIZE):
    """Play some seeds with one switch, in a world with ties."""
    for seed in seeds:
        made = scenario.generate(seed, {"ties", switch} | (_COMPANIONS.get(switch, set()) - runner.unsupported), size)
        check(made, runner, shrinks=not known_fault(runner.name, switch))


def check_together(runner, switches, seed, size=scenario.SIZE):
    """Play a seed with those of some switches that the runner supports, and that have no known fault."""
    chosen = {each for each in switches if each not in runner.unsupported and not known_fault(runner.name, each)}
    check(scenario.generate(seed, chosen, size), runner)


def mix(seed, last=scenario.SWITCHES[-1]):
    """A random choice among the switches up to `last`, with which a regression test keeps its scenario."""
    random, switches = Random(f"switches {seed}"), scenario.SWITCHES[: scenario.SWITCHES.index(last) + 1]
    return [switch for switch in switches if random.random() < _SHARES.get(switch, 0.5)]


def check_mixes(runner, seeds, size=scenario.SIZE):
    """Play each seed with a random choice of switches."""
    for seed in seeds:
        check_together(runner, mix(seed), seed, size)
