"""The Spark examples of release 3cc8c1a run unchanged; tests/spark/test_pages.py runs those of f61aa92."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.releases.pages import blocks, frozen, write_inputs

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated; use :DeprecationWarning")

PAGE = frozen("3cc8c1a", "spark.md")
MATCH, TRANSFORM, JOIN, JOIN_STREAM, PIPELINE, GENERATIONS = blocks(PAGE, "python")


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_inputs()


def test_dataframes(spark, capsys: pytest.CaptureFixture[str]) -> None:
    names = {}
    for example, shown in [
        (blocks(frozen("3cc8c1a", "README.md"), "python")[-1], ["|m1|bright|"]),
        (MATCH, ["|m1|big|", "|m2|NULL|not_well_formed|"]),
        (TRANSFORM, ["|document_id|subscription_id|result|"]),
        (JOIN, ["|orders|NULL|", "|shipped|[o1,s1]|"]),
    ]:
        exec(example, names)
        printed = capsys.readouterr().out.replace(" ", "")
        assert all(row in printed for row in shown), printed
    names["results"].unpersist()


def test_pipeline(spark) -> None:
    """It runs until it is stopped, which here follows the first line of progress."""
    Path("pipeline.yaml").write_text(blocks(PAGE, "yaml")[0])
    names = {"print": lambda _progress: os.kill(os.getpid(), signal.SIGTERM)}
    exec(PIPELINE, names)
    assert (names["summary"].interrupted, names["summary"].notifications) == (True, 1)


@pytest.mark.soak
@pytest.mark.spark
def test_join_stream() -> None:
    """In a process of its own, because the JVM resolves the example's relative paths."""
    before = """
from sardonyx import Broker, JoinSettings
from sardonyx.spark import SourceConfig, local_session, stream_documents
os.utime("alerts/a.xml", (time.time() - 5,) * 2)
spark, broker = local_session(), Broker.open("shipped.yaml")
spark_stream = stream_documents(spark, SourceConfig("files", "alerts"))
"""
    after = """
spark.streams.active[0].processAllAvailable()
spark.streams.active[0].stop()
print(spark.read.parquet("results").where("outcome = 'notification'").first().document_ids)
"""
    program = f"import os, time{before}{GENERATIONS}{JOIN_STREAM}{after}"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).endswith("['a.xml', 'b.xml']\n")
