"""The recorded costs of tests, and a pytest plugin that measures them.

`costs.tsv` lists the test functions that are not cheap, or whose cases together are not. A row has the mean CPU and
wall seconds of one case, and the number of cases. Each run of a tier leaves its measurements in `target/reports/`, and
`python -m tests.tiers.costs` (`make costs`) records them.

The CPU time is that of the test's process and of the children that it has waited for. A fixture that several tests
share is charged to them in equal parts, so a cost does not depend on which test happens to run first.
"""

from __future__ import annotations

import os
import re
import time
from collections import defaultdict
from functools import cache
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import pytest

ROOT = Path(__file__).parents[2]
RECORDED = Path(__file__).with_name("costs.tsv")
REPORTS = ROOT / "target" / "reports"


class Cost(NamedTuple):
    cpu_seconds: float = 0.0
    wall_seconds: float = 0.0
    cases: int = 1

    def exceeds(self, limit: Cost) -> bool:
        return self.cpu_seconds > limit.cpu_seconds or self.wall_seconds > limit.wall_seconds


CHEAP = Cost(0.1, 1.5)
"""The most that a cheap test takes. The wall time catches tests that mainly wait."""

FUNCTION_SECONDS = 0.15
"""The CPU time for the cases of one test function in the everyday tier. Its other cases are in the long tier."""

CASES = pytest.StashKey[int]()
"""How many cases share a test's `NAME`."""
NAME = pytest.StashKey[str]()
"""The name under which a test's cost is recorded. The cases of a function share it if they need the same servers."""


def read(file: Path) -> dict[str, Cost]:
    rows = (line.split("\t") for line in file.read_text(encoding="utf-8").splitlines())
    return {name: Cost(float(cpu), float(wall), int(cases)) for cpu, wall, cases, name in rows}


def write(file: Path, costs: dict[str, Cost]) -> None:
    lines = (f"{cpu:.3f}\t{wall:.1f}\t{cases}\t{name}\n" for name, (cpu, wall, cases) in sorted(costs.items()))
    file.write_text("".join(lines), encoding="utf-8")


@cache
def _recorded() -> dict[str, Cost]:
    return read(RECORDED)


def recorded(name: str) -> Cost:
    """The recorded cost, which is zero for a cheap test and for a new one."""
    return _recorded().get(name, Cost())


def updated(old: dict[str, Cost], measured: dict[str, Cost], root: Path = ROOT) -> dict[str, Cost]:
    """The costs to record: the measured ones replace the old ones, and cheap and deleted tests are left out."""

    def exists(name: str) -> bool:
        file, function = re.match(r"([^:]+).*?(\w+)(?: \(.*)?$", name).groups()
        return (root / file).exists() and function in (root / file).read_text(encoding="utf-8")

    kept = {name: cost for name, cost in old.items() if exists(name)}
    return {
        name: cost
        for name, cost in (kept | measured).items()
        if cost.exceeds(CHEAP) or cost.cpu_seconds * cost.cases > FUNCTION_SECONDS
    }


class _Seconds(NamedTuple):
    cpu: float
    wall: float


def _now() -> _Seconds:
    times = os.times()
    return _Seconds(time.process_time() + times.children_user + times.children_system, time.monotonic())


def _since(start: _Seconds) -> _Seconds:
    return _Seconds(*(now - then for now, then in zip(_now(), start, strict=True)))


class Meter:
    """Measures each test where it runs, and collects the results in the process that reports."""

    def __init__(self) -> None:
        self._cases: dict[tuple[str, int], list[_Seconds]] = defaultdict(list)
        self._shares: dict[str, _Seconds] = {}
        self._start = _now()

    def measured(self) -> dict[str, Cost]:
        """The mean cost of a case, by the name of each test function that has run."""
        return {
            name: Cost(*map(fmean, zip(*cases, strict=True)), count) for (name, count), cases in self._cases.items()
        }

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self):
        self._start = _now()
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef, request):
        if fixturedef.scope == "function":
            return (yield)
        start = _now()
        value = yield
        spent, name = _since(start), fixturedef.argname
        self._start = _Seconds(*map(sum, zip(self._start, spent, strict=True)))
        in_scope = (item for item in request.session.items if request.node in item.iter_parents())
        users = sum(name in item.fixturenames for item in in_scope) or 1
        self._shares[name] = _Seconds(*(seconds / users for seconds in spent))
        return value

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        if call.when == "call" and report.passed:
            shares = [self._shares[name] for name in item.fixturenames if name in self._shares]
            seconds = map(sum, zip(_since(self._start), *shares, strict=True))
            report.cost = (item.stash[NAME], item.stash[CASES], *seconds)
        return report

    def pytest_runtest_logreport(self, report):
        if hasattr(report, "cost"):
            name, count, *seconds = report.cost
            self._cases[name, count].append(_Seconds(*seconds))


if __name__ == "__main__":
    reports = sorted(REPORTS.glob("costs-*.tsv"), key=os.path.getmtime)
    if not reports:
        raise SystemExit(f"{REPORTS} has no measurements; run `make test` or another tier first")
    write(RECORDED, updated(_recorded(), {name: cost for file in reports for name, cost in read(file).items()}))
