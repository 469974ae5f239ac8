"""The planner and the task of `read`, without a JVM."""

from __future__ import annotations

import gzip
import io
import json
import pickle
import random
import shutil
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import fs

pytest.importorskip("pyspark")
from sardonyx import Fields, Limits, Subscription, read_tables
from sardonyx.errors import SettingsError
from sardonyx.inputs import concatenated
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.rows import DocumentColumns
from sardonyx.notification_ids import FileIds, NotificationIds
from sardonyx.spark import prepare, read
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.schemas import FILE_PATH
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.sources.listing import find_splits, located
from sardonyx.spark.sources.locations import FileNames
from sardonyx.spark.sources.planning import Cluster, plan_tasks
from sardonyx.spark.sources.reader import Split, SplitReader
from sardonyx.spark.sources.records import _of_payloads
from sardonyx.spark.sources.storage import ArrowStorage, LocalStorage
from sardonyx.spark.tasks.flat_rows import FlatRows
from sardonyx.spark.tasks.read import ReadTask
from sardonyx.spark.tasks.results import TableTask
from sardonyx.spark.worker import IndexReference
from sardonyx.tables.converter import Converter
from sardonyx.tables.layouts import OneTable
from tests.spark.reading.orders import FIELDS, SUBSCRIPTIONS, counted, expected, write_dump, write_inbox, write_table

LOCAL, ARROW = LocalStorage(), ArrowStorage(fs.LocalFileSystem())
each_storage = pytest.mark.parametrize("storage", [LOCAL, ARROW], ids=["local", "arrow"])


class LocalIndex(IndexReference):
    def path(self):
        return nullcontext(self.file)


class Task(NamedTuple):
    source: SplitReader
    work: ReadTask


def read_task(storage=LOCAL, fields=FIELDS, *, explode=None, record=None, subscriptions=None, **options):
    index, typed = LocalIndex(Limits()), fields and Fields(fields)
    if subscriptions:
        generation = prepare(subscriptions).generation
        index = LocalIndex(Limits(), str(generation.path), generation.content_hash)
    reader = options.pop("reader", FileReader(record, by_offset=True, needs_records=True))
    source = SplitReader(storage, reader, **{"columns": DocumentColumns()} | options)
    layout = FlatRows(typed, explode, bool(subscriptions), "error")
    return Task(
        source, ReadTask(reader, MatchTask(index, ids=NotificationIds(files=FileIds("", "/")), fields=typed), layout, 0)
    )


def with_work(task, **changes):
    return task._replace(work=replace(task.work, **changes))


def planned(task, path, task_bytes=1 << 27):
    return plan_tasks(find_splits(task.source.storage, [str(path)], print), task.source, Cluster(2, task_bytes), print)


def rows_of(task, tasks):
    return [
        row
        for splits in tasks
        for batch in FileSource(task.source).run(task.work, iter(splits))
        for row in batch.to_pylist()
    ]


@pytest.fixture(scope="module")
def inbox(tmp_path_factory):
    return write_inbox(tmp_path_factory.mktemp("inbox"))


@each_storage
@pytest.mark.parametrize("explode", [None, "lines"])
@pytest.mark.parametrize("subscriptions", [None, SUBSCRIPTIONS])
def test_rows_equal_those_of_convert_and_broker(inbox, storage, explode, subscriptions):
    task = read_task(storage, explode=explode, subscriptions=subscriptions)
    task = with_work(task, match=replace(task.work.match, output_bytes=10_000))
    task, tasks = pickle.loads(pickle.dumps((task, planned(task, inbox))))
    assert counted(rows_of(task, tasks)) == expected(inbox, explode=explode, subscriptions=subscriptions)


@each_storage
@pytest.mark.parametrize(("name", "write"), [("a.parquet", write_table), ("a.xml", write_dump)])
def test_a_large_file_is_cut_and_must_not_change_afterwards(tmp_path, storage, name, write):
    write(path := tmp_path / name, 1000)
    task = read_task(storage, record="order")
    tasks = pickle.loads(pickle.dumps(planned(task, path, 2000)))
    assert len(tasks) >= 3
    assert counted(rows_of(task, tasks)) == expected(path, record="order")
    write(path, 1001)
    with pytest.raises(OSError, match="has changed since it was divided"):
        rows_of(task, tasks[1:])


