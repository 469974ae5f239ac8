"""A pytest plugin for parallel runs: which tests share a worker, in which order they start, and where they write.

With `--dist loadgroup --no-loadscope-reorder`, the files that took longest start first, so that no worker is left
with a long file at the end. To record the durations from JUnit reports, run

    python -m tests.support.scheduling REPORT...
"""

import json
import os
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

import pytest

DURATIONS = Path(__file__).parents[1] / "durations.json"
"""Seconds by test file. A file that is not listed counts as short."""

_SHARED_FIXTURES = ("cluster", "browser", "rabbitmq")
"""All files that use one of these run on one worker, so that Kafka, RabbitMQ or the browser starts once."""
_SHORT_SECONDS = 3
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
    for item in items:
        shared = [name for name in _SHARED_FIXTURES if name in getattr(item, "fixturenames", ())]
        groups[_file(item)] = shared[0] if shared else groups.get(_file(item), _file(item))
    durations, seconds = json.loads(DURATIONS.read_text()), Counter[str]()
    for file, group in groups.items():
        seconds[group] += durations.get(file, 0)
    for item in items:
        item.add_marker(pytest.mark.xdist_group(groups[_file(item)]))
    items.sort(key=lambda item: -seconds[groups[_file(item)]])


def _file(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]


def record(reports: list[str]) -> None:
    """Write `DURATIONS` from JUnit reports of the family `xunit1`, which names each test's file."""
    seconds = Counter[str]()
    for report in reports:
        for case in ElementTree.parse(report).iter("testcase"):
            if "file" in case.attrib:  # the test of a crashed worker has none
                seconds[case.attrib["file"]] += float(case.attrib["time"])
    long = {file: round(total) for file, total in sorted(seconds.items()) if total > _SHORT_SECONDS}
    DURATIONS.write_text(json.dumps(long, indent=0) + "\n")


if __name__ == "__main__":
    record(sys.argv[1:])
