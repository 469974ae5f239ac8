"""The guides about absences and totals, as far as they need real documents or the service."""

from pathlib import Path

import pytest
import yaml

from tests.docs.examples import run
from tests.service.process import serving
from tests.support import manual
from tests.support.drivers.curl_examples import follow
from tests.support.shared_data import DATA, needs_data


@needs_data
@pytest.mark.parametrize(
    ("heading", "examples"),
    [
        ("Get notified when a value changes", 4),
        ("Get notified when a sender falls silent", 3),
        ("Get notified when a count or sum is too high", 4),
    ],
)
def test_changes_silence_and_totals(
    heading: str, examples: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("roads").symlink_to(DATA / "streams" / "datex2")
    Path("bursts").symlink_to(DATA / "docs" / "voevent-followups" / "Fermi")
    assert run(manual.read("guides/joins.md", "Watch for changes, silence and totals", heading)) == 3 + examples


@pytest.mark.soak
def test_the_service_reports_the_missing_reply(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(manual.read("guides/joins.md", "In the service"), process.url, tmp_path) == 1


def test_the_pipeline_with_deadlines_is_valid() -> None:
    given = yaml.safe_load(
        dict(manual.blocks(manual.read("guides/spark-joins.md", "Fire deadlines in a Spark stream")))["yaml"]
    )
    assert pytest.importorskip("sardonyx.spark").PipelineSettings(**given).joins.grace.total_seconds() == 30
