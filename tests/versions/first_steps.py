"""The tutorial up to its step on Spark, and the calls in which operating systems differ.

    python -m tests.versions.first_steps

It needs only Sardonyx and pytest, so the workflow runs it on Windows, macOS and Alpine, where the tiers cannot run.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner
from rich.console import detect_legacy_windows

import sardonyx.spark
from sardonyx import Broker, read_documents, read_tables
from sardonyx.cli import codes, main
from sardonyx.errors import MissingExtraError
from tests.docs import examples

TUTORIAL = Path(__file__).resolve().parents[2] / "docs" / "tutorial.md"
ORDER = b"<order id='1'>\r\n<at>1965-05-04T10:00:00</at><paid>2026-05-04T10:00:00Z</paid>\r\n</order>"


def succeed(command: str) -> str:
    result = CliRunner().invoke(main, command.split(), catch_exceptions=False)
    assert result.exit_code == codes.FOUND, result.output
    return result.stdout


def follow_the_tutorial() -> None:
    library_steps, spark_step = TUTORIAL.read_text(encoding="utf-8").split("## 7. Match on Spark")
    assert "pyspark" in spark_step
    page = library_steps.replace("No reply to inbox/", f"No reply to inbox{os.sep}")
    if detect_legacy_windows():  # without a modern terminal, tables have thin borders
        page = page.translate(str.maketrans("┏━┳┓┃┡╇┩", "┌─┬┐│├┼┤"))
    assert examples.run(page) >= 12


def read_a_folder() -> None:
    Path("orders/_temporary").mkdir(parents=True)
    Path("orders/a.xml").write_bytes(ORDER)
    Path("orders/_temporary/unfinished.xml").write_bytes(b"<order")
    Path("orders/_SUCCESS").write_bytes(b"{}")
    for source in ("orders", "orders/**", os.path.join("orders", "**")):
        assert [document.payload for document in read_documents(source)] == [ORDER]
    Path("orders/_temporary/unfinished.xml").unlink()
    assert json.loads(succeed("match --json -q /order orders"))["document_id"] == os.path.join("orders", "a.xml")


def make_tables() -> None:
    fields = {"at": {"path": "/order/at", "type": "timestamp", "time_zone": "Europe/Berlin"}}
    (row,) = read_tables("orders", fields)["documents"].to_pylist()
    assert row["at"] == datetime(1965, 5, 4, 9, tzinfo=UTC)
    for _ in range(2):
        for target in ("orders.parquet", "orders.csv", "orders.jsonl", "tables.v1/"):
            succeed(f"convert orders --overwrite -o {target}")
    for file in ("orders.parquet", "tables.v1/documents.parquet"):
        assert pq.read_table(file)["paid"].to_pylist() == [datetime(2026, 5, 4, 10, tzinfo=UTC)]
    for file in ("orders.csv", "orders.jsonl"):
        assert "2026-05-04" in Path(file).read_text(encoding="utf-8")


def save_and_restore() -> None:
    broker = Broker(timestamp="fileOrder")
    broker.register("unshipped", "/order[@id->a] NOT FOLLOWED BY{a = b, 1 d} /shipment[@id->b]", language="xscl")
    assert broker.publish_batch([Path("orders/a.xml")]).documents == 1
    broker.save(Path("saved.sdx").absolute().as_uri())
    broker.save_state("joins.state")
    loaded = Broker.load("saved.sdx")
    loaded.restore_state("joins.state")
    loaded.register("all", "/order")
    loaded.save("saved.sdx")  # it replaces the file that it was loaded from
    loaded.save_state("joins.state")
    assert [absence.subscription_id for absence in loaded.advance(timedelta(days=2))] == ["unshipped"]
    assert Broker.load("saved.sdx").match(ORDER) == ["all"]


def pipe_through_a_process() -> None:
    command = [sys.executable, "-m", "sardonyx", "match", "--json", "--language", "xquery", "-"]
    query = "for $PATH in /* return string($PATH)"  # a shell would expand its variable
    done = subprocess.run([*command, "-q", query], input="<a>東京 → Zürich</a>".encode(), capture_output=True)
    assert done.returncode == codes.FOUND, done.stderr
    assert json.loads(done.stdout.decode())["result"] == "東京 → Zürich"


def ask_for_the_service_and_spark() -> None:
    for command in (["serve"], ["demo"], ["run", "--source", "orders", "-s", "subscriptions.yaml"]):
        result = CliRunner().invoke(main, command)
        assert result.exit_code == codes.FAILED
        assert "needs Linux, macOS or WSL" in result.stderr
    with pytest.raises(MissingExtraError, match="needs Linux, macOS or WSL"):
        from sardonyx.service import Service  # noqa: F401
    with pytest.raises(MissingExtraError, match="needs Linux, macOS or WSL"):
        sardonyx.spark.local_session()


def run_all() -> None:
    steps = [follow_the_tutorial, read_a_folder, make_tables, save_and_restore, pipe_through_a_process]
    if sys.platform == "win32":
        steps.append(ask_for_the_service_and_spark)
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for step in steps:
            step()
            print(f"{step.__name__}: passed")


if __name__ == "__main__":
    run_all()
