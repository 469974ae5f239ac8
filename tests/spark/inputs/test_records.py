"""Large files become one document for each record element, in flat memory."""

from __future__ import annotations

import gzip
import itertools
import os
import threading
from pathlib import Path

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Limits
from sardonyx.inputs.documents import FileReader
from sardonyx.spark import (
    PipelineSettings,
    dead_letter_rows,
    field_reader,
    match_counts,
    match_each_batch,
    matcher,
    read_results,
    record_rows,
    run_pipeline,
)
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.sources.reader import SplitReader
from sardonyx.spark.sources.records import _of_files
from sardonyx.spark.sources.storage import LocalStorage
from tests.spark.spark_support import drop
from tests.support.containers import DTD, DUMP_IDS, DUMPS, FILE_IDS, FILES, QUERY, SHIP
from tests.support.storage import mount

RECORDS = b"""<?xml version="1.0"?>
<!-- head -->
<f:feed xmlns:f="urn:f" xmlns="urn:d" xmlns:x='urn:x?a=1&amp;b'>
  <skip><f:item>inner</f:item></skip>
  <f:item a="1"><x:b>  <![CDATA[<&]]]]><![CDATA[>]]> &amp;&#233;\r\n</x:b></f:item>
  <f:item/>
  <f:item xmlns:f="urn:f"><f:item>nested</f:item></f:item>
</f:feed>
"""


def files(spark, folder: Path):
    return spark.read.format("binaryFile").load(str(folder)).select("path", "length")


def test_records_keep_namespaces_and_bytes(spark, tmp_path):
    etree = pytest.importorskip("lxml.etree")
    drop(tmp_path / "in", "a feed.xml", RECORDS)
    rows = record_rows(files(spark, tmp_path / "in"), "f:item").orderBy("record").collect()
    assert [row.record for row in rows] == list(range(len(rows)))
    assert {(row.length, row.error) for row in rows} == {(len(RECORDS), None)}
    whole = etree.fromstring(RECORDS)
    expected = [item for item in whole.iter("{urn:f}item") if not list(item.iterancestors("{urn:f}item"))]
    for item, row in zip(expected, rows, strict=True):
        root = etree.fromstring(bytes(row.payload))
        assert root.tag == item.tag
        assert {**item.nsmap} == {**root.nsmap}
        assert etree.tostring(root, method="c14n", exclusive=True) == etree.tostring(
            item, method="c14n", exclusive=True, with_tail=False
        )
    assert b"<![CDATA[<&]]]]><![CDATA[>]]> &amp;&#233;" in b"".join(bytes(row.payload) for row in rows)


def test_a_broken_large_file_loses_no_record_before_the_fault(spark, tmp_path):
    good = "".join(f"<r><n>{number}</n></r>" for number in range(100))
    drop(tmp_path / "in", "good.xml", f"<all>{good}</all>")
    drop(tmp_path / "in", "cut.xml", f"<all>{good}<r><n>")
    rows = record_rows(files(spark, tmp_path / "in"), "r").collect()
    assert len(rows) == 201
    (fault,) = [row for row in rows if row.error is not None]
    assert (fault.path.rpartition("/")[2], fault.record, fault.payload) == ("cut.xml", 100, None)
    assert fault.error.kind == "not_well_formed"


def test_records_say_why_they_cannot_be_read(tmp_path):
    path = tmp_path / "x.xml"
    path.write_bytes(b"<all><r>a</r><r>" + b"x" * 500 + b"</r><r>b</r></all>")
    os.utime(path, (0, 0))
    reader = SplitReader(LocalStorage(("/",)), FileReader("r", limits=Limits(document_bytes=100)), waits=True)

    def task(listing):
        return _of_files(reader, "path", FileSource(reader).splits(listing))

    found = [row for batch in task([pa.record_batch({"path": [f"file:{path}"]})]) for row in batch.to_pylist()]
    assert [row["payload"] for row in found] == [b"<r>a</r>", None, b"<r>b</r>"]
    assert [row["error"] and row["error"]["kind"] for row in found] == [None, "limit", None]
    (elsewhere,) = task([pa.record_batch({"path": ["s3a://bucket/x.xml"]})])
    assert "local or mounted" in elsewhere.to_pylist()[0]["error"]["message"]
    for odd in ("//[x", "file://[x/y", "x\x00y", str(tmp_path)):
        (rows,) = task([pa.record_batch({"path": [odd]})])
        assert rows.to_pylist()[0]["error"]["kind"] == "source"


