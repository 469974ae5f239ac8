"""Every way of reading a folder finds the same documents."""

from __future__ import annotations

import json
import os
from unittest.mock import patch

import pytest
from click.testing import CliRunner

pytest.importorskip("pyspark")
from sardonyx import read_tables
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.inputs.files import find_files
from sardonyx.spark import PipelineSettings, SourceSettings, read, read_results, run_pipeline
from sardonyx.spark.jvm.hadoop import without_authority
from sardonyx.spark.sources.hadoop_listing import SourceFiles
from sardonyx.spark.sources.options import listing_options, source_files, without_marks
from tests.spark.spark_support import configured, drop
from tests.support.cases.files import DOCUMENTS, write_files
from tests.support.storage import mount

FIELDS = {"root": "name(/*)"}


@pytest.fixture
def inbox(tmp_path):
    (tmp_path / "s.txt").write_text("/order\n")
    return write_files(tmp_path / "_in")


def documents(rows) -> list[str]:
    return sorted("error in " * bool(row["error"]) + row["document_id"].rpartition("/_in/")[2] for row in rows)


def run(spark, folder, source, **more) -> list[str]:
    settings = PipelineSettings(source=source, subscriptions=f"{folder}/s.txt", sink=f"{folder}/out", **more)
    run_pipeline(settings, spark=spark)
    return documents(read_results(spark, folder / "out").collect())


def test_match(inbox, tmp_path):
    result = CliRunner().invoke(main, ["match", "-s", f"{tmp_path}/s.txt", "--json", str(inbox)])
    assert documents({"error": None} | json.loads(line) for line in result.stdout.splitlines()) == DOCUMENTS
    assert "unfinished files of writers are left out: 2," in result.stderr


def test_a_pattern_names_the_folders_that_it_leaves_out(inbox):
    warnings = []
    assert find_files([f"{inbox}/_[lo]*"], warnings.append) == [f"{inbox}/_late.xml"]
    assert find_files([f"{inbox}/_[lo]*/**"], warnings.append) == [f"{inbox}/_old/_a %41.xml"]
    assert find_files([f"{inbox}/_temporary/*/*.xml"], warnings.append) == [f"{inbox}/_temporary/0/a.xml"]
    assert warnings == [
        f"{inbox}/_[lo]*: folders such as {inbox}/_old are left out; for their files, add {inbox}/_[lo]*/**"
    ]
    assert find_files([f"{inbox}/**"], print) == find_files([str(inbox)], print)


@pytest.mark.filterwarnings("ignore::UserWarning")
def test_read_tables(inbox, caplog):
    tables = read_tables(inbox, FIELDS)
    rows = (row | {"error": row.get("kind")} for table in tables.values() for row in table.to_pylist())
    assert documents(rows) == DOCUMENTS
    assert read_tables(inbox, FIELDS, record="order")["documents"]
    assert caplog.text.count("record, extract and dtd do not apply to tables") == 1


def test_read(spark, inbox):
    assert documents(read(inbox, FIELDS).collect()) == DOCUMENTS
    filtered = read(f"{inbox}/_*", FIELDS, options={"pathGlobFilter": "{_late,_a}*"})
    assert documents(filtered.collect()) == ["_late.xml", "_old/_a %41.xml"]


@pytest.mark.parametrize(("glob", "found"), [("*_late.xml", ["_late.xml"]), ("*=*", []), ("sub_*", [])])
def test_a_glob_filter_sees_the_real_names(spark, inbox, glob, found):
    (inbox / "sub_$folder$").touch()
    assert documents(read(inbox, FIELDS, options={"pathGlobFilter": glob}).collect()) == found


def test_a_saved_draft_keeps_the_same_files_whole(spark, tmp_path):
    contents = {"a.xml": "<posts><post n='1'/><post n='2'/></posts>", "b.xml": "<note/>", "c.xml": "<posts n='0'/>"}
    for name, content in contents.items():
        (tmp_path / name).write_text(content)
    (tables := read_tables(f"{tmp_path}/*.xml")).save_fields(tmp_path / "draft.yaml")
    rows = read(f"{tmp_path}/*.xml", tmp_path / "draft.yaml").collect()
    assert documents(rows) == sorted(tables["documents"]["document_id"].to_pylist())
    source = {"path": f"{tmp_path}/*.xml", "record_ids": "offset"}
    run_pipeline(PipelineSettings(source=source, fields=tmp_path / "draft.yaml", sink=f"{tmp_path}/out"), spark=spark)
    written = read_results(spark, tmp_path / "out" / "documents").collect()
    assert sorted(f"{tmp_path}/{row.document_id}" for row in written) == documents(rows)


