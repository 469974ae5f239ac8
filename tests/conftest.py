"""What all tests share: the profiles of Hypothesis, the place of the repository, Kafka, PostgreSQL, and empty stores.

Profiles: `quick` (`make test`), `ci` (the default, and the other tiers), `soak` (`make soak`) and `long`
(`make endurance`).
"""

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

from tests.support import generated_data
from tests.support.servers import postgresql
from tests.support.shared_data import ABSENT, DATA, IS_GENERATED, IS_STRICT

_SERVERS = pytest.StashKey[postgresql.Servers]()
_COMMON = {"deadline": None, "suppress_health_check": [HealthCheck.too_slow]}  # shared machines pause at any moment

settings.register_profile("quick", max_examples=20, derandomize=True, **_COMMON)
settings.register_profile("ci", max_examples=100, derandomize=True, print_blob=True, **_COMMON)
settings.register_profile("soak", max_examples=500, print_blob=True, **_COMMON)
settings.register_profile("long", max_examples=20_000, print_blob=True, **_COMMON)
settings.load_profile("ci")


@pytest.fixture(scope="session")
def repository() -> Path:
    """The root of the repository."""
    return Path(__file__).resolve().parents[1]


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Any]]:
    """The shared Kafka: the administrator's `bootstrap.servers`, and a `Line`, a second way to it that can be cut."""
    from tests.support.servers import kafka  # imports PySpark

    os.environ["FAR_PASSWORD"] = "s3cret"
    with kafka.running_far(tmp_path_factory.mktemp("kafka")) as found:
        yield found


@pytest.fixture
def postgresql_servers(request: pytest.FixtureRequest) -> postgresql.Servers:
    """The folder of all PostgreSQL servers, for a test that starts further ones."""
    return request.config.stash[_SERVERS]


@pytest.fixture
def server(request: pytest.FixtureRequest) -> str:
    """The URL of the PostgreSQL server that all workers share, or with the marker `private_server` of the worker's own.

    Its many short-lived databases need no vacuum, and no recovery from a crash.
    """
    from tests.support.databases import drop_unused  # imports DuckDB

    name = f"private-{os.getpid()}" if request.node.get_closest_marker("private_server") else "shared"
    connections = 100 * int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1))
    servers = request.config.stash[_SERVERS]
    url = servers.url(name, autovacuum="off", full_page_writes="off", max_connections=str(connections))
    drop_unused(url)
    return url


@pytest.fixture
def database(server: str) -> Iterator[str]:
    """The URL of a PostgreSQL database that an application uses."""
    from tests.support.databases import postgresql_in_use

    with postgresql_in_use(server) as url:
        yield url


@pytest.fixture
def store_database(request: pytest.FixtureRequest, server: str) -> Iterator[str]:
    """Like `database`, for a test that opens a store in the default schema: the store is a copy of a migrated one.

    A test that also names `database` gets the same database from both, and migrates it.
    """
    from tests.support.databases import postgresql_in_use

    if "database" in request.fixturenames:
        yield request.getfixturevalue("database")
    else:
        with postgresql_in_use(server, has_store=True) as url:
            yield url


@pytest.fixture
def postgresql_store(store_database: str) -> Iterator[Any]:
    """An empty store in PostgreSQL."""
    from sardonyx.store import Store

    with Store(store_database) as store:
        yield store


@pytest.fixture(params=["sqlite", "postgresql"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Any]:
    """An empty store of each kind."""
    from sardonyx.store import Store
    from tests.support.databases import sqlite_in_use

    if request.param == "postgresql":
        yield request.getfixturevalue("postgresql_store")
    else:
        with sqlite_in_use(tmp_path / "store.db") as path, Store(path) as made:
            yield made


@pytest.fixture
def ids_of_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """The upgrade step that keeps the notification ids which earlier releases have recorded in their fixtures."""
    monkeypatch.setenv("SARDONYX_NOTIFICATION_IDS", "without_stream")


@pytest.fixture
def ids_of_released_services(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets the service give the rows that it logs after an upgrade the ids that the releases have recorded."""
    from tests.releases.former_ids import rows_as_released

    monkeypatch.setattr("sardonyx.store.reading.pages._rows", rows_as_released)


@pytest.fixture
def refusing_address() -> Iterator[str]:
    """An address that refuses connections: the test holds the port, and does not listen."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


def pytest_configure(config: pytest.Config) -> None:
    """Prepare what the workers share before they start: a folder for servers, and stand-ins for absent shared data."""
    # A shell starts background jobs with SIGINT ignored. The programs that tests interrupt would inherit that.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if IS_STRICT and not DATA.is_dir():
        raise pytest.UsageError(f"SDX_TEST_STRICT is set, but {ABSENT}")
    if hasattr(config, "workerinput"):
        config.stash[_SERVERS] = postgresql.Servers(Path(config.workerinput["postgresql"]))
        return
    stack = ExitStack()
    config.add_cleanup(stack.close)
    config.stash[_SERVERS] = stack.enter_context(postgresql.servers())
    if IS_GENERATED:
        generated_data.make()


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    """Tell a worker where the servers are."""
    node.workerinput["postgresql"] = str(node.config.stash[_SERVERS].folder)


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Say in one line how many tests did not run because the shared data is absent."""
    skipped = [report for report in terminalreporter.stats.get("skipped", []) if ABSENT in str(report.longrepr)]
    if skipped:
        terminalreporter.write_line(
            f"{len(skipped)} TESTS DID NOT RUN: {ABSENT}. They need what others recorded; the rest had generated data.",
            red=True,
            bold=True,
        )
