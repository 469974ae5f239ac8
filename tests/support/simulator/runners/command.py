"""`sardonyx match` on a file that has all events in any order."""

import json
import tempfile
from pathlib import Path
from random import Random

from click.testing import CliRunner

from sardonyx.cli import main
from tests.support.simulator import delivery
from tests.support.simulator.model import HORIZON, moment
from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.queries import write_subscriptions
from tests.support.simulator.runners.protocol import Runner


class CommandRunner(Runner):
    name = "match"
    can_shrink = True
    # Its output has no notification ids, by which a derived document could be traced to its origin.
    unsupported = Runner.unsupported | {"derived_streams", "tight_state", "open_transactions"}

    def run(self, scenario):
        world, retried = scenario.world, delivery.retried(scenario)
        events = [*world.events, *(event for event in world.events if event.id in retried)]
        Random(f"file {scenario.seed}").shuffle(events)
        with tempfile.TemporaryDirectory() as folder:
            write_subscriptions(subscriptions := Path(folder, "subscriptions.yaml"), world.queries)
            (documents := Path(folder, "documents.jsonl")).write_text("".join(map(_line, events)))
            options = ["--json", "--threads", "1", "--until", moment(world.end + HORIZON).isoformat()]
            arguments = ["match", "-s", str(subscriptions), *options, str(documents)]
            result = CliRunner().invoke(main, arguments, catch_exceptions=False)
        outcome = Outcome()
        for line in result.stdout.splitlines():
            if "error" in (record := json.loads(line)):
                outcome.dead_letters.append((record["error"]["kind"], record.get("document_id")))
            else:
                outcome.notifications.append(Notified.from_json({"notification_id": line} | record))
        return outcome


def _line(event):
    record = {"payload": event.xml, "document_id": event.id, "stream": event.stream}
    return json.dumps(record | {"timestamp": moment(event.second).isoformat()}) + "\n"
