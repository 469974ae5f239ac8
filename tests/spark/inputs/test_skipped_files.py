"""A pipeline reads files of any age, refuses replaced files, and names the files that it leaves out."""

from __future__ import annotations

import json
import logging
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")
from pyspark.errors import StreamingQueryException

from sardonyx.cli.places import check_source
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, match_each_batch, read_results, run_pipeline, skipped_files
from sardonyx.spark.pipeline.advice import lossy_options
from sardonyx.spark.settings import SourceSettings
from sardonyx.spark.sources.hadoop_listing import Listed
from sardonyx.spark.sources.options import source_files
from sardonyx.spark.sources.skipped import checks, own_readers
from sardonyx.system.storage import open_folder
from tests.spark.spark_support import configured, drop, wait_until
from tests.support.storage import mount

DAY_S = 86_400


def dated(folder, name, days_ago, content="<order/>"):
    drop(folder, name, content)
    os.utime(folder / name, (time.time() - days_ago * DAY_S - 60,) * 2)


def pipeline(folder, source, **changes) -> PipelineSettings:
    dated(folder, "s.txt", 0, "/order\n")
    places = {"subscriptions": f"{folder}/s.txt", "sink": f"{folder}/out", "checkpoint": f"{folder}/state"}
    return PipelineSettings(source=source, **places | changes)


def notified(spark, folder) -> list[str]:
    return sorted(row.document_id for row in read_results(spark, folder / "out").where("error IS NULL").collect())


def refused(spark, folder) -> list[str]:
    letters = read_results(spark, folder / "out").where("error.message LIKE 'the file has changed%'")
    return sorted(row.document_id for row in letters.collect())


def told(caplog) -> dict[str, list[str]]:
    """The names in the warnings since the last call, by reason."""
    found: dict[str, list[str]] = {}
    for reason, text in checks._REASONS.items():
        for message in (each for each in caplog.messages if each.endswith(text)):
            found.setdefault(reason, []).extend(re.findall("'(.*?)'", message.removesuffix(text)))
    caplog.clear()
    return found


