"""A pytest plugin for parallel runs: which tests share a worker, in which order they start, and where they write.

With `--dist loadgroup --no-loadscope-reorder`, the files with the longest recorded times start first, so that no worker
is left with a long file at the end.
"""

import os
import shutil
import tempfile
from collections import Counter

import pytest

from tests.tiers import costs

_SHARED_FIXTURES = ("cluster", "browser", "rabbitmq")
"""All files that use one of these run on one worker, so that Kafka, RabbitMQ or the browser starts once."""
_CHEAP_SECONDS = 0.03
"""The usual time of a test that has no recorded cost."""
_MEMORY = "/dev/shm"
_ROOM_BYTES = 8 << 30


def pytest_xdist_auto_num_workers() -> int:
    """One more than there are cores, since many tests wait for a server."""
    return len(os.sched_getaffinity(0)) + 1


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Keep the folders of a parallel run in memory, where `fsync` costs nothing. `--basetemp` names another place."""
    if not config.getoption("numprocesses") or config.getoption("basetemp") or not os.access(_MEMORY, os.W_OK):
        return
    memory = os.statvfs(_MEMORY)
    if memory.f_bavail * memory.f_frsize >= _ROOM_BYTES and not memory.f_flag & os.ST_NOEXEC:
        config.option.basetemp = folder = tempfile.mkdtemp(prefix="sardonyx-tests-", dir=_MEMORY)
        config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Put the selected tests into groups, and the longest groups first. A group keeps the order of its tests."""
    if not config.getoption("loadgroup", False):
        return
    groups: dict[str, str] = {}
    # The few Spark tests of the everyday tier do not pay for a second session.
    fixtures = ("spark", *_SHARED_FIXTURES) if config.getoption("tier") == "everyday" else _SHARED_FIXTURES
    for item in items:
        shared = [name for name in fixtures if name in getattr(item, "fixturenames", ())]
        groups[_file(item)] = shared[0] if shared else groups.get(_file(item), _file(item))
    seconds = Counter[str]()
    for item in items:
        seconds[groups[_file(item)]] += costs.recorded(item.stash[costs.NAME]).wall_seconds or _CHEAP_SECONDS
        item.add_marker(pytest.mark.xdist_group(groups[_file(item)]))
    items.sort(key=lambda item: -seconds[groups[_file(item)]])


def _file(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]