@pytest.mark.parametrize("transport", ["direct", "content"])
def test_files_that_spark_lists_have_the_same_rows(inbox, monkeypatch, transport):
    monkeypatch.chdir(inbox)
    files = [{"path": f"file:{path}", "now_us": 0, "content": path.read_bytes()} for path in inbox.rglob("*.*")]
    for path in (".", "**/*.xml"):
        source = FileSource((task := read_task()).source, transport, rename=FileNames([located(LOCAL, path)]))
        batches = source.run(task.work, source.splits([pa.RecordBatch.from_pylist(files)]))
        assert counted(row for batch in batches for row in batch.to_pylist()) == expected(path)


def test_records_that_pass_through_the_jvm_have_the_same_offsets():
    messages = pa.record_batch({"document_id": ["a", "b"], "payload": ["<a><r/><r/></a>", "<b>1</b>"]})
    (rows,) = _of_payloads(FileReader("r", by_offset=True, needs_records=True), [messages])
    assert rows["suffix"].to_pylist() == ["@3", "@7", ""]


@pytest.mark.parametrize("codec", ["utf-8", "utf-16-le", "utf-16-be"])
def test_json_lines_with_a_byte_order_mark(tmp_path, codec):
    line = '{"payload": "<a>上</a>"}\r\n'  # in UTF-16, this letter has the byte of a line feed
    (path := tmp_path / "a.jsonl").write_bytes(f"\ufeff{line}\n{line}".encode(codec) + b"{")
    rows = rows_of(task := read_task(fields={"a": "/a"}), planned(task, path))
    assert {row["document_id"][-1]: row["a"] for row in rows} == {"1": "上", "3": "上", "4": None}


def test_warnings_are_rows_for_spark_connect(tmp_path):
    (tmp_path / "a.xml").write_text("<order n='1'/>stray<order n='2'/>")
    task = with_work(read_task(fields={"n": "/order/@n"}, record="order"), warns_in_rows=True)
    *rows, warning = rows_of(task, planned(task, tmp_path))
    assert ([row["n"] for row in rows], warning["error"]["kind"]) == (["1", "2"], "warning")
    assert "a.xml', what is not XML between the records is skipped" in warning["error"]["message"]


def test_null_fields_and_rescued_values_add_no_rows_for_spark_connect(tmp_path, caplog):
    (tmp_path / "a.xml").write_text("<order n='1'/>")
    task = with_work(read_task(fields={"note": "/order/note", "rest": {"type": "rescued"}}), warns_in_rows=True)
    assert [row["error"] for row in rows_of(task, planned(task, tmp_path))] == [None]
    assert len(caplog.messages) == 2


def test_small_files_fill_all_slots_evenly():
    splits = [Split(f"/{number}", str(number), 6000) for number in range(20_000)]
    tasks = plan_tasks(splits, read_task().source, Cluster(4, 40_000_000), print)
    assert [len(task) for task in tasks] == [2500] * 8
    assert [split for task in tasks for split in task] == splits
    assert plan_tasks([], read_task().source, Cluster(4, 1000), print) == []


@pytest.mark.parametrize("listed_bytes", [0, 4, 100, 256 * 1024])
@pytest.mark.parametrize("size", [100, 256 * 1024 + 1])
def test_a_small_file_is_read_whole_whatever_size_was_listed(tmp_path, listed_bytes, size):
    (path := tmp_path / "a.xml").write_bytes(payload := b"<a/>".rjust(size))
    (document,) = read_task().source.runs([Split(str(path), "a.xml", listed_bytes)])
    assert document.payload == payload


def test_a_vanished_file_may_be_a_row_but_a_missing_mount_fails_the_task(tmp_path):
    (folder := tmp_path / "mount" / "day").mkdir(parents=True)
    (folder / "a.xml").write_text("<order/>")
    of_read = DocumentColumns(is_strict=True)
    task = read_task(LocalStorage((str(folder.parent),)), columns=of_read)
    tasks = planned(task, folder.parent)
    shutil.rmtree(folder)
    for storage in (task.source.storage, ARROW):
        with pytest.raises(FileNotFoundError, match="was listed"):
            rows_of(read_task(storage, needs_files=True), tasks)
    for (row,) in (rows_of(task, tasks), rows_of(read_task(ARROW, columns=of_read), tasks)):
        assert (row["document_id"], row["error"]["kind"]) == (f"{folder}/a.xml", "missing_payload")
        assert "No such file" in row["error"]["message"]
    folder.parent.rmdir()
    with pytest.raises(FileNotFoundError, match="every executor"):
        rows_of(task, tasks)


