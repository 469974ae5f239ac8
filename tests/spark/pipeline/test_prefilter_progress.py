"""What the prefilter reports of a real stream whose source limits its batches and does not show its backlog."""

from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("pyspark")

from sardonyx.spark.pipeline.prefilter.progress import ProgressReporter
from sardonyx.spark.pipeline.prefilter.stage import Prefilter
from sardonyx.spark.pipeline.runner import run_pipeline
from sardonyx.spark.settings import PipelineSettings
from sardonyx.store import Store


def test_available_now_reports_once_all_batches_are_read(
    spark: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def hand_over(_self: Prefilter, documents: Any) -> dict[str, int]:
        events.append(documents.count())
        return {"documents": 1, "handed_over": 0, "dead_letters": 0}

    events: list[int | str] = []
    monkeypatch.setattr(Prefilter, "hand_over", hand_over)
    monkeypatch.setattr(ProgressReporter, "_commit", lambda _, __, until: events.append("read" if until else "begun"))
    (folder := tmp_path / "in").mkdir()
    for name in "ab":
        (folder / name).write_text("<a/>")
    Store(url := f"sqlite:///{tmp_path}/store.db").close()
    source = {"path": str(folder), "format": "text", "payload": "value", "document_id": "value", "stream": "s"}
    settings = PipelineSettings(
        prefilter=True,
        source={**source, "options": {"maxFilesPerTrigger": 1}},
        subscriptions=url,
        sink={"format": "kafka", "options": {"topic": "wanted"}},
        checkpoint=str(tmp_path / "state"),
    )
    run_pipeline(settings, spark=spark)
    assert events == ["begun", 1, 1, "read"]
    assert spark.conf.get("spark.sql.streaming.noDataProgressEventInterval", None) is None
