"""A pipeline on Spark that catches up on Kafka topics, with its joins on the driver or on the executors."""

import tempfile
from datetime import UTC
from pathlib import Path

import yaml

from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.runners import records
from tests.support.simulator.runners.protocol import Runner
from tests.support.simulator.runners.topics import Topics


class SparkRunner(Runner):
    # Spark does not go on without a partition that fails.
    unsupported = frozenset({"tenants", "outages", "long_outages"})

    def __init__(self, cluster, joins_on):
        self.name, self._cluster = joins_on, cluster

    def run(self, scenario):
        topics, started = Topics(self._cluster, scenario), 0
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            for events, restart in records.phases(scenario):
                _write_subscriptions(folder / "subscriptions.yaml", records.queries_at(scenario, started))
                settings = {
                    "source": topics.append(events),
                    "subscriptions": str(folder / "subscriptions.yaml"),
                    "sink": str(folder / "results"),
                    "checkpoint": str(folder / "state"),
                    "joins": {"lateness": f"{scenario.world.lateness} s"},
                    "joins_on": self.name,
                    "with_uncertainty": True,
                }
                self._cluster.on_spark(run_pipeline, settings)
                if restart is not None:
                    started = restart.second
                    if restart.is_crash:
                        _lose_last_commit(folder / "state")
            return self._cluster.on_spark(_read_outcome, folder / "results")


def run_pipeline(settings):
    from sardonyx import spark

    spark.run_pipeline(spark.PipelineSettings(**settings))


def _write_subscriptions(path, queries):
    rows = [{"id": each.id, "query": each.text, "language": each.language, "stream": each.stream} for each in queries]
    path.write_text(yaml.safe_dump(rows))


def _lose_last_commit(checkpoint):
    """As after a crash between the sink's write and Spark's commit: the next run replays the batch."""
    last = max(checkpoint.glob("commits/[0-9]*"), key=lambda path: int(path.name))
    last.unlink()
    last.with_name(f".{last.name}.crc").unlink(missing_ok=True)


def _read_outcome(results):
    from sardonyx import spark

    outcome = Outcome()
    for row in spark.read_results(spark.local_session(), results).collect():
        if row.error:
            outcome.dead_letters.append((row.error.kind, row.document_id))
        else:
            outcome.notifications.append(_notified(row.asDict()))
    return outcome


def _notified(row):
    documents, due = tuple(row["document_ids"] or [row["document_id"]]), row.get("due")
    known = row["notification_id"], row["subscription_id"], row.get("kind") or "match", documents, row["result"]
    return Notified(*known, due and due.astimezone(UTC), row["uncertainty"] is not None)