def test_a_stream_that_ignored_old_files_takes_them_up_and_repeats_nothing(spark, tmp_path, caplog):
    inbox = tmp_path / "in"
    as_before = pipeline(tmp_path, {"path": str(inbox), "options": {"maxFileAge": "7d", "maxFilesPerTrigger": 2}})
    dated(inbox, "read, then forgotten.xml", 100)
    dated(inbox, "reused.xml", 99)
    dated(inbox, "today.xml", 0)
    with configured(spark, {"spark.sql.streaming.fileSource.log.compactInterval": "2"}):
        run_pipeline(as_before, spark=spark)
    dated(inbox, "8 days.xml", 8)
    dated(inbox, "1970.xml", time.time() // DAY_S - 1)
    dated(inbox, "reused.xml", 1)  # Spark has forgotten the name, and reads the new file
    run_pipeline(as_before, spark=spark)
    assert told(caplog) == {"old": ["1970.xml", "8 days.xml"]}
    run_pipeline(pipeline(tmp_path, str(inbox)), spark=spark)
    assert notified(spark, tmp_path) == sorted([*os.listdir(inbox), "reused.xml"])
    assert told(caplog) == {}


def test_a_stream_of_the_user_must_state_the_age_of_files(spark, tmp_path, caplog):
    for name in ("a.xml", "_b.xml"):
        dated(tmp_path / "in", name, 0)
    dated(tmp_path, "s.txt", 0, "/order\n")
    found = []
    each = match_each_batch(
        tmp_path / "s.txt",
        tmp_path / "state",
        lambda rows, _: found.append(rows.count()),
        payload="value",
        document_id="value",
    )
    lines = spark.readStream.text(f"{tmp_path}/in")
    with pytest.raises(SettingsError, match="option maxFileAge"):
        each.attach(lines)
    writer = lines.writeStream.foreachBatch(each).trigger(availableNow=True)
    with pytest.raises(StreamingQueryException, match="option maxFileAge"):
        writer.start(checkpointLocation=f"{tmp_path}/state").awaitTermination()
    lines = spark.readStream.option("MaxFileAge", "7d").text(f"{tmp_path}/in")
    each.attach(lines).trigger(availableNow=True).start().awaitTermination()
    assert (found, told(caplog)) == ([1], {"hidden": [f"{tmp_path}/in/_b.xml"]})


@pytest.mark.parametrize("is_remote", [False, True])
def test_a_replaced_file_is_one_dead_letter(spark, tmp_path, caplog, is_remote):
    inbox = tmp_path / "in"
    root, options = mount(tmp_path) if is_remote else (tmp_path, {})
    settings = pipeline(tmp_path, {"path": f"{root}/in", "options": options | {"pathGlobFilter": "*.xml"}})
    dated(inbox, "kept.xml", 3)
    for days_ago in (3, 2):
        dated(inbox / "_deep", "é 100%.xml", days_ago)
        run_pipeline(settings, spark=spark)
    for commit in tmp_path.glob("state/commits/*1*"):
        commit.unlink()
    (inbox / "_deep" / "é 100%.xml").rename(tmp_path / "away")  # the replay does not need the file
    run_pipeline(settings, spark=spark)
    (tmp_path / "away").rename(inbox / "_deep" / "é 100%.xml")
    run_pipeline(settings, spark=spark)
    assert notified(spark, tmp_path) == ["_deep/é 100%.xml", "kept.xml"]
    assert refused(spark, tmp_path) == ["_deep/é 100%.xml"]
    assert "changed" not in told(caplog)


@pytest.mark.parametrize("columns", [{}, {"payload": "if(length(content) > 0, string(content), raise_error('empty'))"}])
def test_a_source_of_one_file_refuses_its_replacement(spark, tmp_path, caplog, columns):
    settings = pipeline(tmp_path, {"path": f"{tmp_path}/dump.xml", **columns})
    for days_ago in (3, 2):
        dated(tmp_path, "dump.xml", days_ago)
        run_pipeline(settings, spark=spark)
    assert (notified(spark, tmp_path), refused(spark, tmp_path), told(caplog)) == (["dump.xml"], ["dump.xml"], {})


def test_a_replaced_file_in_the_sink_of_another_stream_is_named(spark, tmp_path, caplog):
    dated(inbox := tmp_path / "in", "part-0.xml", 3)
    status = (file := inbox / "part-0.xml").stat()
    entry = {"path": file.as_uri(), "size": status.st_size, "modificationTime": status.st_mtime_ns // 10**6}
    entry |= {"isDir": False, "blockReplication": 1, "blockSize": 0, "action": "add"}
    drop(inbox / "_spark_metadata", "0", f"v1\n{json.dumps(entry)}")
    run_pipeline(settings := pipeline(tmp_path, str(inbox)), spark=spark)
    assert (notified(spark, tmp_path), told(caplog)) == (["part-0.xml"], {})
    dated(inbox, "part-0.xml", 2)
    run_pipeline(settings, spark=spark)
    assert told(caplog) == {"changed": ["part-0.xml"]}


def test_a_file_that_was_put_aside_is_not_read_again(spark, tmp_path):
    dated(inbox := tmp_path / "in", "a.xml", 1)
    run_pipeline(settings := pipeline(tmp_path, str(inbox)), spark=spark)
    (inbox / "_done").mkdir()
    (inbox / "a.xml").rename(inbox / "_done" / "a.xml")
    with pytest.raises(SettingsError, match=r"would read it again as .*/_done/a\.xml"):
        run_pipeline(settings, spark=spark)
    (inbox / "_done").rename(inbox / ".done")
    run_pipeline(settings, spark=spark)
    assert notified(spark, tmp_path) == ["a.xml"]


def test_the_files_that_a_reader_of_the_user_skips(spark, tmp_path):
    for name, content in (("a.xml", "<order/>"), (".b.xml", "<order/>"), ("empty.xml", "")):
        dated(tmp_path, name, 0, content)
    dated(tmp_path / "deep", "c.xml", 0)
    expected = {f"{tmp_path}/{name}" for name in (".b.xml", "empty.xml", "deep/c.xml")}
    batch = spark.read.format("binaryFile").load(str(tmp_path))
    stream = spark.readStream.format("binaryFile").schema(batch.schema).load(str(tmp_path))
    assert set(skipped_files(batch.select("content"))) == set(skipped_files(stream)) == expected
    assert list(skipped_files(spark.read.text(str(tmp_path), recursiveFileLookup=True))) == [f"{tmp_path}/.b.xml"]
    assert skipped_files(spark.range(1)) == {}


def test_a_file_that_is_replaced_under_the_same_time_is_reported_once(spark, tmp_path, caplog):
    inbox = tmp_path / "in"

    def replace(name: str) -> None:
        before = (inbox / name).stat()
        drop(inbox, name, "<Order/>")
        os.utime(inbox / name, ns=(before.st_atime_ns, before.st_mtime_ns))

    for name in ("during.xml", "after.xml", "kept.xml"):
        dated(inbox, name, 1)
    settings = pipeline(tmp_path, str(inbox))
    run_pipeline(settings, lambda _: replace("during.xml"), spark)
    assert told(caplog) == {"replaced": ["during.xml"]}
    replace("after.xml")
    run_pipeline(settings, spark=spark)
    assert told(caplog) == {"replaced": ["after.xml"]}


def test_a_remote_file_that_is_replaced_under_the_same_time_is_reported_by_its_size(spark, tmp_path, caplog):
    inbox = tmp_path / "in"
    for name in ("replaced.xml", "kept.xml"):
        dated(inbox, name, 1)
    uri, options = mount(tmp_path)
    settings = pipeline(tmp_path, {"path": f"{uri}/in", "options": options})
    run_pipeline(settings, spark=spark)
    assert told(caplog) == {}
    before = (inbox / "replaced.xml").stat()
    drop(inbox, "replaced.xml", "<order>new</order>")
    os.utime(inbox / "replaced.xml", ns=(before.st_atime_ns, before.st_mtime_ns))
    run_pipeline(settings, spark=spark)
    assert told(caplog) == {"replaced": ["replaced.xml"]}


@pytest.mark.parametrize("is_stream", [False, True])
def test_skipped_names_are_reported(spark, tmp_path, caplog, is_stream):
    inbox = tmp_path / "in [2024]"
    for name in ("a.xml", "_4711.xml", ".b.xml", "c.xml._COPYING_", "_SUCCESS", "_notes.txt"):
        dated(inbox, name, 0)
    dated(inbox / "_staging", "d.xml", 0)
    dated(inbox / "deep", "é 100%.xml", 0, "")
    dated(tmp_path / "in 2", "what the name matches as a pattern.xml", 0)
    (inbox / "link.xml").symlink_to("nothing")
    source = {"path": str(inbox), "options": {"pathGlobFilter": "*.{xml,gz}"}}
    check_source(f"{inbox}/*.xml", is_stream)
    check_source(f"{inbox}/**/a.xml", is_stream)
    run_pipeline(pipeline(tmp_path, source, **({} if is_stream else {"checkpoint": None})), spark=spark)
    assert notified(spark, tmp_path) == ["_4711.xml", "_staging/d.xml", "a.xml"]
    assert told(caplog) == {
        "hidden": [".b.xml"],
        "unfinished": ["c.xml._COPYING_"],
        "unreadable": ["link.xml"],
    }


@pytest.mark.parametrize(
    ("names", "pattern", "expected"),
    [
        (["a.json", "2024/b.json"], "", {"nested": ["2024/b.json"]}),
        (["a.json", "day=1/b.json"], "", {"nested": ["a.json"]}),
        (["x/a.json", "x/_b.json", "x/y/c.json"], "/*", {"hidden": ["x/_b.json"], "nested": ["x/y/c.json"]}),
    ],
)
def test_the_report_is_what_spark_leaves_out_of_a_remote_table(spark, tmp_path, caplog, names, pattern, expected):
    for name in names:
        drop((tmp_path / name).parent, os.path.basename(name), f'{{"name": "{name}"}}')
    uri, options = mount(tmp_path)
    files = source_files(spark, SourceSettings(path=uri + pattern, format="json", options=options))
    checks.SkippedFiles(spark, "json", files).check()
    assert told(caplog) == expected
    read = spark.read.options(**options).json(uri + pattern, "name string").collect()
    assert set(names) - {row.name for row in read} == {name for each in expected.values() for name in each}


def test_a_running_stream_refuses_a_replaced_file_but_not_a_slowly_written_one(spark, tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(checks, "CHECK_INTERVAL_S", 0.0)
    monkeypatch.setattr(checks, "_PAUSE_FACTOR", 0)
    inbox, reports = tmp_path / "in", []
    for name in ("1 report.xml", "2 deleted.xml"):
        dated(inbox, name, 3 - int(name[0]))
    source = {"path": str(inbox), "options": {"maxFilesPerTrigger": 1}}

    def write_on_after_the_listing() -> None:
        with open(inbox / "slow.xml", "w") as file:
            while not (tmp_path / "state" / "offsets" / "2").exists():
                print(" ", file=file, flush=True)
                time.sleep(0.1)
            file.write("<order/>")

    def on_batch(report) -> None:
        reports.append(report)
        if report.batch_id == 0:
            (inbox / "2 deleted.xml").unlink()  # Spark has listed it

    writer = threading.Thread(target=write_on_after_the_listing, daemon=True)
    writer.start()
    wait_until(lambda: (inbox / "slow.xml").exists(), 10, "the slow file")
    run_pipeline(pipeline(tmp_path, source), on_batch, spark)
    assert notified(spark, tmp_path) == ["1 report.xml", "slow.xml"]
    assert told(caplog) == {"gone": ["2 deleted.xml"]}

    with ThreadPoolExecutor(1) as executor:
        running = executor.submit(run_pipeline, pipeline(tmp_path, source, trigger=0.5), on_batch, spark)
        wait_until(lambda: bool(spark.streams.active) or running.done(), 200, "the stream")
        try:
            drop(inbox, "1 report.xml", "<order new=''/>")
            wait_until(lambda: len(reports) > 3, 200, "the dead letter")
        finally:
            spark.streams.active[0].stop()
        running.result()
    assert (refused(spark, tmp_path), told(caplog), len(reports)) == (["1 report.xml"], {}, 4)


def test_what_tasks_skip_is_logged_on_the_driver(spark, tmp_path, caplog):
    dated(tmp_path / "in", "orders.xml", 0, "<all><order/></all>")
    dated(tmp_path / "in", "other.xml", 0, "<all><Order/></all>")
    run_pipeline(pipeline(tmp_path, {"path": f"{tmp_path}/in", "record": "order"}, checkpoint=None), spark=spark)
    warnings = [each.message for each in caplog.records if (each.name, each.levelno) == ("sardonyx", logging.WARNING)]
    assert warnings == ["'other.xml' is skipped: it has no element 'order'"]


def test_options_that_lose_documents_are_named(spark):
    def said(**source) -> str:
        settings = PipelineSettings(source=source, subscriptions="s.txt")
        return " ".join(lossy_options(spark, settings))

    assert "recursiveFileLookup" in said(path="**/*.parquet", format="parquet")
    assert said(path="in/**") == said(path="in/*/*.xml") == said(path="in/**/*.xml") == said(format="kafka") == ""
    assert "failOnDataLoss is false" in said(format="kafka", options={"failondataloss": False})
    with configured(spark, {"spark.sql.files.ignoreCorruptFiles": "true"}):
        assert "spark.sql.files.ignoreCorruptFiles is true" in said(format="parquet")
        assert said(format="parquet", options={"ignoreCorruptFiles": False}) == ""


@pytest.mark.parametrize(("formats", "warns"), [([], True), (["kafka", "binaryFile"], True), (["kafka"], False)])
def test_spark_connect_says_once_that_it_cannot_tell_if_it_may_read_files(monkeypatch, caplog, formats, warns):
    monkeypatch.setattr(own_readers, "is_connect", lambda _: True)
    monkeypatch.setattr(own_readers, "connect_stream_readings", lambda _: [Mock(format=name) for name in formats])
    readers = own_readers.OwnReaders(None)
    readers.note_stream(Mock(isStreaming=True))
    for _ in range(2):
        readers.check(None, has_ticks=False)
    assert ["files that Spark skips are not reported" in each for each in caplog.messages] == [True] * warns


@pytest.mark.parametrize(("listed_ms", "is_replaced"), [(7_250, True), (7_000, True), (5_000, False)])
def test_a_file_that_is_written_after_the_listing_has_not_kept_its_time(tmp_path, listed_ms, is_replaced):
    (file := tmp_path / "a.xml").touch()
    os.utime(file, (7.25, 7.25))
    listed = Listed("file", 0, 0, listed_ms, str(file))
    replacements = checks._Replacements(open_folder(tmp_path / "state", "checkpoint"), is_local=True)
    assert replacements.is_touched(listed, 0, opened_ns=1) == is_replaced
