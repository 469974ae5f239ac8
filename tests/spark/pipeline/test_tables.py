"""A pipeline without subscriptions writes the tables of `sardonyx convert`."""

from __future__ import annotations

import gzip
import json
import threading
from collections import Counter
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from click.testing import CliRunner
from pyspark.errors import AnalysisException

from sardonyx import Fields, _core
from sardonyx.cli import codes, main
from sardonyx.cli.places import check_sink
from sardonyx.errors import SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.pipeline import tables
from sardonyx.spark.schemas import field_types
from sardonyx.spark.sinks import parquet
from sardonyx.spark.sinks.run_files import RunFiles
from sardonyx.spark.sinks.writing import open_sink
from sardonyx.spark.sources.documents import open_documents
from sardonyx.spark.sources.files import TaskInput
from sardonyx.spark.sources.reader import Split
from sardonyx.spark.sources.storage import LocalStorage
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.streams.upgrade import locate
from sardonyx.spark.tasks.results import TableTask, runs_of
from sardonyx.tables.converter import Converter
from sardonyx.tables.layouts import LinkedTables
from tests.spark.pipeline.invoices import FIELDS, LINE, converted, dump, invoice, written
from tests.spark.spark_support import configured, drop
from tests.support.storage import mount


def test_a_task_parses_once_for_all_tables_and_bounds_its_files(tmp_path, monkeypatch):
    payloads = [invoice(2).encode()] * 100 + [gzip.compress(invoice(1, "free").encode()), b"\x1f\x8b\x08", b"<a/>"]
    batch = pa.record_batch(
        {"document_id": [*map(str, range(102)), None], "payload": payloads, "stream": pa.nulls(103)}
    )
    converter = Converter(fields := Fields(FIELDS), LinkedTables(fields), FileReader(), datetime.now(UTC))
    task, counts, before = TableTask(converter, SimpleNamespace(add=len)), Counter(), _core.parse_count()
    monkeypatch.setattr(parquet, "_FILE_BYTES", 1000)
    output = parquet.ParquetOutput(LocalStorage(), str(tmp_path), converter.schemas)
    files = output.write(task(TaskInput(runs_of([batch, batch.slice(0, 100)])), counts))
    assert _core.parse_count() - before == 201
    assert counts == {"documents": 203, "rows": 201 + 401 + 802, "dead_letters": 2, "field_errors": 1}
    assert sum(pq.read_metadata(tmp_path / file).num_rows for file in files) == counts["rows"] + 3
    assert len(files) > len(converter.schemas)


def test_rows_wait_for_sparks_writer_in_bounded_messages(monkeypatch):
    rows = pa.table({"lines": [[{"text": f"{number:100}"}] for number in range(1000)]})
    monkeypatch.setattr(tables, "_MESSAGE_BYTES", 10_000)
    *packed, _ = tables._pack(lambda *_: [("documents", rows)], {"documents": rows.schema}, iter(()))
    assert max(batch.nbytes for batch in packed) < 11_000
    assert pa.Table.from_batches(tables._unpack(rows.schema, packed)) == rows


def test_a_dump_whose_subfolder_has_vanished_is_a_dead_letter(spark, tmp_path):
    files = open_documents(spark, PipelineSettings(source=str(tmp_path), record="invoice", fields=FIELDS)).files
    (letter,) = files.reader.runs([Split(f"file:{tmp_path}/gone/a.xml", "gone/a.xml")])
    assert letter.kind == "source"


def test_the_command_cuts_a_dump_and_replaces_its_own_tables(spark, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    drop(tmp_path / "in", "a dump.xml", dump(300))
    drop(tmp_path / "in", "other.xml", "<other>1</other>")
    drop(tmp_path, "f.yaml", json.dumps({"record": "invoice", "fields": FIELDS}))
    out = tmp_path / "out [1]"
    command = ["run", "--source", "in", "--fields", "f.yaml", "--sink", str(out)]
    drop(out / "_sardonyx-staging" / "killed", "part-0.parquet", "torn")
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "30k"}):
        result = CliRunner().invoke(main, [*command, "--linked", "--record-ids", "offset"], catch_exceptions=False)
    assert result.exit_code == codes.REFUSED, result.output
    assert "in all: 301 documents, 1,200 rows, 1 dead letter, 1 field error" in result.output
    assert written(out) == converted(tmp_path / "in", record="invoice", linked=True)
    assert len(list(out.glob("documents/part-*"))) > 1

    result = CliRunner().invoke(main, [*command, "--overwrite"], catch_exceptions=False)
    assert {path.name for path in out.glob("[!.]*")} == {"documents", "dead_letters", "_SARDONYX_FILES", "_SUCCESS"}
    rows = read_results(spark, out / "documents").selectExpr("document_id", "string(day)").collect()
    assert sorted(rows) == sorted((f"a dump.xml#{number}", "0001-01-01") for number in range(300))
    drop(out / "documents", "theirs.parquet", "")
    with pytest.raises(SettingsError, match=r"holds documents/theirs\.parquet"):
        RunFiles(HadoopPath(spark, str(out)), overwrite=True)


