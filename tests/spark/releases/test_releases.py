"""Checkpoints and results that the releases wrote: streams resume without loss or duplicates."""

from __future__ import annotations

import json
import shutil
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document
from sardonyx.broker import open_broker
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from tests.releases.archives import extract
from tests.releases.writers import spark_deadlines, spark_files, spark_pins
from tests.releases.writers.spark import DOCUMENTS, ROOT, START_S, SUBSCRIPTIONS, files_with_paths, put
from tests.spark.spark_support import contents, in_folder

FIXTURES = Path(__file__).parents[2] / "releases" / "fixtures"
LATER = [f"<{name}><sku>{sku}</sku></{name}>" for name in ("ship", "bill") for sku in "BCD"]
COLUMNS = ("document_id", "subscription_id", "notification_id", "result")


@pytest.fixture(params=["3cc8c1a/spark", "f61aa92/spark", "9a070ee/driver", "9a070ee/buckets", "30c70b4/driver"])
def folder(request, tmp_path):
    if (archive := FIXTURES / request.param / "run.tar.xz").exists():
        extract(archive, tmp_path)
    else:
        shutil.copytree(FIXTURES / request.param, tmp_path, dirs_exist_ok=True)
    for file in files_with_paths(tmp_path):
        file.write_text(file.read_text().replace(ROOT, str(tmp_path)))
    (tmp_path / "subscriptions.jsonl").write_text(SUBSCRIPTIONS)
    for number, text in list(enumerate(DOCUMENTS + LATER))[6:]:  # the files of committed batches are gone
        put(tmp_path / "in", number, text)
    return tmp_path


def settings(folder, checkpoint="checkpoint", timestamp="modificationTime") -> PipelineSettings:
    names = {"subscriptions": "subscriptions.jsonl", "sink": "out", "checkpoint": checkpoint}
    source = {"path": str(folder / "in"), "timestamp": timestamp}
    return PipelineSettings(source=source, **{setting: str(folder / name) for setting, name in names.items()})


def published(broker, texts, first=0, folder=None) -> Counter:
    """Without a folder, the ids are those that the release has made for files."""
    documents = [
        Document(f"{number:02}.xml", text, timestamp=datetime.fromtimestamp(START_S + number, UTC))
        for number, text in enumerate(texts, first)
    ]
    return rows_of(broker.publish_many(in_folder(folder / "in", each) if folder else each for each in documents))


def rows_of(items) -> Counter:
    return Counter(tuple(getattr(item, name) for name in COLUMNS) for item in items)


def stored(spark, path) -> Counter:
    rows = read_results(spark, path).where("document_id IS NOT NULL").collect()
    assert [(row.document_id, row.error.kind) for row in rows if row.error] == [("03.xml", "not_well_formed")]
    return rows_of(row for row in rows if row.error is None)


def test_a_stream_resumes_with_its_open_joins_and_its_uncommitted_batch(spark, folder):
    broker, _ = open_broker(folder / "subscriptions.jsonl")
    expected = published(broker, DOCUMENTS)
    assert stored(spark, folder / "out") == stored(spark, folder / "once") == expected
    committed = [contents(folder / "out" / f"batch_id={number}") for number in range(3)]

    # The uncommitted batch is pinned, so a new subscription applies from the batch after it.
    (folder / "subscriptions.jsonl").write_text(SUBSCRIPTIONS + '{"subscription_id": "new", "query": "/*"}\n')
    broker.register("new", "/*")
    expected += published(broker, LATER, len(DOCUMENTS), folder)
    with pytest.raises(SettingsError, match=r"set source\.timestamp to modificationTime"):
        run_pipeline(settings(folder, timestamp=None), spark=spark)
    reports = []
    run_pipeline(settings(folder), reports.append, spark)
    assert [(report.batch_id, report.counts["joined"]) for report in reports] == [(3, 1), (4, 6)]
    assert stored(spark, folder / "out") == expected
    assert [contents(folder / "out" / f"batch_id={number}") for number in range(3)] == committed

    # Another restart, now from logs of two versions; and readers that use Spark alone see old and new rows.
    put(folder / "in", 20, LATER[1])
    run_pipeline(settings(folder), spark=spark)
    plain = spark.read.option("basePath", str(folder / "out")).parquet(f"{folder}/out/batch_id=*")
    expected += published(broker, LATER[1:2], 20, folder)
    assert rows_of(plain.where("notification_id IS NOT NULL").collect()) == expected


