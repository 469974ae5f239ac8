"""A single run replaces its own results if it is asked to, and never anything else."""

from __future__ import annotations

import pytest

pytest.importorskip("pyspark")
from pyspark.errors import AnalysisException

from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.sinks.writing import open_sink
from tests.spark.spark_support import contents, drop, orders, pairs


def settings(folder, sink=None, **more) -> PipelineSettings:
    places = {"source": str(folder / "in"), "subscriptions": str(folder / "s.txt")}
    return PipelineSettings(**places | more, sink={"path": str(folder / "out [1]"), **(sink or {})})


def test_a_rerun_replaces_the_results_also_after_a_crash(spark, tmp_path, monkeypatch):
    out, again = tmp_path / "out [1]", settings(tmp_path, {"overwrite": True})
    orders(tmp_path / "in", range(2))
    drop(tmp_path, "s.txt", "/order\n")
    run_pipeline(settings(tmp_path), spark=spark)
    with pytest.raises(AnalysisException, match=r"already exists: set sink.overwrite \(--overwrite\)"):
        run_pipeline(settings(tmp_path), spark=spark)

    drop(tmp_path, "s.txt", "/order[n = 1]\n")
    drop(out, "_notes", "mine")
    with monkeypatch.context() as patched:
        patched.setattr(HadoopPath, "delete", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            run_pipeline(again, spark=spark)
    assert pairs(read_results(spark, out)) == {("000.xml", "1"), ("001.xml", "1")}
    run_pipeline(again, spark=spark)
    assert pairs(read_results(spark, out)) == {("001.xml", "1")}
    others = {path.name for path in out.iterdir() if not path.name.startswith((".", "part-"))}
    assert others == {"_notes", "_SARDONYX_FILES", "_SUCCESS"}


def test_files_of_another_name_are_kept_and_the_source_is_never_replaced(spark, tmp_path):
    out = tmp_path / "out [1]"
    out.mkdir()
    orders(tmp_path / "in", range(1))
    drop(tmp_path, "s.txt", "/order\n")
    run_pipeline(settings(tmp_path, {"options": {"mapreduce.output.basename": "orders"}}), spark=spark)
    assert pairs(read_results(spark, out, "parquet")) == {("000.xml", "1")}
    (tmp_path / "link").symlink_to(out)
    for path in (out, tmp_path / "link" / "*.parquet"):
        chained = settings(tmp_path, {"overwrite": True}, source={"format": "parquet", "path": str(path)})
        with pytest.raises(SettingsError, match="would replace the source"):
            open_sink(spark, chained, None)
    with pytest.raises(SettingsError, match="which no single run has recorded as its own in this format"):
        open_sink(spark, settings(tmp_path, {"overwrite": True, "format": "delta"}), None)


@pytest.mark.parametrize("name", ["part-00000-theirs.parquet", "report.txt", "batch_id=0", "_delta_log", "_SARDONYX"])
def test_data_of_others_is_refused(spark, tmp_path, name):
    out = tmp_path / "out [1]"
    for file, content in {
        "part-00000-own.parquet": "",
        "_SARDONYX_FILES": "part-00000-own.parquet\n",
        name: "",
    }.items():
        drop(out, file, content)
    before = contents(out)
    with pytest.raises(SettingsError, match=f"holds {name}, which no single run has recorded"):
        open_sink(spark, settings(tmp_path, {"overwrite": True}), None)
    assert contents(out) == before


@pytest.mark.parametrize(
    ("sink", "more", "message"),
    [({}, {"checkpoint": "state"}, "a stream appends"), ({"format": "jdbc"}, {}, "files or a Delta table")],
)
def test_what_cannot_be_replaced_is_refused_in_the_settings(tmp_path, sink, more, message):
    with pytest.raises(SettingsError, match=message):
        settings(tmp_path, {"overwrite": True, **sink}, **more)
