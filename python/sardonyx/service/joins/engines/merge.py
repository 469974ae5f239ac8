"""`Merge`: a replay that makes one state for the joins of several rebuilt states."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.rebuilt import FOREVER_US, RebuiltState
from sardonyx.model import to_microseconds
from sardonyx.service.joins.engines.replay import Replay

__all__ = ["Merge"]

_STEP_RESULTS = 1000


class Merge(Replay):
    """Replays the stored documents for joins that have not changed. Its rows are those of `join_rebuilds.finished`.

    The separate states go on answering meanwhile, so it writes nothing and delays no notification. It fires the
    deadlines up to the latest result of these states, and drops the results. It can take their place at a moment when
    they owe no earlier result.
    """

    is_waiting = False
    """Whether the last step found the separate states with an open deadline before their latest result."""

    def steps_for(self, states: Sequence[RebuiltState[JoinEngine]]) -> Iterator[None]:
        """As `steps`. At the end, `state` answers for the joins that these states still have, unless it `was_full`."""
        open_from_us, _, _ = self._former_progress(self._edit.document, self._edit.advance, -FOREVER_US)
        first = yield from self._first_document(open_from_us - self._longest_us)
        yield from self._replay_past(first)
        while not self.was_full:
            yield from self._catch_up()
            in_force = self.broker.joins.follow_index()
            states = [state for state in states if any(state is other for other in in_force)]
            answered_us = max([open_from_us - 1, *(state.answered_us for state in states)])
            if self._fire_until(answered_us):
                engines = (self._engine, *(state.engine for state in states))
                deadlines_us = (engine.next_deadline_us for engine in engines)
                self.is_waiting = any(due_us is not None and due_us <= answered_us for due_us in deadlines_us)
                if not self.is_waiting:
                    self._take_over(states, answered_us, open_from_us - self._longest_us)
                    return
            yield

    def _fire_until(self, time_us: int) -> bool:
        """Fire some of the deadlines up to a time, whatever the inputs say. Returns whether these were the last."""
        now_us = to_microseconds(self._memory.now())
        self._engine.report_progress([])
        with self._frontiers.lifted(self._engine):
            output = self._engine.advance(time_us + 1, now_us, limit=_STEP_RESULTS)
        self._engine.report_progress([InputProgress(None, None)])
        return output.row_count < _STEP_RESULTS

    def _take_over(self, states: Sequence[RebuiltState[JoinEngine]], answered_us: int, start_us: int) -> None:
        joins = {}
        for state in states:
            for name, settled in state.joins.items():
                # The window of a late request may begin before the replay does.
                uncertain_until_us = max(settled.uncertain_until_us, start_us + self._absence_span_us(name))
                joins[name] = settled._replace(uncertain_until_us=uncertain_until_us)
        self.state.joins = joins
        self.state.answered_us = answered_us
        self.state.replayed_us = self._engine.clock_us or -FOREVER_US
        self.state.ended_us = max((state.ended_us for state in states), default=-FOREVER_US)