@pytest.mark.parametrize("payload", ["payload", pytest.param("trim(payload)", marks=pytest.mark.soak)])
def test_a_parquet_column_becomes_a_table_of_lines(spark, tmp_path, payload):
    (tmp_path / "in %20").mkdir()
    documents = pa.table({"document_id": range(100), "payload": list(map(invoice, range(100)))})
    pq.write_table(documents, tmp_path / "in %20" / "a.parquet")
    source = {"format": "parquet", "path": str(tmp_path / "in %20"), "payload": payload}
    run_pipeline(
        PipelineSettings(source=source, fields=FIELDS, explode="line", sink=str(tmp_path / "out")), None, spark
    )
    assert written(tmp_path / "out") == converted(tmp_path / "in %20", explode="line")


@pytest.mark.soak
def test_storage_that_only_hadoop_knows_gives_the_same_tables(spark, tmp_path):
    uri, options = mount(tmp_path)
    drop(tmp_path / "in", "a.xml", dump(100))
    drop(tmp_path / "in", "other.xml", "<other>1</other>")
    source = {"path": f"{uri}/in", "options": options, "record": "invoice", "record_ids": "offset"}
    sink = {"path": f"{uri}/out", "options": options}
    run_pipeline(PipelineSettings(source=source, fields=FIELDS, linked=True, sink=sink), None, spark)
    assert written(tmp_path / "out") == converted(tmp_path / "in", record="invoice", linked=True)


@pytest.mark.soak
@pytest.mark.parametrize("file_format", ["parquet", "json"])
def test_an_empty_source_gives_empty_tables_that_a_rerun_fills(spark, tmp_path, file_format):
    (tmp_path / "in").mkdir()
    sink = {"path": str(tmp_path / "out"), "format": file_format, "overwrite": True}
    settings = PipelineSettings(source=str(tmp_path / "in"), fields={"the.n": FIELDS["number"]}, sink=sink)
    with pytest.warns(UserWarning, match="there is no document"):
        run_pipeline(settings, spark=spark)
    assert read_results(spark, tmp_path / "out" / "documents").collect() == []
    drop(tmp_path / "in", "a", invoice(7))
    run_pipeline(settings, spark=spark)
    assert read_results(spark, tmp_path / "out" / "documents").collect() == [("a", 7)]
    with pytest.raises(SettingsError, match="holds several tables"):
        read_results(spark, tmp_path / "out")


def test_only_the_named_files_of_the_latest_run_become_visible(spark, tmp_path):
    first, second = (RunFiles(HadoopPath(spark, str(tmp_path)), overwrite=False) for _ in range(2))
    for folder in (first.stage(), second.stage()):
        for name in ("part-won", "part-lost"):
            drop(tmp_path / folder.removeprefix("file:"), name, "")
    with pytest.raises(SettingsError, match="another run has taken over"):
        first.commit(["part-lost"], list)
    first.discard()
    with pytest.raises(OSError, match="all hosts must share the sink"):
        second.commit(["part-won", "part-elsewhere"], list)
    second.commit(["part-won"], list)
    second.discard()
    assert {path.name for path in tmp_path.glob("[!.]*")} == {"part-won", "_SARDONYX_FILES", "_SUCCESS"}


def test_a_commit_moves_its_files_at_once_and_without_the_marker_of_success(spark, tmp_path, monkeypatch):
    together, move, was_marked = threading.Barrier(3, timeout=120), HadoopPath.move, []

    def move_with_the_others(*arguments):
        together.wait()
        move(*arguments)
        was_marked.append(any(tmp_path.rglob("_SUCCESS")))

    monkeypatch.setattr(HadoopPath, "move", move_with_the_others)
    for run in ("first", "second"):
        files = RunFiles(HadoopPath(spark, str(tmp_path)), overwrite=True)
        staging = tmp_path / files.stage().removeprefix("file:")
        for table in "abc":
            drop(staging / table, run, "")
        files.commit([f"{table}/{run}" for table in "abc"], list)
        files.discard()
        assert [path.name for path in tmp_path.glob("[abc]/*")] == [run] * 3
        assert (tmp_path / "_SUCCESS").exists()
    assert was_marked == [False] * 6


