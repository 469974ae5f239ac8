"""A pipeline with a profile gives the documents and ids of `sardonyx match --profile`."""

import gzip
import json

import pytest

from sardonyx import Limits
from sardonyx.profiles import Profile
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.inputs.envelopes import unwrapped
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
