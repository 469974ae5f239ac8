"""`run_pipeline` with Spark's own formats: once, as a stream that is stopped and goes on, and what it writes."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import threading
import time

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark.errors import AnalysisException

from sardonyx.settings import JoinSettings
from sardonyx.spark import BatchReport, PipelineSettings, run_pipeline
from tests.spark.spark_support import drop, orders, wait_until


@pytest.fixture
def folder(tmp_path):
    drop(tmp_path, "subscriptions.txt", "/order\n/order[n mod 2 = 0]\n")
    return tmp_path


def expected(numbers) -> set[tuple[str, str]]:
    return {(f"{n:03}.xml", s) for n in numbers for s in ("1", "2") if s == "1" or n % 2 == 0}


def settings(folder, **changes) -> PipelineSettings:
    """A stream of the files in `in`, two at a time, to `out`."""
    base = {
        "source": {"path": str(folder / "in"), "options": {"maxFilesPerTrigger": "2"}},
        "subscriptions": str(folder / "subscriptions.txt"),
        "sink": {"path": str(folder / "out")},
        "checkpoint": str(folder / "the état"),
    }
    return PipelineSettings(**{**base, **changes})


def found(spark, path) -> set[tuple[str, str]]:
    rows = spark.read.parquet(str(path)).where("error IS NULL").collect()
    pairs = {(row.document_id, row.subscription_id) for row in rows}
    assert len(pairs) == len(rows)
    return pairs


def test_once_over_what_is_there_and_never_over_earlier_results(spark, folder):
    orders(folder / "in" / "deep", range(4))
    drop(folder / "in", "bad.xml", "<order")
    once = settings(folder, checkpoint=None)
    reports: list[BatchReport] = []
    run_pipeline(once, reports.append, spark)
    rows = spark.read.parquet(str(folder / "out")).collect()
    assert {(r.document_id, r.subscription_id) for r in rows} == {
        ("bad.xml", None),
        *((f"deep/{name}", who) for name, who in expected(range(4))),
    }
    (fault,) = [row for row in rows if row.error is not None]
    assert (fault.error.kind, fault.error.line) == ("not_well_formed", 1)
    assert reports[0].counts == {
        "documents": 5, "matched_documents": 4, "notifications": 6, "dead_letters": 1, "undecided_pairs": 0, "joined": 0
    }  # fmt: skip
    with pytest.raises(AnalysisException, match="already exists"):
        run_pipeline(once, spark=spark)
    assert spark.read.parquet(str(folder / "out")).count() == len(rows)


def test_workers_write_the_rows_and_counts_of_sparks_writer(spark, folder):
    orders(folder / "in", range(3))
    drop(folder / "in", "odd.xml", "<order><n>many</n></order>")
    drop(folder / "in", "torn.xml", "<order")
    drop(folder, "s.yaml", "- {id: all, query: /order}\n- {id: t, language: xquery, query: '//n[. > 0]'}\n")
    reports, tables = [], []
    for name, options in {"workers": {}, "spark": {"compression": "gzip"}}.items():
        given = {"subscriptions": str(folder / "s.yaml"), "sink": {"path": str(folder / name), "options": options}}
        run_pipeline(settings(folder, checkpoint=None, **given), reports.append, spark)
        writer = pq.read_metadata(next(folder.glob(f"{name}/part-*"))).created_by
        assert ("arrow" in writer) == (name == "workers")
        table = pq.read_table(folder / name)
        tables.append((table.schema.types, sorted(table.to_pylist(), key=str)))
    assert tables[0] == tables[1]
    assert reports[0].counts == reports[1].counts
    assert reports[0].counts["undecided_pairs"] == 1


def test_the_console_sink_counts_the_documents_that_it_does_not_print(spark, folder):
    orders(folder / "in", range(60))
    reports: list[BatchReport] = []
    run_pipeline(settings(folder, checkpoint=None, sink={"format": "console"}), reports.append, spark)
    assert (reports[0].counts["documents"], reports[0].counts["notifications"]) == (60, 90)


def test_a_stream_goes_on_follows_changes_and_repeats_a_batch_in_place(spark, folder, caplog):
    orders(folder / "in", range(4))
    reports: list[BatchReport] = []
    run_pipeline(settings(folder), reports.append, spark)
    assert [report.batch_id for report in reports] == [0, 1]
    assert found(spark, folder / "out") == expected(range(4))
    # As if the driver had died after the results of a batch were written and before Spark noted that it is done.
    for path in (folder / "the état" / "commits").glob("*1*"):
        path.unlink()
    drop(folder, "subscriptions.txt", "/order\n/[\n")
    orders(folder / "in", [4])
    run_pipeline(settings(folder), reports.append, spark)
    assert "refused subscriptions: 1" in caplog.text
    assert [report.batch_id for report in reports[2:]] == [1, 2]
    assert [report.refused_subscriptions for report in reports] == [0, 0, 0, 1]
    assert found(spark, folder / "out") == expected(range(4)) | {("004.xml", "1")}


def test_a_file_that_is_still_being_written_is_waited_for(spark, folder):
    (folder / "in").mkdir()
    text = f"<order>{'<n>2</n>' * 1000}</order>"

    def write_slowly() -> None:
        with open(folder / "in" / "slow.xml", "w") as file:
            for start in range(0, len(text), 1000):
                file.write(text[start : start + 1000])
                file.flush()
                time.sleep(0.4)

    writer = threading.Thread(target=write_slowly)
    writer.start()
    wait_until(lambda: (folder / "in" / "slow.xml").exists(), 10, "the file")
    try:
        run_pipeline(settings(folder), spark=spark)
        assert found(spark, folder / "out") == {("slow.xml", "1"), ("slow.xml", "2")}
    finally:
        writer.join()


def test_columns_of_other_formats_streams_and_timestamps(spark, folder):
    """Filters, a join and its published documents, over JSON lines with names of their own."""
    lines = [
        {"key": "o1", "xml": "<order><sku>K</sku></order>", "topic": "S", "at": "2026-05-01T12:00:00Z"},
        {"key": "s1", "xml": "<ship><sku>K</sku></ship>", "topic": "S", "at": "2026-05-01T12:00:09Z"},
        {"key": "s2", "xml": "<ship><sku>K</sku></ship>", "topic": "S", "at": "2026-05-01T11:00:00Z"},
        {"key": "x", "xml": "<ship", "topic": "S", "at": "2026-05-01T12:00:09Z"},
        {"key": 5, "xml": "<order/>", "topic": "S", "at": "yesterday"},
    ]
    subscriptions = [
        {"id": "orders", "query": "/order", "stream": "S"},
        {"id": "shipped", "language": "xscl",
         "query": "S//order->o[sku->a] FOLLOWED BY{a = b, 10 s} S//ship->s[sku->b] PUBLISH done"},
        {"id": "done", "query": "/result", "stream": "done"},
    ]  # fmt: skip
    drop(folder, "subscriptions.jsonl", "".join(json.dumps(item) + "\n" for item in subscriptions))
    source = {"format": "json", "path": str(folder / "in"), "payload": "xml", "document_id": "key",
              "stream_column": "topic", "timestamp": "at", "options": {"maxFilesPerTrigger": "1"}}  # fmt: skip
    changes = {"source": source, "subscriptions": str(folder / "subscriptions.jsonl"), "joins": JoinSettings()}
    reports: list[BatchReport] = []
    for number, line in enumerate(lines):
        drop(folder / "in", f"{number}.json", json.dumps(line) + "\n")
        os.utime(folder / "in" / f"{number}.json", (1_700_000_000 + number,) * 2)
        if number in (1, 4):  # a file is late only after those of an earlier listing
            run_pipeline(settings(folder, **changes), reports.append, spark)
    rows = spark.read.parquet(str(folder / "out")).collect()
    assert sorted((row.subscription_id or "", row.document_ids, row.error and row.error.kind) for row in rows) == [
        ("", None, "late_document"),
        ("", None, "not_well_formed"),
        ("", None, "timestamp"),
        ("done", None, None),
        ("orders", None, None),
        ("orders", None, None),
        ("shipped", ["o1", "s1"], None),
    ]
    assert sum(report.counts["joined"] for report in reports) == 2
    assert reports[-1].joins["join_state_documents"] >= 1
    run_pipeline(settings(folder, **changes, checkpoint=None, sink={"path": str(folder / "once")}), spark=spark)
    assert spark._jsparkSession.getActiveSession().get().equals(spark._jsparkSession), "not the run's private copy"
    once = spark.read.parquet(str(folder / "once")).where("error IS NULL").collect()
    assert {row.notification_id for row in once} == {row.notification_id for row in rows if row.error is None}


@pytest.mark.spark
def test_ctrl_c_ends_a_stream_in_a_process_of_its_own(folder):
    orders(folder / "in", range(4))
    command = [sys.executable, "-m", "sardonyx", "run", "--source", str(folder / "in"), "--checkpoint",
               str(folder / "state"), "-s", str(folder / "subscriptions.txt"), "--sink", str(folder / "out"),
               "--trigger", "0", "--source-option", "maxFilesPerTrigger=2"]  # fmt: skip
    process = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
    )
    try:
        wait_until(
            lambda: (folder / "out" / "batch_id=1" / "_SUCCESS").exists() or process.poll() is not None, 200, "batches"
        )
        os.killpg(process.pid, signal.SIGINT)
        _, errors = process.communicate(timeout=60)
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == 130, errors
    assert re.search(r"batch 1: 2 documents, 2 matched, \d notifications, 0 dead letters", errors)
    assert "Exception" not in errors
    assert errors.rstrip().endswith("stopped; the next run resumes from here")
    assert "Traceback" not in errors
