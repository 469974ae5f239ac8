"""The examples of README and of the pages that need neither Spark nor a server do what the pages say."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.docs.examples import run

ROOT = Path(__file__).parents[2]
ELSEWHERE = {
    "api.md": "made from docstrings, which run as doctests",
    "spark-api.md": "the same",
    "store-api.md": "the same",
    "relational-api.md": "the same",
    "routing-api.md": "the same",
    "relational-listening.md": "tests/sql/test_page.py",
    "routing-publishing.md": "tests/routing/test_kafka_sites.py",
    "routing-in-process.md": "tests/routing/test_page.py",
    "routing-projection.md": "the same",
    "routing-restructuring.md": "the same",
    "routing-aggregation.md": "the same",
    "routing-capping.md": "the same",
    "service-webhooks.md": "tests/service/test_page.py",
    "spark-exactly-once.md": "tests/routing/test_spark_pages_on_kafka.py",
    "connectors.md": "tests/service/test_connector_example.py",
    "connectors-channel.md": "the same",
    "over-time-changes.md": "tests/docs/test_time_pages.py",
    "over-time-silence.md": "the same",
    "over-time-totals.md": "the same",
    "public-alerts.md": "tests/docs/test_service_pages.py",
}


def pages() -> list[str]:
    """All pages with examples that run here."""
    found = []
    for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
        text = page.read_text(encoding="utf-8")
        has_examples = re.search(r"^```(python|pycon|console)", text, re.MULTILINE) is not None
        if has_examples and page.name not in ELSEWHERE and "pyspark" not in text:
            found.append(str(page.relative_to(ROOT)))
    return found


@pytest.mark.parametrize("page", pages())
def test_examples(page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert run((ROOT / page).read_text(encoding="utf-8")) > 0


def test_there_are_pages() -> None:
    assert {"docs/guides/cookbook.md", "docs/guides/feeds-python.md", "docs/guides/why-not.md"} <= set(pages())


@pytest.mark.parametrize("name", ["write", "orders.parquet", "/json"])
def test_an_example_runs_whatever_its_introduction_ends_in(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run(f"It calls `{name}`:\n\n```python\nprint(1)  # 1\n```\n") == 1
    assert run(f"It calls `{name}`:\n\n```console\n$ sardonyx --version\nsardonyx...\n```\n") == 1
