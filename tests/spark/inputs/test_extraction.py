"""Pipelines take documents out of JSON messages, and split them, in files and in the rows of a table."""

import json

import pytest

from sardonyx.spark import PipelineSettings, read_results, run_pipeline

MESSAGES = {"a": {"xml": "<all><r/><r>ö</r></all>"}, "b": {"xml": "https://example.org/b.xml"}, "c": {}}


@pytest.mark.parametrize("is_stream_of_rows", [False, True])
def test_documents_are_extracted_and_split(spark, tmp_path, is_stream_of_rows):
    (tmp_path / "in").mkdir()
    for name, message in MESSAGES.items():
        row = {"document_id": name, "payload": json.dumps(message)}
        (tmp_path / "in" / name).write_text(json.dumps(row if is_stream_of_rows else message))
    (tmp_path / "q.txt").write_text("/r[. = 'ö']")
    source = {"path": str(tmp_path / "in"), "extract": "/xml", "record": "r"}
    source["format"] = "json" if is_stream_of_rows else "binaryFile"
    checkpoint, out = str(tmp_path / "state") if is_stream_of_rows else None, str(tmp_path / "out")
    settings = PipelineSettings(source=source, subscriptions=str(tmp_path / "q.txt"), sink=out, checkpoint=checkpoint)
    run_pipeline(settings, spark=spark)
    found = {row.document_id: row.error and row.error.message for row in read_results(spark, out).collect()}
    assert "only the sources of `sardonyx serve` follow" in found.pop("b")
    assert found == {"a#1": None, "c": "the message has no text in the field /xml"}
