"""The ways to run joins, behind one protocol."""

from contextlib import contextmanager
from typing import Protocol

from tests.support.simulator.outcome import Outcome
from tests.support.simulator.runners.engine import EngineRunner
from tests.support.simulator.scenario import Scenario

NAMES = ("engine",)


class Runner(Protocol):
    name: str
    has_clock: bool
    """Whether time passes without documents. If so holds can time out; if not, any document can fire deadlines."""
    is_fast: bool
    """Whether a scenario takes milliseconds, so that a property may play a second one."""
    can_shrink: bool
    """Whether a failure is worth playing dozens of times."""

    def run(self, scenario: Scenario) -> Outcome:
        """Play a scenario from an empty state, until all inputs are caught up and every window has ended."""


@contextmanager
def opened(name):
    """A runner, with the servers that it needs."""
    yield EngineRunner()
