"""A pipeline on Spark that catches up on Kafka topics, with its joins on the driver or on the executors."""

import tempfile
from datetime import UTC
from pathlib import Path

from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.queries import write_subscriptions
from tests.support.simulator.runners import records
from tests.support.simulator.runners.protocol import Runner
from tests.support.simulator.runners.topics import Topics


class SparkRunner(Runner):
    # Spark does not go on without a partition that fails.
    unsupported = Runner.unsupported | {"tenants", "outages", "long_outages"}

    def __init__(self, cluster, joins_on):
        self.name, self._cluster = joins_on, cluster

    def added_events(self, scenario):
        return records.bursts(scenario)

    def run(self, scenario):
        topics, started = Topics(self._cluster, scenario), 0
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            for events, restart in records.phases(scenario):
                write_subscriptions(folder / "subscriptions.yaml", records.queries_at(scenario, started))
                settings = {
                    "source": topics.append(events),
                    "subscriptions": str(folder / "subscriptions.yaml"),
                    "sink": str(folder / "results"),
                    "checkpoint": str(folder / "state"),
                    "joins": scenario.world.join_settings,
                    "joins_on": self.name,
                }
                self.catch_up(settings)
                if restart is not None:
                    started = restart.second
                    if restart.is_crash:
                        _lose_last_commit(folder / "state")
            if topics.log.has_open_transaction:
                topics.log.end_transactions()
                self.catch_up(settings)
            return self.read_outcome(folder / "results")

    def catch_up(self, settings):
        """Run a job with the settings of a pipeline, until it has read all that is available."""
        self._cluster.on_spark(run_pipeline, settings)

    def read_outcome(self, results):
        return self._cluster.on_spark(_read_outcome, results)


def run_pipeline(settings):
    from sardonyx import spark

    spark.run_pipeline(spark.PipelineSettings(**settings))


def _lose_last_commit(checkpoint):
    """As after a crash between the sink's write and Spark's commit: the next run replays the batch."""
    last = max(checkpoint.glob("commits/[0-9]*"), key=lambda path: int(path.name))
    last.unlink()
    last.with_name(f".{last.name}.crc").unlink(missing_ok=True)


def _read_outcome(results):
    from sardonyx import spark

    return outcome_of(
        row.asDict(recursive=True) for row in spark.read_results(spark.local_session(), results).collect()
    )


def outcome_of(rows):
    """From dictionaries of Spark's notifications and dead letters."""
    outcome = Outcome()
    for row in rows:
        if row.get("error"):
            outcome.dead_letters.append((row["error"]["kind"], row["document_id"]))
        else:
            outcome.notifications.append(_notified(row))
    return outcome


def _notified(row):
    documents, due = tuple(row.get("document_ids") or [row["document_id"]]), row.get("due")
    known = row["notification_id"], row["subscription_id"], row.get("kind") or "match", documents, row["result"]
    return Notified(*known, due and due.astimezone(UTC), row.get("uncertainty"))
