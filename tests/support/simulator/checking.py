"""Plays a scenario on a runner, and reports a failure with its seed and a small case."""

from tests.support.simulator.properties import violations
from tests.support.simulator.runners.engine import EngineRunner
from tests.support.simulator.shrinking import shrink

SHRINK_SECONDS = 30
_SHOWN = 6


class PropertyError(AssertionError):
    """A runner has violated a property."""


def check(scenario, runner, shrinks=True):
    """Raise `PropertyError` unless all properties hold."""
    if not (found := violations(scenario, runner)):
        return
    arguments = [runner.name, str(scenario.seed), *sorted(scenario.switches), f"--size {scenario.size}"]
    command = f"python -m tests.support.simulator {' '.join(arguments)}"
    parts = [f"seed {scenario.seed} fails on {runner.name}: {command}", _listed(found)]
    if shrinks:
        parts.append(_small_case(scenario, runner, found[0].rule))
    raise PropertyError("\n\n".join(parts))


def _small_case(scenario, runner, rule):
    """Shrink on the engine if it has the same fault, or else on the runner itself if it can afford that."""
    for each in (EngineRunner(), runner):

        def broken(smaller, each=each):
            return [violation for violation in violations(smaller, each) if violation.rule == rule]

        if each.can_shrink and each.unsupported.isdisjoint(scenario.switches) and broken(scenario):
            small = shrink(scenario, broken, SHRINK_SECONDS)
            return f"A small case on {each.name}:\n{small}\n\n{_listed(broken(small))}"
    return f"The engine alone does not have this fault. The whole case:\n{scenario}"


def _listed(found):
    more = [f"and {len(found) - _SHOWN} more"] if len(found) > _SHOWN else []
    return "\n".join([*map(str, found[:_SHOWN]), *more])
