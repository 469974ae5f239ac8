"""A stream whose checkpoint is lost, partial or misplaced is refused before it overwrites or misses anything."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from click.testing import CliRunner
from pyspark.errors import AnalysisException, StreamingQueryException
from pyspark.sql import functions as sf

from sardonyx.cli import codes, main
from sardonyx.errors import GenerationError, JoinStateError, SettingsError
from sardonyx.spark import PipelineSettings, match_each_batch, matcher, read_results, run_pipeline
from sardonyx.spark.sinks.kafka import checkpoint_id
from sardonyx.spark.sinks.writing import open_sink
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.streams.upgrade import locate
from tests.releases.writers.spark import DOCUMENTS, SUBSCRIPTIONS, put
from tests.spark.spark_support import configured, contents, drop, pairs

URI = "unknown://lake/d/x"
COLUMNS = {"payload": "value", "document_id": "value"}


def settings(folder, **changes) -> PipelineSettings:
    names = {"source": "in", "subscriptions": "s.jsonl", "sink": "out", "checkpoint": "state"}
    given = {setting: str(folder / name) for setting, name in names.items()} | changes
    if isinstance(given["source"], str):
        given["source"] = {"path": given["source"], "timestamp": "modificationTime"}
    return PipelineSettings(**given)


@pytest.fixture(scope="module")
def original(spark, tmp_path_factory):
    folder = tmp_path_factory.mktemp("stream")
    drop(folder, "s.jsonl", SUBSCRIPTIONS)
    put(folder / "in", 0, DOCUMENTS[0])
    run_pipeline(settings(folder), spark=spark)
    (folder / "in" / "00.xml").unlink()
    put(folder / "in", 2, DOCUMENTS[2])
    return folder


@pytest.fixture
def folder(original, tmp_path):
    """A stream that has processed an order in batch 0; its shipment is waiting."""
    return shutil.copytree(original, tmp_path, dirs_exist_ok=True)


def remove(folder: Path, pattern: str) -> None:
    for path in list(folder.glob(pattern)):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


@pytest.mark.parametrize(
    ("lost", "allow", "error", "message"),
    [
        ("*", True, SettingsError, "results of another run"),
        ("offsets", True, GenerationError, "state of an earlier query"),
        ("sardonyx-*", False, GenerationError, "no pins of earlier batches"),
        ("sardonyx-joins", False, JoinStateError, "join state .* is missing"),
    ],
)
def test_a_partial_checkpoint_is_refused(spark, folder, lost, allow, error, message):
    remove(folder / "state", lost)
    before = contents(folder)
    with pytest.raises(error, match=message):
        run_pipeline(settings(folder, allow_state_loss=allow), spark=spark)
    assert contents(folder) == before


def test_a_stream_continues_without_its_state_if_asked(spark, folder, caplog):
    remove(folder / "state", "sardonyx-*")
    drop(folder, "pipeline.yaml", settings(folder).model_dump_json(exclude_unset=True))
    done = CliRunner().invoke(main, ["run", "--config", str(folder / "pipeline.yaml"), "--allow-state-loss"])
    assert done.exit_code == codes.REFUSED, done.output  # one subscription is
    assert "continuing, as allow_state_loss asks" in caplog.text + done.output
    run_pipeline(settings(folder), spark=spark)
    assert pairs(read_results(spark, folder / "out")) == {("00.xml", "orders"), ("02.xml", "label")}


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"batch_id=1/part-0": ""}, "checkpoint ends at batch 0"),
        ({"batch_id=0/part-0": "", "_SARDONYX": '{"run": "other", "format": "parquet"}'}, "another run"),
        ({"day=1/part-0": ""}, "another table"),
        ({"_sardonyx.json": "notes"}, "not Sardonyx's"),
    ],
)
def test_a_foreign_sink_is_refused(spark, folder, files, message):
    for name, text in files.items():
        drop((folder / "other" / name).parent, Path(name).name, text)
    before = contents(folder)
    with pytest.raises(SettingsError, match=message):
        run_pipeline(settings(folder, sink=str(folder / "other")), spark=spark)
    assert contents(folder) == before


def test_a_replay_whose_files_are_gone_keeps_its_results_and_join_state(spark, folder, caplog):
    remove(folder / "state", "commits/*")
    before = contents(folder / "out" / "batch_id=0")
    run_pipeline(settings(folder), spark=spark)
    found = pairs(read_results(spark, folder / "out"))
    assert found == {("00.xml", "orders"), ("02.xml", "label"), ("02.xml", "shipped")}
    assert contents(folder / "out" / "batch_id=0") == before
    assert "only 0 of its 1 documents" in caplog.text


def test_a_batch_that_spark_planned_again_is_no_replay(folder):
    checkpoint = Checkpoint(locate(folder / "state"), joins=True, allow_state_loss=False)
    assert checkpoint.written_documents(0) == 1
    drop(folder / "state" / "offsets", "0", "other offsets")
    assert checkpoint.written_documents(0) is None


def test_rewound_offsets_are_refused_but_lost_commits_are_not(spark, folder):
    state = folder / "state"
    checkpoint = Checkpoint(locate(state), joins=True, allow_state_loss=False)
    shutil.copy(state / "sardonyx-pins/0.json", state / "sardonyx-pins/2.json")
    drop(folder / "out" / "batch_id=2", "part-0", "")
    with pytest.raises(SettingsError, match="results up to batch 2"):
        open_sink(spark, settings(folder), checkpoint)
    shutil.copy(state / "offsets/0", state / "offsets/1")
    remove(state, "commits/*")
    checkpoint.check_start()
    open_sink(spark, settings(folder), checkpoint)


def test_a_stream_keeps_its_id_when_a_kafka_writer_names_the_checkpoint(folder):
    checkpoint_id(folder / "state")
    checkpoint = Checkpoint(locate(folder / "state"), joins=True, allow_state_loss=False)
    assert checkpoint.stream_id == json.loads((folder / "out" / "_SARDONYX").read_text())["run"]


def test_a_sink_without_its_marker_keeps_its_layout(spark, folder):
    drop(folder / "other/batch_id=0/outcome=notification", "part-0", "")
    checkpoint = Checkpoint(locate(folder / "state"), joins=True, allow_state_loss=False)
    open_sink(spark, settings(folder, sink=str(folder / "other")), checkpoint).claim()
    assert (folder / "other" / "_sardonyx.json").exists()


def test_a_caller_may_skip_the_first_batch_and_restart(spark, tmp_path):
    drop(tmp_path, "s.txt", "/a\n")
    written = []

    def run(name: str) -> None:
        drop(tmp_path / "in", name, "<a/>")
        each = match_each_batch(tmp_path / "s.txt", tmp_path / "pins", lambda _, n: written.append(n), **COLUMNS)
        writer = (
            spark.readStream.option("maxFileAge", "36500d")
            .text(str(tmp_path / "in"))
            .writeStream.trigger(availableNow=True)
        )
        writer = writer.foreachBatch(lambda batch, batch_id: each(batch, batch_id) if batch_id else None)
        writer.start(checkpointLocation=str(tmp_path / "spark's offsets")).awaitTermination()

    run("skipped")
    run("matched")
    assert written == [1]
    remove(tmp_path / "pins", "sardonyx-pins")
    with pytest.raises(StreamingQueryException, match="no pins of earlier batches"):
        run("refused")


def test_a_new_stream_into_kafka_warns_of_duplicates(spark, folder, caplog):
    for name, warns in (("state", False), ("new", True)):
        checkpoint = Checkpoint(locate(folder / name), joins=True, allow_state_loss=False)
        open_sink(spark, settings(folder, sink={"format": "kafka"}), checkpoint)
        assert ("starts at batch 0" in caplog.text) == warns


def test_match_each_batch_notices_that_either_part_is_new(spark, folder):
    def run(ours: str, sparks: str) -> None:
        columns = {**COLUMNS, "timestamp": sf.current_timestamp()}
        each = match_each_batch(folder / "s.jsonl", folder / ours, print, write_joined=print, **columns)
        lines = spark.readStream.option("maxFileAge", "36500d").text(str(folder / "in"), recursiveFileLookup=True)
        writer = lines.writeStream.foreachBatch(each).trigger(availableNow=True)
        writer.start(checkpointLocation=str(folder / sparks)).awaitTermination()

    with pytest.raises(StreamingQueryException, match="state of an earlier query"):
        run("state", "new-offsets")
    with pytest.raises(StreamingQueryException, match="sources in the checkpoint offsets"):
        run("other-pins", "state")  # the pipeline's stream has a second source, for deadlines
    run("pins", "offsets")
    drop(folder / "in", "later.xml", "<order/>")
    with pytest.raises(StreamingQueryException, match="no pins of earlier batches"):
        run("new-pins", "offsets")


def test_a_uri_without_a_file_system_is_refused(spark, original, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("checkpoint", "subscriptions", "dtd"):
        with pytest.raises(SettingsError, match=f"{name} .* Spark cannot open"):
            run_pipeline(settings(original, **{name: URI}), spark=spark)
        with pytest.raises(SettingsError, match=f"{name} .* Spark cannot open"):
            match_each_batch(**{"subscriptions": "s.txt", "checkpoint": "state", name: URI}, write=print, **COLUMNS)
    with pytest.raises(SettingsError, match=r"subscriptions .* Spark cannot open"):
        matcher(URI)
    assert "--keep must be a local path" in CliRunner().invoke(main, ["demo", "--keep", URI]).output
    assert "Spark cannot open" in CliRunner().invoke(main, ["run", "--source", ".", "-s", URI]).output
    assert list(tmp_path.iterdir()) == []


def test_state_that_an_earlier_release_misplaced_is_found(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for uri in (URI, "file:///state"):
        drop(Path(uri, "sardonyx-pins"), "0.json", "{}")
    assert locate("file:///state").folder.path == tmp_path / "file:" / "state"
    with pytest.raises(SettingsError, match=f"{tmp_path}/unknown:/lake/d/x: give that path"):
        locate(URI)
    drop(tmp_path / "a%20b" / "offsets", "0", "")
    assert locate("a b").logs.folder.path == tmp_path / "a%20b"


def test_source_and_sink_on_a_default_file_system_that_is_not_local(spark, folder, caplog):
    lake = {"fs.viewfs.mounttable.lake.link./d": folder.as_uri(), "fs.defaultFS": "viewfs://lake/"}
    remote = {"source": "/d/in", "sink": "/d/remote", "checkpoint": str(folder / "first")}
    with configured(spark, lake):
        run_pipeline(settings(folder, **remote), spark=spark)
        assert "not on fs.defaultFS" in caplog.text
        with pytest.raises(SettingsError, match="viewfs://lake/d/remote holds results of another run"):
            run_pipeline(settings(folder, **remote | {"checkpoint": str(folder / "second")}), spark=spark)
        assert pairs(read_results(spark, "viewfs://lake/d/remote")) == {("02.xml", "label")}


@pytest.mark.filterwarnings("ignore:refused subscriptions")
def test_a_single_run_by_outcome_replaces_only_a_single_run(spark, folder):
    drop(folder, "s.txt", "/ship\n/[\n")
    once = {"checkpoint": None, "subscriptions": str(folder / "s.txt")}
    sink = {"path": str(folder / "a [b]"), "format": "json", "by_outcome": True}
    run_pipeline(settings(folder, **once, sink=sink), spark=spark)
    with pytest.raises(AnalysisException, match=r"set sink\.overwrite"):
        run_pipeline(settings(folder, **once, sink=sink), spark=spark)
    sink["overwrite"] = True
    run_pipeline(settings(folder, **once, sink=sink), spark=spark)
    failing = {"path": str(folder / "in"), "document_id": "raise_error('the source failed')"}
    with pytest.raises(Exception, match="the source failed"):
        run_pipeline(settings(folder, **once, sink=sink, source=failing), spark=spark)
    assert pairs(read_results(spark, sink["path"])) == {("02.xml", "1"), (None, "2")}
    assert json.loads((folder / "a [b]/batch_id=0/_manifest.json").read_text())["counts"]["notifications"] == 1
    with pytest.raises(SettingsError, match="results of another run"):
        run_pipeline(settings(folder, **once, sink=sink | {"path": str(folder / "out")}), spark=spark)
