"""Keeps every test on loopback. It is at the root so that it covers the package's doctests too."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

import pytest
from tests.support import loopback

_STARTUP = Path(loopback.__file__).with_name("startup")
collect_ignore = [str(_STARTUP)]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """One more than there are cores, since many tests wait for a server."""
    return len(os.sched_getaffinity(0)) + 1


@pytest.fixture(scope="session", autouse=True)
def refusals(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TextIO]:
    """Guard this process and its children; yields the log of refused connections and look-ups."""
    log = tmp_path_factory.mktemp("loopback") / "refused"
    log.touch()
    os.environ[loopback.LOG_VARIABLE] = str(log)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(_STARTUP), os.environ.get("PYTHONPATH")]))
    loopback.install()
    with open(log, encoding="utf-8") as lines:
        yield lines


@pytest.fixture(autouse=True)
def _stays_on_loopback(refusals: TextIO) -> Iterator[None]:
    yield
    if refused := refusals.read():
        pytest.fail(f"the test tried to leave loopback:\n{refused}", pytrace=False)
