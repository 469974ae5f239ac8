"""`publish_each_batch` publishes a stream of the user's into the store of a running service."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path
from textwrap import dedent
from typing import Any

import httpx2
import pytest

from sardonyx import Subscription
from sardonyx.errors import SettingsError
from tests.service.conftest import client_of, make
from tests.service.process import serving
from tests.support import manual
from tests.support.kafka_admin import until

pytest.importorskip("pyspark")

from pyspark.sql.functions import lit

from sardonyx.spark import publish_each_batch
from tests.spark.spark_support import drop

PASSWORD = "n0t-for-plans"


def test_the_job_of_the_manual(spark: Any, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def get(path: str) -> Any:
        return client.get(path).raise_for_status().json()

    def told() -> list[str]:
        assert not running.done(), running.result()
        return sorted(f"{each['subscription_id']}:{each['document_id']}" for each in get("/notifications"))

    monkeypatch.chdir(tmp_path)
    (inbox := tmp_path / "inbox").mkdir()
    rows = {"o1": "<order total='250'><id>1</id></order>", "o2": "<order><id>2</id></order>", "x": "<x/>"}
    rows["s1"] = "<?xml version='1.0' encoding='iso-8859-1'?><ship to='é'><id>1</id></ship>"
    (inbox / "0.json").write_text("\n".join(json.dumps({"id": name, "xml": xml}) for name, xml in rows.items()))
    settings = {
        "store": database.replace("postgres@", f"postgres:{PASSWORD}@"),
        "streams": {"shop": {"sources": [{"pipeline": "orders"}]}},
        "broker": {"joins": {"lateness": 0, "grace": "0 s"}},
    }
    subscriptions = {
        "big": {"query": "/order[@total > 100] | /ship[@to = 'é']"},
        "unshipped": {"query": "/order[id->a] NOT FOLLOWED BY{a = b, 2 s} /ship[id->b]", "language": "xscl"},
    }
    code = dedent(manual.read("reference/api-spark.md", "publish_each_batch").rstrip().rpartition("\n\n")[2])
    code = code.replace('"orders")', '"orders", payload="xml", document_id="id", timestamp=lit(None))')  # for files
    records = spark.readStream.option("maxFileAge", "36500d").schema("id string, xml string").json(str(inbox))
    names = {"records": records, "publish_each_batch": publish_each_batch, "lit": lit}
    with (
        serving(tmp_path, **settings) as service,
        httpx2.Client(base_url=f"{service.url}/v1", headers=service.headers, timeout=60) as client,
        ThreadPoolExecutor(1) as thread,
    ):
        for name, fields in subscriptions.items():
            client.put(f"/subscriptions/{name}", json=fields).raise_for_status()
        until(lambda: bool(get("/sources")[0]["pipeline"]), "the grant")
        with pytest.raises(SettingsError, match=r"the service has no source \{pipeline: other\}"):
            publish_each_batch("service.yaml", "other", payload="xml", document_id="id")
        spark.conf.set(idle := "spark.sql.streaming.noDataProgressEventInterval", "500ms")
        running = thread.submit(exec, code.replace('"state"', repr(str(tmp_path / "state"))), names)
        try:
            until(lambda: len(told()) == 3, "the notifications")
            names["each"](spark.read.json(str(inbox)), 0)
            until(lambda: get("/sources")[0]["pipeline"]["duplicates"] == 3, "the repeated batch")
            assert told() == ["big:o1", "big:s1", "unshipped:o2"]
        finally:
            spark.conf.unset(idle)
            for query in spark.streams.active:
                query.stop()
        running.result()

    executions = spark._jsparkSession.sharedState().statusStore().executionsList()
    plans = [executions.apply(at).physicalPlanDescription() for at in range(executions.size())]
    assert any("MapInArrow" in each for each in plans)
    files = [each.read_bytes() for each in (*(tmp_path / "state").rglob("*"), tmp_path / "errors") if each.is_file()]
    assert PASSWORD not in repr([plans, files, names["each"]._driver.target(None)])


@pytest.mark.parametrize(
    ("joined", "timestamps", "is_refused"),
    [("shop", None, True), ("bank", None, False), ("shop", {"shop": "/*/@at"}, False)],
)
def test_a_table_needs_a_time_if_a_join_reads_it(spark, store_database, tmp_path, joined, timestamps, is_refused):
    streams = {"shop": {"sources": [{"pipeline": "orders"}]}, "bank": {}}
    settings = {"store": store_database, "streams": streams, "broker": {"joins": {"timestamps": timestamps}}}
    (file := tmp_path / "service.yaml").write_text(json.dumps(settings))
    table = spark.sql("""SELECT 'o1' AS id, '<order at="2026-05-04T12:00:00Z"/>' AS xml""")
    with client_of(service := make(tmp_path, **settings)):
        service.register(Subscription("all", "/order"))
        service.register(Subscription("j", "/order[@at->a] JOIN{a = b, 1 h} /ship[@at->b]", "xscl", stream=joined))
        until(lambda: any(source.pipeline for source in service.sources()), "the grant")
        publish = publish_each_batch(file, "orders", payload="xml", document_id="id")
        for batch_id in range(2 if is_refused else 1):
            with pytest.raises(SettingsError, match="no time of arrival") if is_refused else nullcontext():
                publish(table, batch_id)
        assert [each.document_id for each in service.documents()] == ([] if is_refused else ["o1"])


def test_a_stream_waits_for_a_secret_and_can_be_stopped(spark: Any, store_database: str, tmp_path: Path) -> None:
    settings = {"store": store_database, "streams": {"shop": {"sources": [{"pipeline": "orders"}]}}}
    (file := tmp_path / "old.yaml").write_text(json.dumps(settings))
    drop(tmp_path / "inbox", "0.txt", "<order/>")
    service = make(tmp_path, **settings, lookups={"credit": {"query": "SELECT 1, 2", "database": store_database}})
    with client_of(service):
        until(lambda: any(source.pipeline for source in service.sources()), "the grant")
        publish = publish_each_batch(file, "orders", payload="value", document_id="value")
        writer = (
            spark.readStream.option("maxFileAge", "36500d")
            .text(str(tmp_path / "inbox"))
            .writeStream.foreachBatch(publish)
        )
        query = writer.option("checkpointLocation", str(tmp_path / "state")).start()
        try:
            until(lambda: "lookups.credit.database" in (service.sources()[0].error or ""), "the error")
            assert query.isActive
        finally:
            query.stop()
        until(lambda: not publish._publishing.locked(), "the end of the batch")
    assert not (tmp_path / "state" / "commits" / "0").exists()


def test_sqlite_is_refused(tmp_path: Path) -> None:
    (file := tmp_path / "service.yaml").write_text("{}")
    with pytest.raises(SettingsError, match="PostgreSQL"):
        publish_each_batch(file, "orders", payload="xml", document_id="id")
