"""The guides about absences and totals, as far as they need real documents or the service."""

from pathlib import Path

import pytest
import yaml

from tests.docs.examples import run
from tests.service.process import serving
from tests.service.test_page import blocks, follow, page
from tests.support.shared_data import DATA, needs_data


@needs_data
@pytest.mark.parametrize(("name", "examples"), [("changes", 3), ("silence", 2), ("totals", 4)])
def test_changes_silence_and_totals(name: str, examples: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("roads").symlink_to(DATA / "streams" / "datex2")
    Path("bursts").symlink_to(DATA / "docs" / "voevent-followups" / "Fermi")
    assert run(page("over-time") + page(f"over-time-{name}")) == 3 + examples


@pytest.mark.soak
def test_the_service_reports_the_missing_reply(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(page("missing-replies").partition("## In the service")[2], process.url, tmp_path) == 1


def test_the_pipeline_with_deadlines_is_valid() -> None:
    given = yaml.safe_load(dict(blocks(page("spark-deadlines")))["yaml"])
    assert pytest.importorskip("sardonyx.spark").PipelineSettings(**given).joins.grace.total_seconds() == 30