@pytest.mark.parametrize(
    ("record", "is_stream", "is_remote"),
    [*itertools.product(["ship", None], [False, True], [False]), (None, False, True), ("ship", True, True)],
)
def test_pipelines_unpack_with_the_ids_of_all_runners(spark, tmp_path, record, is_stream, is_remote):
    for name, content in (DUMPS if record else FILES).items():
        drop(tmp_path / "in", name, content)
    broker = Broker()
    broker.register("1", QUERY)
    broker.save(tmp_path / "index")
    source = {"path": str(tmp_path / "in"), "record": record, "stream": "fleet"}
    if is_remote:
        uri, options = mount(tmp_path)
        source |= {"path": f"{uri}/in", "options": options}
    checkpoint, out = str(tmp_path / "checkpoint") if is_stream else None, str(tmp_path / "out")
    given = {"source": source, "subscriptions": str(tmp_path / "index"), "sink": out, "checkpoint": checkpoint}
    run_pipeline(PipelineSettings(**given, dtd=DTD), spark=spark)
    rows = read_results(spark, out).collect()
    assert sorted(row.document_id for row in rows if row.error is None) == (DUMP_IDS if record else FILE_IDS)
    letters = {row.document_id: row.error.message for row in rows if row.error is not None}
    assert letters == ({} if record else {"truncated.gz": "the gzip data is truncated"})


def test_the_path_of_a_row_names_its_member(spark, tmp_path):
    drop(tmp_path / "in", "two.zip", FILES["two.zip"])
    rows = record_rows(files(spark, tmp_path / "in"), "ship")
    assert rows.columns == ["path", "length", "record", "payload", "error"]
    found = [(row.path.removeprefix(f"file:{tmp_path}/in/"), row.record, row.payload) for row in rows.collect()]
    assert found == [("two.zip!/a.xml", 0, SHIP), ("two.zip!/in/b.xml", 0, SHIP)]


def test_the_dead_letter_of_a_row_names_its_cause(spark, tmp_path):
    drop(tmp_path / "in", "a.xml.gz", gzip.compress(b"<all><a/></all>")[:12])
    cause = [("source", "the gzip data is truncated")]
    rows = record_rows(files(spark, tmp_path / "in"), "a")
    for column in (matcher([("a", "/a")])("payload", document_id="path"), field_reader({"a": "/a"})("payload")):
        assert dead_letter_rows(rows.select("*", column.alias("matches"))).select("kind", "message").collect() == cause

    def write(matched, _batch_id):
        written.extend(matched.select("matches.error.kind", "matches.error.message").collect())

    written, schema = [], "path string, modificationTime timestamp, length long, content binary"
    (queries := tmp_path / "queries.txt").write_text("/a")
    stream = spark.readStream.load(str(tmp_path / "in"), "binaryFile", schema, maxFileAge="36500d")
    each = match_each_batch(str(queries), tmp_path / "state", write, payload="payload", document_id="path")
    each.attach(record_rows(stream.select("path"), "a")).trigger(availableNow=True).start().awaitTermination()
    assert written == cause


def _children(pid: int) -> list[int]:
    found = []
    for task in Path(f"/proc/{pid}/task").glob("*/children"):
        try:
            found += [int(child) for child in task.read_text().split()]
        except OSError:
            continue
    return found + [deeper for child in found for deeper in _children(child)]


def _resident_mb(pid: int) -> float:
    try:
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6
    except OSError, IndexError:
        return 0.0


def test_a_large_file_is_split_in_flat_memory(spark, tmp_path):
    """300 MB through workers that may grow by a fraction of it."""
    if not Path(f"/proc/{os.getpid()}/task").exists():
        pytest.skip("memory of processes is read from /proc")
    record = f"<r>{'<v>some text to carry</v>' * 400}</r>\n".encode()
    count = 300_000_000 // len(record) // 100 * 100
    path = tmp_path / "big.xml"
    with open(path, "wb") as file:
        file.write(b"<all>\n")
        file.writelines(record * 100 for _ in range(count // 100))
        file.write(b"</all>\n")
    peak: dict[int, float] = {}
    stop = threading.Event()

    def sample() -> None:
        while not stop.wait(0.1):
            for pid in _children(os.getpid()):
                command = Path(f"/proc/{pid}/cmdline")
                try:
                    if b"python" in command.read_bytes().split(b"\0")[0]:
                        peak[pid] = max(peak.get(pid, 0.0), _resident_mb(pid))
                except OSError:
                    continue

    watcher = threading.Thread(target=sample)
    watcher.start()
    try:
        matches = matcher([("nothing", "/r[v = 'nothing']")])
        rows = record_rows(files(spark, tmp_path), "r")
        matched = rows.select(matches("payload", document_id="record").alias("matches"))
        counts = matched.agg(*match_counts()).first().asDict()
        assert dead_letter_rows(matched.limit(1)).count() == 0
    finally:
        stop.set()
        watcher.join()
    assert (counts["documents"], counts["notifications"], counts["dead_letters"]) == (count, 0, 0)
    assert peak, "no worker was seen"
    assert max(peak.values()) < 420, peak