@pytest.mark.parametrize("name", ["packed.xml.gz", "two.zip", "table.parquet", "rows.jsonl"])
def test_an_outage_is_not_taken_for_a_corrupt_file(inbox, name):
    class Unreachable(io.BytesIO):
        def read(self, _size):
            raise OSError("connection reset")

    class Store:
        def open_input_file(self, path):
            return pa.PythonFile(Unreachable((inbox / path).read_bytes()), "r")

    with pytest.raises(OSError, match="connection reset"):
        rows_of(read_task(ArrowStorage(Store())), [[Split(name, name)]])


def test_named_columns_streams_and_failing_subscriptions(tmp_path):
    columns = {"payload": [0, 0], "key": [1, 2], "xml": ["<a>1</a>", "<b/>"], "stream": ["own", None]}
    pq.write_table(pa.table(columns), tmp_path / "a.parquet")
    pq.write_table(pa.table({"xml": ["<a/>"]}), tmp_path / "b.parquet")
    failing = Subscription("failing", "for $a in /a return <r>{$a idiv 0}</r>", "xquery")
    subscriptions = [Subscription("eu", "/*", stream="eu"), failing]
    task = read_task(fields=None, subscriptions=subscriptions, stream="eu", columns=DocumentColumns("xml", "key"))
    rows = {row["subscription_id"]: row for row in rows_of(task, planned(task, tmp_path))}
    assert (rows["eu"]["document_id"], rows["eu"]["error"]) == ("2", None)
    assert (rows["failing"]["document_id"], rows["failing"]["notification_id"]) == ("1", None)
    assert rows["failing"]["error"]
    assert rows[None]["error"]["message"] == "there is no column 'key', only xml"


def write_rows(path, rows):
    if path.suffix == ".parquet":
        pq.write_table(pa.Table.from_pylist(rows), path)
    else:
        path.write_text("\n".join(map(json.dumps, rows)))


@pytest.mark.parametrize("name", ["a.parquet", "a.jsonl"])
@pytest.mark.parametrize("columns", [("bdoy", "id"), ("body", "di"), ("payload", "document_id")])
def test_a_missing_column_fails_the_task(tmp_path, name, columns):
    write_rows(tmp_path / name, [{"id": 1, "body": "<order/>"}])
    task = read_task(columns=DocumentColumns(*columns, is_strict=True))
    with pytest.raises(SettingsError, match=r"has no column '(bdoy|di|payload)', only id, body"):
        rows_of(task, planned(task, tmp_path))


@pytest.mark.parametrize("name", ["a.parquet", "a.jsonl"])
@pytest.mark.parametrize(
    ("arguments", "body", "found"),
    [
        ({"record": "r"}, "<a><r>1</r><r>2</r></a>", {"7@3": "1", "7@11": "2"}),
        ({"record": "r"}, "<a><r>1</r></a>", {"7@3": "1"}),
        ({"record": "r"}, "<?xml version='1.0' encoding='latin1'?><!-- <a> --><r>é</r>", {"7": "é"}),
        ({"record": "other"}, "<r>1</r>", {"7": "source"}),
        ({"record": "/a/*", "is_drafted": True}, "<r>1</r>", {"7": "1"}),
        ({"record": "o", "is_drafted": True}, "<r><o>1</o><o>2</o></r>", {"7": "12"}),
        ({"extract": "/xml"}, '{"xml": "<r>1</r>"}', {"7": "1"}),
        ({"dtd": '<!ENTITY e "1">'}, "<r>&e;</r>", {"7": "1"}),
    ],
)
def test_the_payload_of_a_row_is_read_like_a_file(tmp_path, name, arguments, body, found):
    write_rows(tmp_path / name, [{"id": 7, "body": body, "timestamp": "unrelated"}])
    reader = replace(FileReader.of(*map(arguments.get, ("record", "dtd", "limits", "extract"))), by_offset=True)
    options = {"columns": DocumentColumns("body", "id", ()), "splits_rows": "is_drafted" not in arguments}
    rows = rows_of(task := read_task(fields={"r": "/r"}, reader=reader, **options), planned(task, tmp_path))
    assert {row["document_id"]: row["r"] or row["error"]["kind"] for row in rows} == found


