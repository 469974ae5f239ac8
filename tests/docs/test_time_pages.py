"""The guides about absences and totals, as far as they need real documents or the service."""

from pathlib import Path

import pytest

from tests.docs.examples import run
from tests.service.process import serving
from tests.service.test_page import follow, page
from tests.support.shared_data import DATA, needs_data


@needs_data
def test_changes_silence_and_totals(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("roads").symlink_to(DATA / "streams" / "datex2")
    Path("bursts").symlink_to(DATA / "docs" / "voevent-followups" / "Fermi")
    assert run(page("over-time")) == 11


@pytest.mark.soak
def test_the_service_reports_the_missing_reply(tmp_path: Path) -> None:
    with serving(tmp_path) as process:
        assert follow(page("missing-replies").partition("## In the service")[2], process.url, tmp_path) == 1
