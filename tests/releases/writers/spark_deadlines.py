"""Writes the checkpoints and results of streams with open deadlines and totals, ticks and typed fields.

In the repository's root, with the Python of the release, for `driver` and `executors`, whose results are the same:

    python -m tests.releases.writers.spark_deadlines FOLDER JOINS_ON

Batches 0 and 1 have documents, and a tick then fires the first deadlines. The last batch has documents again; its
results are written, but it is not committed. On the driver, the tick and that batch are logged after a snapshot.

With the further argument `upgraded`, the release continues the checkpoint of 0.6.0 instead. It replays the last batch,
and adds a join and an uncommitted batch that give no result. So the results stay those of the earlier fixture.
"""

import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

from pyspark.sql import SparkSession

from sardonyx import Broker, Document, __version__
from sardonyx.spark import BatchReport, PipelineSettings, read_results, run_pipeline
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.session import local_session
from tests.releases.archives import extract, pack, write_lists
from tests.releases.writers.deadlines import BATCHES, BATCHES_SINCE_0_6, QUERIES, SINCE_0_4, SINCE_0_6, at, joins
from tests.releases.writers.spark import ROOT, START_S, files_with_paths
from tests.support.kafka_admin import until

_FIXTURE_OF_0_6 = Path(__file__).parents[1] / "fixtures" / "cc5db0b" / "spark"
COLUMNS = ["subscription_id", "kind", "notification_id", "document_id", "document_ids", "unix_micros(due)", "result"]
FIELDS = {"items": {"path": "/*/n", "type": "long"}, "first_id": "/*/id[1]"}
NESTED_FIELDS = {
    "head": {"path": "/*", "fields": {"name": "name()", "items": {"path": "n", "type": "decimal(5,1)"}}},
    "ids": {"each": "/*/id", "fields": {"id": ".", "all": {"path": "../id", "type": "array<string>"}}},
}


class Scenario(NamedTuple):
    """The joins, the typed fields and the documents of a stream."""

    queries: dict[str, str]
    fields: dict[str, Any]
    batches: list[list[Document]] = BATCHES


QUIET_CLASS = {
    f"quiet above {least}": f"/payment[amount > {least}][card->c] QUIET{{c, {hours} h}}"
    for least, hours in ((0, 3), (35, 8), (99, 8))
}
_TEXTS_ON_THE_RIGHT = {name: query for name, query in SINCE_0_6.items() if name != "named before"}
"""The executors of 0.7.0 report false absences if `sx:mentions` reads one text on the left and on the right."""
SCENARIOS = {
    "0.3.0": Scenario(QUERIES, FIELDS),
    "0.4.0": Scenario(QUERIES | SINCE_0_4, FIELDS | NESTED_FIELDS),
    "0.5.0": Scenario(QUERIES | SINCE_0_4 | QUIET_CLASS, FIELDS | NESTED_FIELDS),
    "0.6.0": Scenario(QUERIES | SINCE_0_4 | QUIET_CLASS | SINCE_0_6, FIELDS | NESTED_FIELDS, BATCHES_SINCE_0_6),
    "0.7.0": Scenario(
        QUERIES | SINCE_0_4 | QUIET_CLASS | _TEXTS_ON_THE_RIGHT, FIELDS | NESTED_FIELDS, BATCHES_SINCE_0_6
    ),
}
"""By version."""


def settings_of(folder: Path, scenario: Scenario, **more: Any) -> PipelineSettings:
    columns = "document_id string, payload string, time timestamp"
    source = {"path": f"{folder}/in", "format": "json", "columns": columns, "timestamp": "time", "stream": "shop"}
    paths = {"subscriptions": "subscriptions.json", "sink": "out", "checkpoint": "checkpoint"}
    more |= {key: f"{folder}/{name}" for key, name in paths.items()}
    return PipelineSettings(source=source, fields=scenario.fields, **more)


def put(folder: Path, scenario: Scenario, number: int) -> None:
    """Add the file with one of the scenario's batches."""
    rows = (
        {"document_id": one.document_id, "payload": one.payload, "time": one.timestamp.isoformat()}
        for one in scenario.batches[number]
    )
    (file := folder / "new").write_text("\n".join(map(json.dumps, rows)))
    os.utime(file, (START_S + number,) * 2)
    file.rename(folder / "in" / f"{number}.json")


def joined_by_step(scenario: Scenario) -> list[int]:
    """How many notifications joins give: for the first tick, the third batch, the second tick, and the last batch."""
    broker = Broker(lateness="0 s")
    broker.register_many(joins(scenario.queries))
    broker.publish_many(scenario.batches[0] + scenario.batches[1])
    return [
        len(report)
        for hours, batch in ((10.5, scenario.batches[2]), (12.5, scenario.batches[3]))
        for report in (broker.advance(at(hours)), broker.publish_many(batch, together=True))
    ]


