"""Fixtures of the tests here. The shared Spark session is in tests/support/spark_session.py."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.shared_data import ABSENT, SHARED, unavailable


@pytest.fixture(scope="session")
def shared() -> Path:
    if not (SHARED / "data").is_dir():
        unavailable(ABSENT)
    return SHARED


@pytest.fixture(autouse=True)
def _removals_apply_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tests replace subscriptions in one step, so a stream need not wait to see whether removed ones return."""
    monkeypatch.setattr("sardonyx.spark.streams.followed.REMOVAL_SETTLED_S", 0.0)