@pytest.mark.parametrize("record_ids", ["offset", "number"])
def test_the_linked_tables_of_a_dump_have_file_keys_or_a_warning(spark, tmp_path, caplog, record_ids):
    (dump := tmp_path / "a.xml").write_text("<sales><header shop='x'/><sale n='1'/><sale n='2'/></sales>")
    (tables := read_tables(dump, record="/sales/*", linked=True)).save_fields(draft := tmp_path / "draft.yaml")
    places = {"sink": f"{tmp_path}/out", "checkpoint": f"{tmp_path}/state"}
    source = {"path": f"{tmp_path}/*.xml", "record_ids": record_ids}
    run_pipeline(PipelineSettings(source=source, fields=draft, linked=True, **places), spark=spark)
    sales = read_results(spark, tmp_path / "out" / "sale")
    assert ("lack file_id and file_offset" in caplog.text) == (record_ids == "number")
    if record_ids == "offset":
        assert sales.select("file_id", "file_offset").collect() == [("a.xml", 25), ("a.xml", 38)]
    else:
        assert [*sales.columns, "file_id", "file_offset"] == tables["sale"].column_names


def test_a_pipeline_reads_neither_its_own_files_nor_a_table_with_a_log(spark, inbox, tmp_path):
    source = {"path": str(inbox)}
    with pytest.raises(SettingsError, match="would read its own files"):
        run(spark, tmp_path, source, checkpoint=str(inbox))
    places = {"sink": f"{inbox}/may/../_out", "checkpoint": f"{inbox}/may/state"}
    for _ in range(2):
        run_pipeline(PipelineSettings(source=source, subscriptions=f"{tmp_path}/s.txt", **places), spark=spark)
    assert documents(read_results(spark, inbox / "_out").collect()) == DOCUMENTS
    (inbox / "table" / "_delta_log").mkdir(parents=True)
    drop(inbox / "table" / "day=1", "part-0.snappy.parquet", "")
    assert documents(read(f"{inbox}/**/_late.xml", FIELDS, options={"pathGlobFilter": "*"}).collect()) == ["_late.xml"]
    with pytest.raises(Exception, match="table is a table whose files may hold deleted rows"):
        run(spark, tmp_path, source)
    (inbox / "may" / "_spark_metadata").mkdir()
    with pytest.raises(SettingsError, match="give that folder without a pattern"):
        run(spark, tmp_path, source | {"path": f"{inbox}/may/*.txt"})
    with pytest.raises(SettingsError, match="give that folder without a pattern"):
        read(f"{inbox}/may/*.txt", FIELDS, streaming=True)


def test_a_stream_takes_up_the_files_that_sparks_own_listing_has_skipped(spark, inbox, tmp_path):
    found = []
    plain = spark.readStream.format("binaryFile").schema(
        spark.read.format("binaryFile").load(f"{inbox}/two.zip").schema
    )
    writer = plain.load(str(inbox), recursiveFileLookup=True).writeStream.foreachBatch(lambda *_: None)
    writer.trigger(availableNow=True).start(checkpointLocation=f"{tmp_path}/state").awaitTermination()
    writer = read(inbox, FIELDS, streaming=True).writeStream.foreachBatch(lambda rows, _: found.extend(rows.collect()))
    writer.trigger(availableNow=True).start(checkpointLocation=f"{tmp_path}/state").awaitTermination()
    assert documents(found) == ["_late.xml", "_metadata_1.xml", "_old/_a %41.xml"]


@pytest.mark.parametrize(("is_stream", "is_remote"), [(False, False), (True, False), (True, True)])
def test_a_pipeline(spark, inbox, tmp_path, caplog, is_stream, is_remote):
    root, options = mount(tmp_path) if is_remote else (tmp_path, {})
    source = {"path": f"{root}/_in", "options": options}
    assert run(spark, tmp_path, source, checkpoint=f"{tmp_path}/state" if is_stream else None) == DOCUMENTS
    assert [message.partition(" in ")[0] for message in caplog.messages] == [
        "Spark skips '.hidden.xml'",
        "Spark skips '_temporary', 'may/a.xml._COPYING_'",
    ]


