"""A pipeline with a profile gives the documents and ids of `sardonyx match --profile`."""

import gzip
import json

import pyarrow as pa
import pytest

from sardonyx import DeadLetter, Document, Limits
from sardonyx.inputs.items import Dump, Records, each_document
from sardonyx.profiles import Profile
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.sources.envelopes import unwrapped, unwrapped_runs
from tests.support.formats import alert, atom, edxl, invoice

PAYLOADS = {"two": edxl(alert("a"), alert("b")), "one": atom(alert("c")), "bare": alert("d"), "cut": edxl()[:-3]}


@pytest.mark.parametrize("is_stream_of_rows", [False, True])
def test_envelopes_are_unwrapped(spark, tmp_path, caplog, is_stream_of_rows):
    (tmp_path / "in").mkdir()
    for name, payload in (PAYLOADS | {"other": invoice()}).items():
        row = json.dumps({"document_id": name, "payload": payload})
        (tmp_path / "in" / name).write_text(row if is_stream_of_rows else payload)
    (tmp_path / "q.txt").write_text("/cap:alert")
    source = {"path": str(tmp_path / "in"), "profile": "cap", "format": "json" if is_stream_of_rows else "binaryFile"}
    checkpoint, out = str(tmp_path / "state") if is_stream_of_rows else None, str(tmp_path / "out")
    settings = PipelineSettings(source=source, subscriptions=str(tmp_path / "q.txt"), sink=out, checkpoint=checkpoint)
    run_pipeline(settings, spark=spark)
    found = {row.document_id: row.error is None for row in read_results(spark, out).collect()}
    assert found == {"two#0": True, "two#1": True, "one": True, "bare": True, "cut": False}
    (warning,) = [each for each in caplog.messages if "does not recognise" in each]
    assert warning.startswith("other: the profile cap does not recognise <Invoice>")


def test_compressed_envelopes_in_a_column_are_unwrapped(spark):
    packed = gzip.compress(PAYLOADS["two"].encode())
    frame = spark.createDataFrame([("two", packed), ("cut", packed[:-9])], "document_id string, payload binary")
    found = dict(unwrapped(frame.coalesce(1), Profile.load("cap"), Limits()).collect())
    assert (list(found), found["cut"]) == (["two#0", "two#1", "cut"], packed[:-9])


def test_the_task_that_reads_files_unwraps_as_the_profile_does():
    profile, payloads = Profile.load("cap"), [payload.encode() for payload in PAYLOADS.values()]
    letter = DeadLetter(document_id="gone", kind="source", message="no such file")
    dump = Dump("dump", "s", Records("", 0, pa.array([alert("e").encode()] * 100 + payloads)))
    files = [Document(name, payload, "s") for name, payload in zip(PAYLOADS, payloads, strict=True)]
    runs = unwrapped_runs(profile.model_dump(), Limits(), "s", [letter, *files, dump, letter])
    contents = [content for document in (*files, *dump.documents()) for content in profile._contents(document, None)]
    assert list(each_document(runs)) == [letter, *contents, letter]
