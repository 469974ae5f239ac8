"""What the simulator knows about a way to run joins."""

from typing import Protocol


class Runner(Protocol):
    name: str
    has_clock = False
    """Whether time passes without documents. If so holds can time out; if not, any document can fire deadlines."""
    is_fast = False
    """Whether a scenario takes milliseconds, so that a property may play a second one."""
    can_shrink = False
    """Whether a failure is worth playing dozens of times."""
    names_all_documents = True
    """Whether a notification names all joined documents, or only the last."""
    stores_backlog = False
    """Whether an input that is ahead waits outside the join state. Otherwise a backlog may fill a tight state."""
    unsupported = frozenset({"business_dates", "downtime", "rebuilds"})
    """The switches that it cannot play. Arrival times are known only with a simulated clock.
    Only the service rebuilds edited joins."""

    def adapted(self, scenario):
        """The nearest scenario that it can play, which the oracle gets too."""
        return scenario

    def added_events(self, scenario):
        """The events that it adds to those of the world. They match nothing, but a join may begin with one."""
        return []

    def run(self, scenario):
        """Play a scenario from an empty state until every window has ended, and return the `Outcome`."""
