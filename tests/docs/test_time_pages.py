"""The examples of joins and pipelines that need the service or Spark's settings."""

from pathlib import Path

import pytest
import yaml

from tests.service.process import serving
from tests.support import manual
from tests.support.drivers.curl_examples import follow


@pytest.mark.soak
def test_the_service_reports_the_missing_reply(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(manual.read("guides/joins.md", "In the service"), process.url, tmp_path) == 1


def test_the_pipeline_with_deadlines_is_valid() -> None:
    given = yaml.safe_load(
        dict(manual.blocks(manual.read("guides/spark-joins.md", "Fire deadlines in a Spark stream")))["yaml"]
    )
    assert pytest.importorskip("sardonyx.spark").PipelineSettings(**given).joins.grace.total_seconds() == 30


def test_the_pipeline_with_fields_is_valid() -> None:
    (text,) = manual.code(manual.read("guides/spark-pipelines.md", "Load documents into a table"), "yaml")
    assert list(pytest.importorskip("sardonyx.spark").PipelineSettings(**yaml.safe_load(text)).fields) == [
        "customer",
        "total",
    ]