@contextmanager
def streaming(spark: SparkSession, folder: Path, scenario: Scenario) -> Iterator[Callable[[int], None]]:
    """Run the stream. Yields a function that waits until this run has committed so many notifications of joins."""
    reports: list[BatchReport] = []
    settings = settings_of(folder, scenario, trigger=0.2, joins={"lateness": "0 s", "grace": "0 s"})

    def committed() -> int:
        assert not running.done(), running.result()
        return sum(one.counts["joined"] for one in reports if (folder / f"checkpoint/commits/{one.batch_id}").exists())

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run_pipeline, settings, reports.append, spark)
        try:
            yield lambda count: until(lambda: committed() >= count, f"{count} notifications of joins")
        finally:
            for query in spark.streams.active:
                query.stop()
        running.result()


def fill(spark: SparkSession, folder: Path, scenario: Scenario, joins_on: str) -> None:
    subscriptions = [{"id": name, "query": query, "language": "xscl"} for name, query in scenario.queries.items()]
    (folder / "subscriptions.json").write_text(json.dumps([*subscriptions, {"id": "goods", "query": "/*[n]"}]))
    (folder / "in").mkdir()
    for number in range(3):
        put(folder, scenario, number)
        run_pipeline(settings_of(folder, scenario, joins_on=joins_on, joins={"grace": "1 h"}), spark=spark)
        if number == 1:
            with streaming(spark, folder, scenario) as wait_for:
                wait_for(joined_by_step(scenario)[0])
    _remove_last_commit(folder)


def _upgrade(spark: SparkSession, folder: Path, joins_on: str) -> None:
    extract(_FIXTURE_OF_0_6 / f"{joins_on}.tar.xz", folder)
    relocate(folder, ROOT, folder)
    subscriptions = json.loads((folder / "subscriptions.json").read_text())
    new = {"id": "new", "query": "/memo[id > 0][id->a] FOLLOWED BY{a = b, 1 d} /memo[id->b]", "language": "xscl"}
    (folder / "subscriptions.json").write_text(json.dumps([*subscriptions, new]))
    memo = {"document_id": "memo", "payload": "<memo><id>1</id></memo>", "time": at(12).isoformat()}
    (folder / "in" / "memo.json").write_text(json.dumps(memo))
    os.utime(folder / "in" / "memo.json", (START_S + 2.5,) * 2)
    run_pipeline(settings_of(folder, SCENARIOS["0.6.0"], joins={"grace": "1 h"}), spark=spark)
    _remove_last_commit(folder)


def _remove_last_commit(folder: Path) -> None:
    last = max(folder.glob("checkpoint/commits/[0-9]*"), key=lambda file: int(file.name))
    for file in [last, *folder.rglob(".*.crc")]:
        file.unlink()


def resume(spark: SparkSession, folder: Path, scenario: Scenario, *, is_upgraded: bool = False) -> list[list[Any]]:
    """Replay the last batch, wait for the deadlines that need no document, and add a batch. Returns all results."""
    _, replayed, ticked, last = joined_by_step(scenario)
    replayed = 0 if is_upgraded else replayed
    with streaming(spark, folder, scenario) as wait_for:
        wait_for(replayed + ticked)
        put(folder, scenario, 3)
        wait_for(replayed + ticked + last)
    rows = read_results(spark, folder / "out").selectExpr(*COLUMNS, *scenario.fields).collect()
    values = [list(row.asDict(recursive=True).values()) for row in rows]
    return sorted(json.loads(json.dumps(values, default=str)), key=str)


def relocate(folder: Path, old: object, new: object) -> None:
    """Replace the path of the folder in Spark's logs."""
    for file in files_with_paths(folder):
        file.write_text(file.read_text().replace(str(old), str(new)))


def _write_upgraded(spark: SparkSession, folder: Path, joins_on: str, target: Path) -> None:
    _upgrade(spark, folder, joins_on)
    relocate(folder, folder, ROOT)
    pack(folder, target / f"upgraded-{joins_on}.tar.xz")
    relocate(folder, ROOT, folder)
    expected = json.loads((_FIXTURE_OF_0_6 / "expected.json").read_text())["results"]
    assert resume(spark, folder, SCENARIOS["0.6.0"], is_upgraded=True) == expected


def main(target: Path, joins_on: str, upgraded: str = "") -> None:
    spark, scenario = local_session(cores=1), SCENARIOS[__version__]
    for name, value in {**STATE_STORE, "spark.sql.shuffle.partitions": "2"}.items():
        spark.conf.set(name, value)
    with tempfile.TemporaryDirectory() as name, patch("sardonyx.spark.joins.state.SNAPSHOT_BATCHES", 2):
        if upgraded:
            _write_upgraded(spark, Path(name), joins_on, target)
            return
        fill(spark, folder := Path(name), scenario, joins_on)
        relocate(folder, folder, ROOT)
        pack(folder, target / f"{joins_on}.tar.xz")
        relocate(folder, ROOT, folder)
        write_lists({"results": resume(spark, folder, scenario)}, target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
