"""The examples of joins and pipelines that need the service or Spark's settings, or stand in a sentence."""

from datetime import datetime, timedelta
from pathlib import Path

import pytest
import yaml

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.service.process import serving
from tests.support import manual
from tests.support.drivers.curl_examples import follow


def test_only_a_bound_parent_notices_changes_to_and_from_null() -> None:
    parent, condition = "/job->x[@id->a]", "WHERE string(x/status) != string(y/status)"
    assert all(f"`{part}`" in manual.read("reference/xscl.md") for part in (parent, condition))
    broker = Broker()
    bound = "/job[@id->a][status->p] NEXT{a = b WHERE p != q, 1 d} /job[@id->b][status->q]"
    broker.register("bound", bound, language="xscl")
    broker.register("parent", f"{parent} NEXT{{a = b {condition}, 1 d}} /job->y[@id->b]", language="xscl")
    start, up = datetime(2026, 5, 4), "<job id='7'><status>up</status></job>"
    jobs = enumerate([up, "<job id='7'/>", up])
    report = broker.publish_many(Document(f"m{n}", xml, timestamp=start + timedelta(seconds=n)) for n, xml in jobs)
    found = [(one.subscription_id, one.document_id) for one in [*report, *broker.advance(start + timedelta(days=2))]]
    assert found == [("parent", "m1"), ("parent", "m2")]


@pytest.mark.soak
def test_the_service_reports_the_missing_reply(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(manual.read("guides/service-joins.md", "Report a missing reply"), process.url, tmp_path) == 1


def test_the_pipeline_with_deadlines_is_valid() -> None:
    given = yaml.safe_load(dict(manual.blocks(manual.read("guides/spark-pipelines.md", "Join documents")))["yaml"])
    assert pytest.importorskip("sardonyx.spark").PipelineSettings(**given).joins.timestamps == {"shop": "/*/@at"}


def test_the_pipeline_with_fields_is_valid(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    (fields,) = manual.code(manual.read("guides/typed-columns.md", "Draft the fields"), "yaml")
    (tmp_path / "invoice.yaml").write_text(fields)
    (text,) = manual.code(manual.read("guides/spark-pipelines.md", "Load documents into a table"), "yaml")
    assert list(pytest.importorskip("sardonyx.spark").PipelineSettings(**yaml.safe_load(text)).fields) == [
        "number",
        "issued",
        "lines",
        "rescued",
    ]


def test_resent_orders_cause_no_further_alarms() -> None:
    section = manual.read("guides/spark-joins.md", "Report missing replies from Kafka")
    (subscription,) = yaml.safe_load(manual.code(section, "yaml")[0])
    joins = JoinSettings(timestamps={"orders": "/*/@at", "confirmations": "/*/@at"}, lateness="5 min")
    broker = Broker(BrokerSettings(joins=joins))
    broker.register(subscription["id"], subscription["query"], language=subscription["language"])
    orders = [(f'<order id="{number}" at="2026-05-04T09:00:00Z"/>', "orders") for number in (1, 2)]
    records = [*orders, ('<confirmation order="1" at="2026-05-04T09:01:00Z"/>', "confirmations"), *orders]
    report = broker.publish_many(Document(str(offset), *record) for offset, record in enumerate(records))
    (alarm,) = [*report, *broker.advance(datetime(2026, 5, 5))]
    assert 'id="2"' in alarm.result
