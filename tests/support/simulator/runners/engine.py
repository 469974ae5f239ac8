"""The engine in process, through a `Broker`."""

import tempfile
from pathlib import Path

from sardonyx import Broker, BrokerSettings, JoinSettings
from sardonyx.joins.progress import InputProgress
from sardonyx.model import to_microseconds
from tests.support.simulator import delivery
from tests.support.simulator.disturbances import Edit, Restart
from tests.support.simulator.model import HORIZON, moment
from tests.support.simulator.outcome import Notified, Outcome, left_over
from tests.support.simulator.runners.protocol import Runner


class EngineRunner(Runner):
    name = "engine"
    is_fast = can_shrink = True
    unsupported = Runner.unsupported | {"open_transactions"}

    def run(self, scenario):
        run = _Run(scenario)
        for step in delivery.steps(scenario):
            match step:
                case Restart():
                    run.restart()
                case Edit():
                    run.edit(step)
                case _:
                    run.publish(step)
        return run.finish()


class _Run:
    def __init__(self, scenario):
        self._world, self._outcome = scenario.world, Outcome()
        self._is_together, self._advances = scenario.seed % 2 == 0, scenario.seed % 4 < 2
        self._queries = {query.id: query for query in self._world.queries}
        self._broker, self._largest = self._new_broker(), {}

    def publish(self, batch):
        # A batch that counts as a whole may list its inputs one after the other.
        events = sorted(batch.events, key=lambda event: event.input) if self._is_together else batch.events
        # One by one, an input is behind until its last event of the batch has been joined.
        unread = {} if self._is_together else {event.input: self._largest.get(event.input) for event in events}
        self._report_progress(batch.behind | unread)
        self._note(self._broker.publish_many([event.document for event in events], together=self._is_together))
        self._report_progress(batch.behind)
        for event in events:
            self._largest[event.input] = max(event.second, self._largest.get(event.input, event.second))

    def restart(self):
        with tempfile.TemporaryDirectory() as folder:
            self._broker.save_state(path := Path(folder, "joins.state"))
            self._broker = self._new_broker()
            self._broker.restore_state(path)

    def edit(self, edit):
        if self._queries.pop(edit.query.id, None):
            self._broker.unregister(edit.query.id)
        if not edit.is_removal:
            self._queries[edit.query.id] = edit.query
            self._broker.register_many([edit.query.subscription])

    def finish(self):
        """Either an advance or the closing events must fire all deadlines."""
        end = self._world.end + HORIZON
        if self._advances:
            self._note(self._broker.advance(moment(end)))
        notified = list(self._outcome.notifications)
        self._broker.unregister(self._queries.keys() - {query.id for query in self._world.queries})
        # The state of a removed join may stay until its window ends.
        for second in (end, end + 1000):
            self._note(self._broker.publish_many([event.document for event in self._world.closing_events(second)]))
        if self._advances:
            self._outcome.notifications = notified
        self._outcome.left_over = left_over(self._broker.stats())
        return self._outcome

    def _new_broker(self):
        joins = JoinSettings(**self._world.join_settings)
        broker = Broker(BrokerSettings(joins=joins, threads=1))
        refused = broker.register_many([query.subscription for query in self._queries.values()]).refused
        self._outcome.dead_letters += [(letter.kind, letter.subscription_id) for letter in refused]
        return broker

    def _report_progress(self, behind):
        self._broker.joins.report_progress(
            [
                InputProgress(
                    each.streams[0] if len(each.streams) == 1 else None,
                    None if behind[each.name] is None else to_microseconds(moment(behind[each.name])),
                )
                for each in self._world.inputs
                if each.name in behind
            ]
        )

    def _note(self, report):
        self._outcome.dead_letters += [(letter.kind, letter.document_id) for letter in report.dead_letters]
        self._outcome.notifications += map(_notified, report)


def _notified(each):
    documents = each.documents or (each.document_id,)
    return Notified(
        each.notification_id,
        each.subscription_id,
        each.kind,
        documents,
        each.result,
        each.due,
        each.uncertainty,
    )
