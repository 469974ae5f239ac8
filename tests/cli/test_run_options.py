"""`sardonyx run` without Spark: how file and options make one pipeline, and what it says of a batch."""

from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main
from sardonyx.cli.run import described, read_settings
from sardonyx.spark import BatchReport, PipelineSettings

OPTIONS = ("source", "source_format", "source_options", "record", "stream", "subscriptions", "dtd", "sink",
           "sink_format", "sink_options", "checkpoint", "trigger", "cores")  # fmt: skip


def settings(tmp_path: Path, text: str, **given: Any) -> dict[str, Any]:
    file = tmp_path / "pipeline.yaml"
    file.write_text(text)
    options = {name: {} if name.endswith("options") else None for name in OPTIONS}
    return PipelineSettings(**read_settings(file, {**options, **given})).model_dump(exclude_unset=True, mode="json")


def test_options_outrank_the_file(tmp_path: Path) -> None:
    text = (
        "source: {path: in, format: parquet, options: {b: '2'}}\nsubscriptions: a.txt\n"
        "sink: {path: out, format: delta}\ncheckpoint: c\ntrigger: 5\n"
    )
    plain = settings(tmp_path, text)
    assert plain["source"] == {"path": "in", "format": "parquet", "options": {"b": "2"}}
    assert (plain["sink"], plain["trigger"]) == ({"path": "out", "format": "delta"}, 5)
    changed = settings(
        tmp_path, text, source="b", source_options={"a": "1"}, sink_format="json", trigger="2.5", stream="S"
    )
    assert changed["source"] == {"path": "b", "format": "parquet", "options": {"b": "2", "a": "1"}, "stream": "S"}
    assert (changed["sink"], changed["trigger"]) == ({"path": "out", "format": "json"}, 2.5)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("a: [", "cannot be read: while parsing"),
        ("- 1", "must be a mapping"),
        ("fields:\n  a: {path: /a}\n  b: {path: /b}\n  a: /c\n", "'a' occurs twice"),
        ("source: {path: '.'}\nsubscriptions: a.txt\nunknown_setting: 1\n", "unknown_setting"),
        ("source: .\nsubscriptions: a.txt\ncheckpoint: c\ntrigger: soon\n", "it must be available_now, or the seconds"),
        ("source: .\nsubscriptions: a.txt\ncheckpoint: c\ntrigger: -5\n", "trigger is -5"),
        ("source: .\nsubscriptions: a.txt\ntrigger: 5\n", "a trigger needs a checkpoint"),
        ("source: .\nsubscriptions: a.txt\nsink: {format: json}\n", "it must have a path, where json is written"),
        ("source: .\nsubscriptions: a.txt\ndtd: nowhere.dtd\n", "nowhere.dtd"),
        ("source: {path: '.'}\n", "subscriptions is missing"),
        ("sourc: {path: '.'}\n", "sourc is not a setting"),
        ("source: {path: nowhere}\nsubscriptions: a.txt\n", "the source nowhere does not exist"),
    ],
)
def test_bad_files_end_with_a_message(content: str, message: str, tmp_path: Path) -> None:
    path = tmp_path / "pipeline.yaml"
    path.write_text(content)
    result = CliRunner().invoke(main, ["run", "--config", str(path)])
    assert result.exit_code == codes.FAILED
    assert message in result.output
    assert "Traceback" not in result.output


def test_a_sink_with_results_is_refused_before_spark_starts(tmp_path: Path) -> None:
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "part-0.parquet").touch()
    (tmp_path / "a.txt").write_text("/a\n")
    result = CliRunner().invoke(
        main, ["run", "--source", str(tmp_path), "-s", str(tmp_path / "a.txt"), "--sink", str(tmp_path / "out")]
    )
    assert (result.exit_code, "holds results already" in result.output) == (codes.FAILED, True)


def test_a_batch_in_words() -> None:
    counts = {"documents": 120, "matched_documents": 1, "notifications": 1, "dead_letters": 0}
    joins = {"watermark_us": 1_000_000, "join_state_documents": 7, "join_state_bytes": 3_000_000}
    assert described(BatchReport(3, 1, counts, 0, 2.0, {})) == (
        "batch 3: 120 documents, 1 matched, 1 notification, 0 dead letters in 2.0 s (60.0 documents/s)"
    )
    assert described(BatchReport(0, 1, {**counts, "joined": 4, "undecided_pairs": 2}, 0, 2.0, joins)) == (
        "batch 0: 120 documents, 1 matched, 5 notifications (4 of joins), 0 dead letters, 2 undecided pairs in 2.0 s "
        "(60.0 documents/s); joins keep 7 documents, 3.0 MB, watermark 1970-01-01 00:00:01"
    )
    on_executors = {"watermark_us": None, "join_state_units": 5230, "join_state_bytes": 3_000_000}
    assert described(BatchReport(0, 1, counts, 0, 2.0, on_executors)).endswith("keep 5,230 units, 3.0 MB")


def test_values_for_spark_need_no_quotes():
    from sardonyx.spark import PipelineSettings

    settings = PipelineSettings(source="in", subscriptions="s.txt", spark={"a": 2, "b": True, "c": "X"})
    assert settings.spark == {"a": "2", "b": "true", "c": "X"}