def test_a_pattern_applies_at_every_depth_and_repeats_no_file(spark, inbox, tmp_path):
    source, state = {"path": f"{inbox}/**/a*.xml"}, f"{tmp_path}/state"
    (inbox / "may" / "a.xml").write_text("<order/>")
    (inbox / "_metadata" / "a.xml").rename(inbox / "a.xml")
    own_rules = SourceFiles(source["path"], str(inbox), listing_options(spark, "file:", {}, roots={}), is_local=True)
    with patch("sardonyx.spark.sources.options.source_files", return_value=own_rules):  # as in stored checkpoints
        assert run(spark, tmp_path, source, checkpoint=state) == ["_day=1/a.xml", "may/a.xml"]
    (inbox / "may" / "deep").mkdir()
    (inbox / "may" / "deep" / "at 10:00.xml").write_text("<order/>")
    expected = ["_day=1/a.xml", "a.xml", "may/a.xml", "may/deep/at 10:00.xml"]
    assert run(spark, tmp_path, source, checkpoint=state) == expected
    assert documents(read(source["path"], FIELDS).collect()) == expected


@pytest.mark.parametrize(
    ("pattern", "is_remote", "payload"), [("*", False, "string(content)"), ("*/*.xml", True, "content")]
)
def test_a_checkpoint_of_sparks_own_listing_repeats_no_file(spark, tmp_path, pattern, is_remote, payload):
    """That listing enters a folder with `_` if the pattern matches it."""
    (tmp_path / "s.txt").write_text("/order\n")
    root, options = mount(tmp_path) if is_remote else (tmp_path, {})
    source, state = {"path": f"{root}/in/{pattern}", "options": options, "payload": payload}, f"{tmp_path}/state"
    for folder in ("_old", "may"):
        drop(tmp_path / "in" / folder, "a %41.xml", "<order/>")
    chosen = listing_options(spark, f"{root}/in", options, roots={})
    own_rules = SourceFiles(source["path"], f"{root}/in", chosen, is_local=not is_remote)
    with patch("sardonyx.spark.sources.options.source_files", return_value=own_rules):
        assert run(spark, tmp_path, source, checkpoint=state) == ["_old/a %41.xml", "may/a %41.xml"]
    drop(tmp_path / "in" / "_old", "_b.xml", "<order/>")
    drop(tmp_path / "in" / ".hidden", "c.xml", "<order/>")
    assert run(spark, tmp_path, source, checkpoint=state) == ["_old/_b.xml", "_old/a %41.xml", "may/a %41.xml"]


def test_the_listing_reads_a_file_once_if_one_path_lies_below_another(spark, inbox):
    paths = [f"{inbox}/_l*.xml", f"{inbox}/_old/*.xml", f"{inbox}/_late.xml", f"{inbox}/may/../_metadata/"]
    rows = read(paths, FIELDS, options={"pathGlobFilter": "*"})
    assert documents(rows.collect()) == ["_late.xml", "_old/_a %41.xml", "may/../_metadata/a.xml"]


@pytest.mark.parametrize("rest", ["[1]/", "[1]/_a.xml", r"\[1\]/*.xml"])
def test_the_listing_takes_special_characters_literally(spark, tmp_path, rest):
    (inbox := tmp_path / "a +($^%41,[1]").mkdir()
    (inbox / "_a.xml").write_text("<order/>")
    options = {"recursiveFileLookup": "*" in rest}
    source = SourceSettings(path=f"{tmp_path}/a +($^%41,{rest}", options=options)
    files = source_files(spark, source)
    listed = without_marks(spark.read.load(files.path, "binaryFile", **files.options))
    assert [without_authority(row.path) for row in listed.collect()] == [f"{inbox}/_a.xml"]


def test_the_listing_applies_a_pattern_at_the_root_of_a_remote_file_system(spark, inbox):
    root, options = mount(inbox)
    rows = read(f"{root}*/packed.gz", subscriptions=f"{inbox.parent}/s.txt", options=options)
    assert documents(rows.collect()) == [f"{root}/packed.gz"]


