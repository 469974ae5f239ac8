"""A pytest plugin that selects the tests of one tier: `pytest --tier NAME`.

A test's fixtures decide whether it needs the tier of a server. Of the others, the everyday tier takes each function
that is worth its recorded cost, with as many cases as fit into a fixed time. `whole_paths.toml` adds a few tests on
real servers. A random comparison is in two tiers: it has a few rounds in the everyday tier, and all in another.
"""

from __future__ import annotations

import tomllib
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

from tests.tiers import costs
from tests.tiers.costs import CHEAP, Cost

TIERS = ("everyday", "long", "servers", "spark", "versions", "alone")

WHOLE_PATHS = tomllib.loads(Path(__file__).with_name("whole_paths.toml").read_text(encoding="utf-8"))
_WHOLE_PATH_IDS = {test for group in WHOLE_PATHS.values() for tests in group.values() for test in tests}

_SERVER_FIXTURES = {"server", "cluster", "browser", "rabbitmq", "mosquitto"}
_SERVER_PARAMETERS = {"postgresql", "postgresql alone", "moved", "rabbitmq", "mosquitto"}
"""With these parameters, a fixture requests a server only when the test runs."""

FEW_ROUNDS = Cost(4.0, 12.0)
"""The most that a few rounds of a random comparison take in the everyday tier."""

RULE_FOLDERS = ("tests/service/", "tests/console/", "tests/store/", "tests/publishing/")
"""Each of their test functions guards a rule that no other test compares with an oracle, and needs a store for it."""
ONE_RULE = Cost(0.35, 3.0)
"""The most that a case of such a function takes in the everyday tier."""

_SURPRISE_SECONDS = 2
"""An everyday test is reported if it takes this much more CPU time than twice its recorded cost."""

COLLECTED = pytest.StashKey[list[pytest.Item]]()
"""All collected tests, including those of other tiers and of the soak."""
_POSITION = pytest.StashKey[int]()
"""The position of a case among those of its function."""
_METER = pytest.StashKey[costs.Meter]()


def needs(item: pytest.Item) -> str | None:
    """The tier that provides a test with Spark, a server, other Pythons or an idle machine; None if it needs none."""
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    if item.get_closest_marker("alone"):
        return "alone"
    if item.get_closest_marker("versions"):
        return "versions"
    if "spark" in item.fixturenames or item.get_closest_marker("spark"):
        return "spark"
    names = {value for value in parameters if isinstance(value, str)}
    return "servers" if _SERVER_FIXTURES.intersection(item.fixturenames) or _SERVER_PARAMETERS & names else None


@cache
def _imports_from_profile(module: object, *names: str) -> bool:
    from tests.property import profiles  # it reads the profile, which is chosen after the plugins are imported

    return any(getattr(module, name, None) is getattr(profiles, name) for name in names)


def is_random(item: pytest.Item) -> bool:
    """Whether a test may do less under the profile `quick`."""
    if not isinstance(item, pytest.Function):
        return False
    return (
        getattr(item.obj, "is_hypothesis_test", False)
        or _imports_from_profile(item.module, "PROFILE", "PAIRS", "few_or")
        or ("count" in item.fixturenames and _imports_from_profile(item.module, "rounds", "shortened"))
    )


def cost_name(item: pytest.Item, is_everyday: bool) -> str:
    """The name of a test in `costs.tsv`."""
    variants = filter(None, [needs(item), "few rounds" if is_everyday and is_random(item) else None])
    return " ".join([item.nodeid.partition("[")[0], *(f"({variant})" for variant in variants)])


def ids_of(item: pytest.Item) -> list[str]:
    """The ids by which `whole_paths.toml` can name a test: that of the case, of its function and of its file."""
    return [item.nodeid, item.nodeid.partition("[")[0], item.nodeid.partition("::")[0]]


def _everyday_limit(item: pytest.Item) -> Cost:
    if is_random(item):
        return FEW_ROUNDS
    return ONE_RULE if item.nodeid.startswith(RULE_FOLDERS) else CHEAP


def everyday_positions(cpu_seconds: float, cases: int) -> set[int]:
    """The cases of a function that fit into its time: at least the first, and the others at equal distances."""
    count = min(max(int(costs.FUNCTION_SECONDS / cpu_seconds), 1), cases)
    return {number * cases // count for number in range(count)}


def _is_everyday(item: pytest.Item) -> bool:
    if not _WHOLE_PATH_IDS.isdisjoint(ids_of(item)):
        return True
    cost = costs.recorded(cost_name(item, is_everyday=True))
    if needs(item) is not None or cost.exceeds(_everyday_limit(item)):
        return False
    return not cost.cpu_seconds or item.stash[_POSITION] in everyday_positions(
        cost.cpu_seconds, item.stash[costs.CASES]
    )


def tiers_of(item: pytest.Item) -> set[str]:
    """The tiers that run a test; none for a test of the soak."""
    if item.get_closest_marker("soak"):
        return set()
    needed = needs(item)
    if not _is_everyday(item):
        return {needed or "long"}
    return {"everyday", needed or "long"} if is_random(item) else {"everyday"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=TIERS, help="run only the tests of this tier, and measure their costs")
    parser.addoption("--no-costs", action="store_true", help="keep the costs that the last run of the tier measured")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    config.stash[COLLECTED] = []
    if config.getoption("tier"):
        config.stash[_METER] = costs.Meter()
        config.pluginmanager.register(config.stash[_METER])
    if config.getoption("tier") == "everyday":
        config.option.hypothesis_profile = "quick"


def pytest_itemcollected(item: pytest.Item) -> None:
    item.config.stash[COLLECTED].append(item)


def _number_cases(items: list[pytest.Item]) -> None:
    functions = defaultdict(list)
    for item in items:
        functions[cost_name(item, is_everyday=False), bool(item.get_closest_marker("soak"))].append(item)
    for cases in functions.values():
        for position, item in enumerate(cases):
            item.stash[_POSITION] = position
            item.stash[costs.CASES] = len(cases)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    _number_cases(config.stash[COLLECTED])
    tier, selected, deselected = config.getoption("tier"), [], []
    for item in items:
        item.stash[costs.NAME] = cost_name(item, tier == "everyday")
        (selected if tier is None or tier in tiers_of(item) else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Save the measurements, and name the everyday tests that cost far more than is recorded."""
    tier = config.getoption("tier")
    if not tier or config.getoption("no_costs") or not (measured := config.stash[_METER].measured()):
        return
    costs.REPORTS.mkdir(parents=True, exist_ok=True)
    costs.write(costs.REPORTS / f"costs-{tier}.tsv", measured)
    if tier == "everyday":
        for name, cost in measured.items():
            if cost.cpu_seconds > _SURPRISE_SECONDS + 2 * costs.recorded(name).cpu_seconds:
                terminalreporter.write_line(
                    f"{name} took {cost.cpu_seconds:.1f} CPU seconds; `make costs` records that"
                )
