"""A service folder or backup of release f61aa92 continues exactly as that release continued from it."""

import json
import tarfile
from pathlib import Path

import pytest

from sardonyx.service.operations.backup import restore
from tests.releases.writers.service import resume, settings_of

FIXTURE = Path(__file__).with_name("fixtures") / "f61aa92" / "service"


@pytest.mark.slow
@pytest.mark.parametrize("data", ["data", "restored"])
def test_the_service_continues(data, tmp_path):
    with tarfile.open(FIXTURE / "service.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # absent before Python 3.11.4
        archive.extractall(tmp_path)
    if data == "restored":
        restore(settings_of(tmp_path / data), tmp_path / "backup.db")
    found = resume(tmp_path / data, tmp_path / "data" / "key")
    expected = json.loads((FIXTURE / "expected.json").read_text())
    if data == "restored":  # new notifications are numbered after a gap
        gap = found["notifications"][-1]["number"] - expected["notifications"][-1]["number"]
        assert gap > 10**9
        for row in (*found["notifications"], *found["webhooks"]):
            row["number"] %= gap
    for name, rows in expected.items():
        for old, new in zip(rows, found[name], strict=True):
            assert old.keys() <= new.keys(), name
            # The others depend on the clock.
            stable = [field for field in old if not field.endswith("_at") and field != "match_count"]
            assert {field: new[field] for field in stable} == {field: old[field] for field in stable}, name
