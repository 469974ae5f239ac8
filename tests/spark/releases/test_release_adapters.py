"""The Spark API, pipeline files and flags of release 3cc8c1a give its columns, ids and counts."""

import json
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, Notification
from sardonyx import spark as api
from sardonyx.cli import codes, main
from sardonyx.errors import SettingsError
from tests.releases.pages import ORDER, SHIPMENT, SHIPPED, write_inputs

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated; use :DeprecationWarning")

RESULTS = (
    "outcome document_id subscription_id notification_id result document_ids generation kind message line column "
    "offset documents matched_documents notifications dead_letters undecided_pairs unjoined_documents repetitions "
    "payload_bytes oldest_timestamp_us"
)


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_inputs()


def test_the_table_of_match(spark) -> None:
    rows = [("a", ORDER, None), ("b", "<a></b>", None), ("c", ORDER, '{"kind": "source", "message": "gone"}')]
    documents = spark.createDataFrame(rows, "`my id` string, payload string, source_error string").coalesce(1)
    subscriptions = [("f", "/order"), ("fails", "//sku + 1", "xquery"), ("bad", "/[")]
    results = api.match(documents, subscriptions, document_id="my id", index_directory="index")
    assert results.columns == RESULTS.split()
    found = {(row.document_id, row.subscription_id): row for row in results.where("outcome != 'batch'").collect()}
    assert {pair: row.kind or row.notification_id for pair, row in found.items()} == {
        ("a", "f"): Notification.of("a", "f").notification_id,
        ("a", "fails"): "dynamic_error",
        ("b", None): "not_well_formed",
        ("c", None): "source",
        (None, "bad"): "query_syntax",
    }
    assert found["b", None].offset == Broker().publish("<a></b>").dead_letters[0].offset > 0
    assert [row[1:6] for row in api.statistics(results).collect()] == [(3, 1, 1, 2, 1)]
    assert api.current("index").subscriptions == api.prepare(subscriptions, "other").generation.subscriptions == 2


def test_a_join_that_both_releases_accept(spark) -> None:
    rows = [("o", ORDER, "2026-05-01 12:00:00"), ("s", SHIPMENT, "2026-05-01 12:01:00")]
    documents = spark.createDataFrame(rows, "id string, xml string, at string").coalesce(1)
    subscriptions = iter([("j", SHIPPED, "xscl"), ("f", "/order")])
    joined = api.join(documents, subscriptions, payload="xml", document_id="id", timestamp="at")
    assert [(row.subscription_id, row.error) for row in joined.collect()] == [("j", None)]
    assert sorted(row.subscription_id for row in api.notifications(joined).collect()) == ["f", "j"]


def test_a_stream_reports_in_the_callers_thread_and_counts_empty_files(spark) -> None:
    Path("alerts/empty one.xml").touch()
    source = api.SourceConfig("files", Path("alerts"), stream="s", max_files_per_trigger=1)
    joins = {"timestamps": {"s": "//Date"}, "lateness_us": 1}
    config = api.PipelineConfig(source, "shipped.yaml", api.SinkConfig("jsonl", "out"), "state", "once", joins=joins)
    seen = []
    summary = api.run_pipeline(config, lambda progress: seen.append((threading.current_thread(), progress)), spark)
    ((thread, progress),) = seen
    assert thread is threading.current_thread()
    assert progress.joins.watermark_us == 1_777_638_600_000_000 - 1
    assert (summary.documents, summary.dead_letters, summary.notifications) == (3, 1, 1)
    assert summary.counts.payload_bytes == len(ORDER + SHIPMENT)
    assert api.sink_totals("out") == summary.counts
    assert [row.document_ids for row in api.read_notifications(spark, "out").collect()] == [["a.xml", "b.xml"]]
    assert [row.document_id for row in api.read_dead_letters(spark, "out").collect()] == ["empty one.xml"]


def test_ids_below_a_path_with_escaped_wildcards(spark) -> None:
    Path("inbox/empty.xml").touch()
    Path("inbox").rename("in [x]")
    documents = api.read_documents(spark, api.SourceConfig("files", r"in \[x\]/*.xml"))
    assert sorted(row.document_id for row in documents.collect()) == ["a.xml", "empty.xml"]


def test_old_flags(spark) -> None:
    Path("in.jsonl").write_text(json.dumps({"document_id": "m", "payload": ORDER}) + "\nno JSON\n")
    result = CliRunner().invoke(main, "run --source in.jsonl --source-kind jsonl -s alerts.yaml --sink out --json")
    assert result.exit_code == codes.REFUSED, result.output
    assert "--source-kind is deprecated; use --source-format" in result.stderr
    first, last = map(json.loads, result.stdout.splitlines())
    assert first["progress"]["total"] == last["summary"]["counts"]
    (letter,) = api.read_dead_letters(spark, "out").collect()
    assert (letter.document_id[:9], letter.kind) == ("in.jsonl#", "source_format")


def test_json_of_a_command_that_both_releases_accept(spark) -> None:
    result = CliRunner().invoke(main, f"run --source inbox -s alerts.yaml --sink {Path('out').absolute()} --json")
    line = json.loads(result.stdout)
    assert [part["counts"]["notifications"] for part in (line, line["progress"], line["summary"])] == [1, 1, 1]
    assert "deprecated" not in result.stderr
    with pytest.raises(SettingsError, match="keeps no counts"):
        api.sink_totals("out")
