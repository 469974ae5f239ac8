"""What all tests share: the profiles of Hypothesis, the place of the repository, and PostgreSQL.

Profiles: `quick` (in `make quick`), `ci` (the default, in `make test`) and `long` (by hand, for a night).
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

from tests.support import generated_data
from tests.support.shared_data import ABSENT, DATA, IS_GENERATED, IS_STRICT

_COMMON = {"deadline": None, "suppress_health_check": [HealthCheck.too_slow]}  # shared machines pause at any moment

settings.register_profile("quick", max_examples=20, derandomize=True, **_COMMON)
settings.register_profile("ci", max_examples=100, derandomize=True, print_blob=True, **_COMMON)
settings.register_profile("long", max_examples=20_000, print_blob=True, **_COMMON)
settings.load_profile("ci")


@pytest.fixture(scope="session")
def repository() -> Path:
    """The root of the repository."""
    return Path(__file__).resolve().parents[1]


@pytest.fixture(scope="session")
def server() -> Iterator[str]:
    """The URL of a PostgreSQL server. Its many short-lived databases need no vacuum, and no recovery from a crash."""
    from tests.support.servers import postgresql  # imports PySpark

    with postgresql.running(autovacuum="off", full_page_writes="off") as url:
        yield url


@pytest.fixture
def database(server: str) -> Iterator[str]:
    """The URL of a PostgreSQL database that an application uses."""
    from tests.support.databases import postgresql_in_use  # imports DuckDB

    with postgresql_in_use(server) as url:
        yield url


def pytest_configure(config: pytest.Config) -> None:
    """Make what replaces absent shared data, once and before the processes start that run tests beside each other."""
    if IS_STRICT and not DATA.is_dir():
        raise pytest.UsageError(f"SDX_TEST_STRICT is set, but {ABSENT}")
    if IS_GENERATED and not hasattr(config, "workerinput"):
        generated_data.make()


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Say in one line how many tests did not run because the shared data is absent."""
    skipped = [report for report in terminalreporter.stats.get("skipped", []) if ABSENT in str(report.longrepr)]
    if skipped:
        terminalreporter.write_line(
            f"{len(skipped)} TESTS DID NOT RUN: {ABSENT}. They need what others recorded; the rest had generated data.",
            red=True,
            bold=True,
        )