def test_a_new_checkpoint_does_not_overwrite_the_results(spark, folder):
    before = contents(folder / "out")
    with pytest.raises(SettingsError, match="results of another run"):
        run_pipeline(settings(folder, "new"), spark=spark)
    assert contents(folder / "out") == before


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
@pytest.mark.parametrize(
    ("release", "version"),
    [
        pytest.param("65502f1", "0.3.0", marks=pytest.mark.soak),
        ("be2618e", "0.4.0"),
        pytest.param("49b9b82", "0.5.0", marks=pytest.mark.soak),  # test_shared_joins.py has its formats without Spark
        pytest.param("cc5db0b", "0.6.0", marks=pytest.mark.soak),
        ("30c70b4", "0.7.0"),
    ],
)
@pytest.mark.usefixtures("ids_of_releases")
def test_open_deadlines_and_totals_fire_under_the_ids_of_the_release(spark, tmp_path, release, version, joins_on):
    """First by a tick, then by documents. The results have typed fields.

    Release be2618e also has nested fields, averages and quiet periods. In 49b9b82, several joins share such periods.
    Release cc5db0b adds joins with optional conditions, totals with lists but no key, and `sx:mentions`.
    """
    fixture = FIXTURES / release / "spark"
    extract(fixture / f"{joins_on}.tar.xz", tmp_path)
    spark_deadlines.relocate(tmp_path, ROOT, tmp_path)
    results = spark_deadlines.resume(spark, tmp_path, spark_deadlines.SCENARIOS[version])
    assert results == json.loads((fixture / "expected.json").read_text())["results"]


@pytest.mark.parametrize("joins_on", ["driver", pytest.param("executors", marks=pytest.mark.soak)])
@pytest.mark.usefixtures("ids_of_releases")
def test_a_checkpoint_that_two_releases_have_written_continues(spark, tmp_path, joins_on):
    """Release 30c70b4 has continued the stream of cc5db0b, whose joins keep their layout beside a new join."""
    extract(FIXTURES / "30c70b4" / "spark" / f"upgraded-{joins_on}.tar.xz", tmp_path)
    spark_deadlines.relocate(tmp_path, ROOT, tmp_path)
    results = spark_deadlines.resume(spark, tmp_path, spark_deadlines.SCENARIOS["0.6.0"], is_upgraded=True)
    assert results == json.loads((FIXTURES / "cc5db0b" / "spark" / "expected.json").read_text())["results"]


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
@pytest.mark.usefixtures("ids_of_releases")
def test_a_stream_with_a_table_of_subscriptions_repeats_no_alarm(spark, tmp_path, joins_on):
    """Its uncommitted batch keeps the pinned subscriptions. The documents of the last minute are then sent again."""
    fixture = FIXTURES / "30c70b4" / "pins"
    extract(fixture / f"{joins_on}.tar.xz", tmp_path)
    assert spark_pins.resume(spark, tmp_path) == json.loads((fixture / "expected.json").read_text())["results"]


@pytest.mark.parametrize("name", ["read", "linked", pytest.param("once", marks=pytest.mark.soak)])
@pytest.mark.parametrize("release", ["49b9b82", "cc5db0b", "30c70b4"])
@pytest.mark.usefixtures("ids_of_releases")
def test_read_and_linked_tables_continue_with_the_ids_of_the_release(spark, tmp_path, release, name):
    """The streams repeat only their uncommitted batch, and the batch job replaces the files of the release."""
    fixture = FIXTURES / release / "files"
    extract(fixture / f"{name}.tar.xz", tmp_path)
    assert spark_files.resume(spark, tmp_path, name) == json.loads((fixture / f"{name}.json").read_text())
