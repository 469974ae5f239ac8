"""One Spark session for all tests here, started when the first test needs it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.shared_data import ABSENT, SHARED, unavailable

_WITHOUT_JVM = ("pipeline/test_parse_once.py", "pipeline/test_prefilter.py")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The tests here run in `make spark-test`, except those of `_WITHOUT_JVM`."""
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents and item.path.relative_to(here).as_posix() not in _WITHOUT_JVM:
            item.add_marker(pytest.mark.spark)


@pytest.fixture(scope="session")
def spark() -> Iterator[object]:
    pytest.importorskip("pyspark", reason="the extra sardonyx[spark] is not installed")
    from sardonyx.spark.session import local_session

    session = local_session(cores=2)
    yield session
    session.stop()


@pytest.fixture(scope="session")
def shared() -> Path:
    if not (SHARED / "data").is_dir():
        unavailable(ABSENT)
    return SHARED


@pytest.fixture(autouse=True)
def _removals_apply_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tests replace subscriptions in one step, so a stream need not wait to see whether removed ones return."""
    monkeypatch.setattr("sardonyx.spark.streams.followed.REMOVAL_SETTLED_S", 0.0)