@pytest.mark.parametrize("prolog", ["", "<!DOCTYPE r [<!ENTITY e '<b/>'>]>", "<?note <a>?>"])
@pytest.mark.parametrize(
    "encode", [str.encode, lambda text: text.encode("utf-16"), lambda text: gzip.compress(text.encode())]
)
def test_only_a_row_that_is_the_record_keeps_its_id(tmp_path, prolog, encode):
    prolog = f"<?xml version='1.0'?>{prolog}"
    bodies = {"whole": "<r>1</r>", "part": "<a><r>1</r></a>"}
    write_rows(
        tmp_path / "a.parquet",
        [{"document_id": name, "payload": encode(prolog + body)} for name, body in bodies.items()],
    )
    rows = rows_of(task := read_task(fields={"r": "/r"}, record="r"), planned(task, tmp_path))
    assert {row["document_id"]: row["r"] for row in rows} == {"whole": "1", f"part@{len(prolog) + 3}": "1"}


def test_a_task_counts_its_error_rows(inbox, caplog):
    task = read_task()
    errors = sum(row["error"] is not None for row in rows_of(task, planned(task, inbox)))
    assert f"rows with an error in a task: {errors}, such as" in caplog.text


def test_a_string_that_is_not_utf8_costs_only_its_row(tmp_path):
    ids, payloads = [b"d%d" % number for number in range(300)], [b"<order n='1'/>"] * 300
    payloads[100] = ids[200] = b"<\xff/>"
    columns = [pa.array(values).view(pa.string()) for values in (ids, payloads)]
    pq.write_table(pa.table(columns, ["document_id", "payload"]), path := tmp_path / "a.parquet")
    rows = rows_of(task := read_task(), planned(task, path))
    errors = {row["document_id"]: row["error"]["kind"] for row in rows if row["error"]}
    assert (len(rows), errors) == (300, {"d100": "encoding", f"{path}:201": "encoding"})
    assert counted(rows) == expected(path)


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize(
    ("record", "outside", "errors"),
    [("/all/*", "", 1), ("/all/* with ancestors", "", 0), ("/all/* with ancestors", "<![CDATA[lost]]>", 1)],
)
def test_rescued_values_do_not_depend_on_the_cuts(tmp_path, record, outside, errors):
    orders = "".join(f"<order n='{number}'><p:note>&shop;{number}</p:note></order>" for number in range(300))
    (path := tmp_path / "a.xml").write_text(
        f"<!DOCTYPE all [<!ENTITY shop 'S'>]><all xmlns:p='u' day='1'>{orders}{outside}{orders}</all>"
    )
    fields = {"number": ("//order/@n", "int"), "rest": {"type": "rescued"}}
    task = read_task(
        fields=fields, reader=FileReader(record, by_offset=True, needs_records=True, needs_all_values=True)
    )
    rows = rows_of(task, tasks := planned(task, path, 1000))
    tables = read_tables(path, fields, record=record)
    assert (len(tasks), len(tables["dead_letters"])) == (6, errors)
    assert "S299" in str(rows[599]["rest"])
    assert counted(rows[:600]) == counted(tables["documents"].to_pylist())
    assert [row["error"]["message"] for row in rows[600:]] == tables["dead_letters"]["message"].to_pylist()


def test_a_row_group_of_large_payloads_is_read_in_small_batches(tmp_path):
    payloads = [random.Random(number).randbytes(500_000) for number in range(40)]
    pq.write_table(pa.table({"payload": payloads}), path := tmp_path / "a.parquet", write_batch_size=1)
    sizes = [len(run.columns) for run in read_task().source.runs([Split(str(path), path.name)])]
    assert sum(sizes) == 40
    assert max(sizes) <= 8


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"fields": None, "streaming": True}, "`sardonyx fields in > fields.yaml`"),
        (
            {"fields": None, "streaming": True, "record": "a|b", "xsd": "my a.xsd", "null_values": "N/A"},
            r"`sardonyx fields '--record=a\|b' --null-value=N/A 'my a.xsd' in > fields.yaml`",
        ),
        ({"fields": None, "streaming": True, "path": "s3a://lake/in"}, 'with save_fields="fields.yaml"'),
        ({"fields": None, "samples": 0}, "samples is 0"),
        ({"fields": None, "names": "long"}, "names is 'long'"),
        ({"fields": "a.xsd"}, "write xsd='a.xsd'"),
        ({"all_strings": True}, "all_strings is for drafting the fields, but fields are given"),
        ({"fields": {"Error": "/a"}}, "choose another error_column"),
        ({"fields": {"result": "/a"}, "subscriptions": []}, "field 'result'"),
        ({"explode": "number"}, "one of the arrays lines"),
        ({"stream": True}, "streaming=True"),
        ({"streaming": True, "options": {"fs.s3a.secret.key": "x"}}, "set fs.s3a.secret.key with spark.conf.set"),
        ({"path": []}, "path is empty"),
        ({"path": ["a", "b"], "streaming": True}, "union of their streams"),
        ({"path": "s3a://key:se/cret@lake/in"}, r"^s3a://\*\*\*@lake/in holds credentials"),
    ],
)
def test_wrong_arguments_are_refused_before_spark_is_used(arguments, message):
    with pytest.raises(SettingsError, match=message):
        read(**{"path": "in", "fields": FIELDS} | arguments, spark=object())


