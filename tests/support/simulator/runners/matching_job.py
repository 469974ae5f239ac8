"""A user's own Spark job that reads Kafka, and joins with `match_each_batch`."""

import pickle
from pathlib import Path

from sardonyx import JoinSettings
from tests.support.simulator.runners.spark import SparkRunner, outcome_of
from tests.support.simulator.runners.topics import read_stream

_SELECTED = (
    "value",
    "key",
    "timestamp",
    "string(key) AS id",
    "string(map_from_entries(headers)['stream']) AS stream",
)


class MatchingJobRunner(SparkRunner):
    def __init__(self, cluster, names_columns=False):
        """A job that `names_columns` selects them first, and so drops `topic` and `partition`."""
        super().__init__(cluster, "driver")
        self.name, self._names_columns = "match-columns" if names_columns else "match-records", names_columns

    def catch_up(self, settings):
        self._cluster.on_spark(_run_job, settings, self._names_columns)

    def read_outcome(self, results):
        return outcome_of(row for file in results.iterdir() for row in pickle.loads(file.read_bytes()))


def _run_job(settings, names_columns):
    from sardonyx import spark

    (results := Path(settings["sink"])).mkdir(exist_ok=True)

    def save(name, rows):
        """A replayed batch replaces its file."""
        (results / name).write_bytes(pickle.dumps(rows))

    def write(matched, batch_id):
        rows = matched.selectExpr("string(key) AS document_id", "matches.*").collect()
        found = [{"document_id": row.document_id, **hit.asDict()} for row in rows for hit in row.notifications or ()]
        save(f"matched-{batch_id}", found + [row.asDict(recursive=True) for row in rows if row.error])

    def write_joined(joined, batch_id):
        save(f"joined-{batch_id}", [row.asDict(recursive=True) for row in joined.collect()])

    documents, columns = read_stream(settings["source"]["options"]), {}
    if names_columns:
        documents = documents.selectExpr(*_SELECTED)
        columns = {"payload": "value", "document_id": "id", "stream": "stream", "timestamp": "timestamp"}
    match = spark.match_each_batch(
        settings["subscriptions"],
        settings["checkpoint"],
        write,
        write_joined=write_joined,
        joins=JoinSettings(**settings["joins"]),
        **columns,
    )
    match.attach(documents).trigger(availableNow=True).start().awaitTermination()