def test_a_path_among_the_options_and_a_payload_expression_skip_nothing(spark, inbox, tmp_path):
    source = {"options": {"path": f"{inbox}/[_e][lm]*.xml"}, "payload": "string(content)", "document_id": "path"}
    assert run(spark, tmp_path, source) == ["_late.xml", "_metadata_1.xml", "error in empty.xml"]


def test_a_repeated_batch_keeps_the_files_that_a_new_pattern_omits(spark, inbox, tmp_path):
    source, state = {"path": f"{inbox}/_[lo]*"}, tmp_path / "state"
    first = run(spark, tmp_path, source, checkpoint=str(state))
    for file in [*state.glob("commits/*"), state / "sardonyx-written.json"]:
        file.unlink()
    repeated = run(spark, tmp_path, source | {"path": f"{inbox}/_l*"}, checkpoint=str(state))
    assert first == repeated == ["_late.xml", "_old/_a %41.xml"]


@pytest.mark.parametrize(("pattern", "kept"), [("**/*.xml", ["a.txt"]), ("*/**", ["a.txt", "b.xml"]), ("**/*", [])])
def test_clean_source_removes_only_files_that_were_read(spark, tmp_path, pattern, kept):
    (inbox := tmp_path / "in [1]").mkdir()
    for time, name in enumerate(["a.txt", "b.xml", "c.xml"], 1):
        (inbox / name).write_text("<order/>")
        os.utime(inbox / name, (time, time))
    options = {"cleanSource": "delete", "maxFilesPerTrigger": "1"}
    with configured(spark, {"spark.sql.streaming.fileSource.cleaner.numThreads": "0"}):
        rows = read(f"{inbox}/{pattern}", FIELDS, streaming=True, options=options)
        writer = rows.writeStream.format("noop").trigger(availableNow=True)
        writer.start(checkpointLocation=f"{tmp_path}/state").awaitTermination()
    assert sorted(file.name for file in inbox.glob("[ab].*")) == kept


@pytest.mark.parametrize("record_kinds", [False, True])
def test_only_the_field_options_give_file_keys_and_plain_ids(spark, tmp_path, record_kinds):
    for name, content in {"a.xml": "<a><x n='1'/></a>", "b.xml": "<b/>", "c.xml": "<a n='0'/>"}.items():
        (tmp_path / name).write_text(content)
    (fields := tmp_path / "fields.yaml").write_text(
        "record: /a/*|/b with ancestors\n"
        "fields: {x: {each: /a/x, fields: {n: '@n'}}, total: /a/@n, rest: {type: rescued}}\n"
        + "field_options: {record_kinds: true, whole_files: true}"
        * record_kinds
    )
    ids = ["a.xml@3", "b.xml" if record_kinds else "b.xml@0", "c.xml"]
    columns = ["document_id", "x_index", "n", *["file_id", "file_offset"] * record_kinds]
    files, full_ids = f"{tmp_path}/*.xml", [f"{tmp_path}/{each}" for each in ids]

    tables = read_tables(files, fields, linked=True)
    assert (tables["documents"]["document_id"].to_pylist(), tables["x"].column_names) == (full_ids, columns)
    assert documents(read(files, fields).collect()) == full_ids
    arguments = ["match", "-q", "/*", "--fields", str(fields), "--record-ids", "offset", "--json", files]
    lines = CliRunner().invoke(main, arguments).stdout.splitlines()
    assert [json.loads(line)["document_id"] for line in lines] == full_ids

    places = {"sink": f"{tmp_path}/out", "checkpoint": f"{tmp_path}/state"}
    source = {"path": files, "record_ids": "offset"}
    dumped = PipelineSettings(source=source, fields=fields, linked=True, **places).model_dump()
    run_pipeline(PipelineSettings(**dumped), spark=spark)
    assert sorted(row.document_id for row in read_results(spark, tmp_path / "out" / "documents").collect()) == ids
    assert read_results(spark, tmp_path / "out" / "x").columns == columns
    (tmp_path / "d.xml").write_text("<b/>")
    with pytest.raises(SettingsError, match="record_kinds was"):
        run_pipeline(PipelineSettings(**dumped | {"field_options": {"record_kinds": not record_kinds}}), spark=spark)