def test_an_interrupted_commit_is_reported_until_a_rerun_replaces_it(spark, tmp_path, monkeypatch):
    sink, schema = HadoopPath(spark, str(tmp_path)), field_types(pa.schema({"document_id": pa.string()})).json()

    def commit(table):
        files = RunFiles(sink, overwrite=True)
        drop(tmp_path / files.stage().removeprefix("file:") / table, "part-0.json", "{}")
        files.commit([f"{table}/part-0.json"], lambda: sink.write(f"{table}/_sardonyx-schema/fields.json", schema))
        files.discard()

    commit("notes")
    drop(tmp_path / "notes", "_theirs", "")
    with monkeypatch.context() as patched:
        patched.setattr(HadoopPath, "move", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            commit("lines")
    for path in (tmp_path, tmp_path / "lines"):
        with pytest.raises(SettingsError, match="are incomplete"):
            read_results(spark, path)
    with pytest.raises(SettingsError, match="are incomplete"):
        check_sink(str(tmp_path), is_new=True)
    with pytest.raises(AnalysisException, match="are incomplete"):
        RunFiles(sink, overwrite=False)
    commit("documents")
    assert {path.name for path in tmp_path.glob("[!.]*")} == {"documents", "notes", "_SARDONYX_FILES", "_SUCCESS"}
    assert [path.name for path in tmp_path.glob("notes/*")] == ["_theirs"]


def test_a_stream_repeats_a_batch_in_place_and_its_lines_gain_a_member(spark, tmp_path, caplog):
    def run(members, **more):
        drop(tmp_path, "f.yaml", json.dumps({"fields": {"line": {"each": "//line", "fields": members}}}))
        places = {name: str(tmp_path / name) for name in ("source", "sink", "checkpoint")}
        settings = PipelineSettings(fields=tmp_path / "f.yaml", explode="line", **places, **more)
        run_pipeline(settings, lambda _: drop(tmp_path, "f.yaml", "edited"), spark)

    drop(tmp_path / "source", "a", invoice(1, "2.125"))
    run({"price": LINE["price"]})
    assert len(written(tmp_path / "sink")["dead_letters"]) == caplog.text.count("f.yaml has changed") == 1
    for commit in tmp_path.glob("checkpoint/commits/*"):
        commit.unlink()
    run({"exact": ["price", "decimal(14,4)"]})
    assert read_results(spark, tmp_path / "sink" / "documents").collect() == [("a", None, Decimal("2.125"))]
    assert written(tmp_path / "sink")["dead_letters"] == []
    with pytest.raises(SettingsError, match="began without subscriptions"):
        run({"price": LINE["price"]}, subscriptions=str(tmp_path / "s.txt"))


def test_a_stream_writes_each_table_before_its_parent(spark, tmp_path, monkeypatch):
    order = []
    monkeypatch.setattr(tables.TableLoader, "_append", lambda _self, _batch_id, name, _rows: order.append(name))
    drop(tmp_path / "source", "a", invoice(1))
    places = {name: str(tmp_path / name) for name in ("source", "sink", "checkpoint")}
    run_pipeline(PipelineSettings(fields=FIELDS, linked=True, **places), spark=spark)
    assert order == ["dead_letters", "tag", "line", "documents"]


@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("is_kafka", [False, True])
def test_a_changed_path_needs_confirming_unless_a_release_began_the_sink(
    spark, tmp_path, caplog, is_released, is_kafka
):
    sink = {"format": "kafka"} if is_kafka else str(tmp_path / "out")
    checkpoint = Checkpoint(locate(tmp_path / "state"), joins=False, allow_state_loss=False)

    def start(path, **more):
        given = {"subscriptions": "s", "fields": {"n": path}, "sink": sink, "checkpoint": "state"}
        open_sink(spark, PipelineSettings(source="in", **given, **more), checkpoint).claim()

    start("/a")
    for folder in ("state/offsets", "state/commits", "out/batch_id=0"):
        drop(tmp_path / folder, "0", "")
    if is_released:
        (tmp_path / ("state/sardonyx-fields.json" if is_kafka else "out/_sardonyx-schema/definition.json")).unlink()
        start("/a")
    else:
        with pytest.raises(SettingsError, match=r"the path was '/a', and is now '/b'.*--allow-field-changes"):
            start("/b")
    start("/b", allow_field_changes=not is_released)
    start("/b")
    assert caplog.text.count("have another meaning") == 1


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ({"linked": True, "subscriptions": "s"}, "takes no subscriptions"),
        ({"sink": {"format": "kafka"}}, r"subscribe to /\*"),
        ({"sink": {"path": "out", "by_outcome": True}}, "by_outcome needs subscriptions"),
        ({"fields": "missing.yaml"}, "missing.yaml cannot be read"),
    ],
)
def test_wrong_settings_are_refused(more, message):
    with pytest.raises(SettingsError, match=message):
        PipelineSettings(**{"source": "in", "fields": FIELDS} | more)