def test_json_lines_that_omit_null_payloads_are_error_rows(tmp_path):
    write_rows(tmp_path / "a.jsonl", [{"document_id": "gone", "stream": "shop"}])
    task = read_task(columns=DocumentColumns(optional=(), is_strict=True))
    assert [row["error"]["kind"] for row in rows_of(task, planned(task, tmp_path))] == ["missing_payload"]


def test_an_unreadable_file_is_no_sign_of_a_wrong_stream(tmp_path, caplog):
    (tmp_path / "a.xml.gz").write_bytes(gzip.compress(b"<order/>")[:12])
    task = read_task(stream="shop")
    task = with_work(task, match=replace(task.work.match, streams={"shop": 1}))
    (row,) = rows_of(task, planned(task, tmp_path))
    assert row["error"] is not None
    assert "has the stream" not in caplog.text


def _tables_of(task, splits):
    fields = task.work.match.fields
    converter = Converter(fields, OneTable(fields, None), task.work.reader, datetime.now(UTC))
    work = partial(TableTask(converter, SimpleNamespace(add=len)), counts=Counter())
    parts = FileSource(task.source, has_paths=True).run(work, iter(splits))
    return [row | {"error": name == "dead_letters" or None} for name, rows in parts for row in rows.to_pylist()]


def _rows_with_paths(task, splits):
    work = replace(task.work, layout=FlatRows(task.work.match.fields, None, False, "error", True))
    return [row for rows in FileSource(task.source, has_paths=True).run(work, iter(splits)) for row in rows.to_pylist()]


@each_storage
@pytest.mark.parametrize("run", [_rows_with_paths, _tables_of], ids=["read", "pipeline"])
def test_only_files_whose_parse_fails_are_scanned_for_several_documents(tmp_path, monkeypatch, storage, run):
    texts = {f"{n:03}.xml": f"<a n='{n}'/>" for n in range(100)}
    texts |= {"007.xml": "<a n='7'/><a n='107'/>", "050.xml": "<a n='50'/><a n='150'/>", "060.xml": "<a n='60'>"}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "b.xml.gz").write_bytes(gzip.compress(b"<a n='200'/><a n='201'/>"))
    pq.write_table(pa.table({"document_id": ["row"], "payload": [texts["007.xml"]]}), tmp_path / "c.parquet")
    scanned = set()
    monkeypatch.setattr(concatenated, "may_be_concatenated", lambda content: not scanned.add(content))
    monkeypatch.delattr("sardonyx.inputs.small_files.may_be_concatenated")
    task = read_task(storage, {"n": ("/a/@n", "int")})
    rows = run(task, [Split(str(path), path.name) for path in sorted(tmp_path.iterdir())])
    assert {row["document_id"] for row in rows if row["error"]} == {"060.xml", "row"}
    found = sorted((row["n"], row["document_id"], Path(row[FILE_PATH]).name) for row in rows if not row["error"])
    whole = [(n, f"{n:03}.xml") for n in range(100) if n not in (7, 50, 60)]
    split = [(7, "007.xml@0"), (107, "007.xml@10"), (50, "050.xml@0"), (150, "050.xml@11")]
    split += [(200, "b.xml.gz@0"), (201, "b.xml.gz@12")]
    assert found == sorted((n, name, name.partition("@")[0]) for n, name in whole + split)
    assert len(scanned) == 4
