"""The tiers and the soak together hold every test, and `make test-all` and the workflow run every tier."""

import asyncio
import re
import subprocess
import sys
from collections import defaultdict

import pytest
import yaml

from tests.tiers import budget, costs, schedule, selection
from tests.tiers.costs import Cost
from tests.tiers.selection import COLLECTED, TIERS, WHOLE_PATHS, tiers_of

SAMPLE = """
import pytest
from hypothesis import given, settings, strategies

@pytest.fixture
def server(): pass

@pytest.fixture
def database(server): pass

@pytest.fixture
def spark(): pass

def test_cheap(): pass
def test_costly(): pass
def test_waiting(): pass
def test_on_a_server(database): pass
def test_on_spark(spark, database): pass
def test_whole_path(database): pass

@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
def test_store(kind): pass

@pytest.mark.parametrize("number", range(6))
def test_many_cases(number): pass

@pytest.mark.spark
def test_program(): pass

@pytest.mark.alone
def test_waits_for_nobody(): pass

@pytest.mark.versions
def test_on_another_python(): pass

@pytest.mark.soak
def test_for_hours(): pass

@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("number", [pytest.param(0, marks=pytest.mark.soak), 1, 2, 3])
@pytest.mark.parametrize("letter", "ab")
def test_product(spark, letter, number): pass

@pytest.mark.parametrize("letter", "ab")
def test_rule(letter): pass

def test_slow_rule(): pass

@given(strategies.integers())
def test_random(number): pass
"""
SAMPLE_PLUGIN = """
from hypothesis import settings
from tests.tiers import costs, selection

settings.register_profile("quick", max_examples=2)
costs._recorded = lambda: {
    "test_sample.py::test_costly": costs.Cost(0.3, 0.3), "test_sample.py::test_waiting": costs.Cost(0.0, 2.0),
    "test_sample.py::test_many_cases": costs.Cost(0.06, 0.06, 6),
    "test_sample.py::test_rule": costs.Cost(0.3, 0.3, 2), "test_sample.py::test_slow_rule": costs.Cost(0.5, 0.5),
}
selection.RULE_FOLDERS = ("test_sample.py::test_rule", "test_sample.py::test_slow_rule")
selection._WHOLE_PATH_IDS = {"test_sample.py::test_whole_path"}
pytest_plugins = ["tests.tiers.combinations", "tests.tiers.selection"]
"""
SAMPLE_TIERS = {
    "everyday": [
        "test_cheap",
        "test_whole_path",
        "test_store[sqlite]",
        "test_many_cases[0]",
        "test_many_cases[3]",
        "test_rule[a]",
        "test_random",
    ],
    "long": [
        "test_costly",
        "test_waiting",
        *(f"test_many_cases[{number}]" for number in (1, 2, 4, 5)),
        "test_rule[b]",
        "test_slow_rule",
        "test_random",
    ],
    "servers": ["test_on_a_server", "test_store[postgresql]"],
    "spark": ["test_on_spark", "test_program", "test_product[a-1]", "test_product[a-3]", "test_product[b-2]"],
    "versions": ["test_on_another_python"],
    "alone": ["test_waits_for_nobody"],
}


@pytest.fixture
def collected(request):
    """The tests of all tiers and of the soak. A run that names files has collected only those."""
    return request.config.stash[COLLECTED]


def commands(repository, *targets):
    """The commands that make would run in a fresh checkout."""
    dry_run = ["make", "--dry-run", "--no-print-directory", "PYTHON=python3", "VENV=absent", *targets]
    return subprocess.run(dry_run, cwd=repository, capture_output=True, text=True, check=True).stdout


def scheduled(repository, *targets):
    """The commands that the schedule would run for some targets of make."""
    names = re.findall(r"schedule\.py (\w+)", commands(repository, *targets))
    dry_runs = ([sys.executable, "tests/tiers/schedule.py", "--dry-run", name] for name in names)
    return "".join(subprocess.check_output(dry_run, cwd=repository, text=True) for dry_run in dry_runs)


def test_the_schedule_goes_on_after_a_failure_and_names_it(repository, tmp_path, monkeypatch):
    def command(tier, **_):
        return [sys.executable, "-S", "-c", f"open(r'{tmp_path / tier}', 'w'); raise SystemExit({tier == 'servers'})"]

    monkeypatch.chdir(repository)
    monkeypatch.setattr(schedule, "command", command)
    assert asyncio.run(schedule.run(schedule.OTHERS)) == ["servers"]
    assert {file.name for file in tmp_path.iterdir()} == {*TIERS, "rust"} - {"everyday"}


def test_every_test_is_in_a_tier_that_make_runs_or_in_the_soak(repository, collected):
    run = set(re.findall(r"--tier (\w+)", scheduled(repository, "test-all")))
    assert run == set(TIERS)
    for item in collected:
        tiers = tiers_of(item)
        assert tiers <= run, item.nodeid
        assert bool(tiers) != bool(item.get_closest_marker("soak")), item.nodeid


def test_a_random_comparison_runs_in_full_in_one_tier(collected):
    for item in collected:
        if selection.is_random(item) and not item.get_closest_marker("soak"):
            assert len(tiers_of(item) - {"everyday"}) == 1, item.nodeid


def test_only_test_files_take_sizes_from_the_profile(repository):
    """A size that came through another module would hide that a test does less in the everyday tier."""
    for file in (repository / "tests").rglob("*.py"):
        if file.parent.name != "tiers":
            imports = re.findall(
                r"^\s*((?:from|import) tests\.property\b.*\bprofiles\b)", file.read_text(), re.MULTILINE
            )
            assert set(imports) <= ({"from tests.property.profiles"} if file.name.startswith("test_") else set()), file


def test_every_file_of_random_comparisons_has_an_everyday_test(collected):
    tiers = defaultdict(set)
    for item in collected:
        if selection.is_random(item) and selection.needs(item) is None:
            tiers[item.path] |= tiers_of(item)
    assert [file for file, found in tiers.items() if found == {"long"}] == []


def test_the_alone_tier_looks_into_every_file_with_such_tests(collected):
    """To save time, `make test-alone` collects only the files that mention the marker."""
    for item in collected:
        assert "alone" not in tiers_of(item) or "mark.alone" in item.path.read_text()


def test_the_spark_tier_looks_into_every_file_with_such_tests(collected):
    """To save time, `make test-spark` collects only the test files that mention Spark."""
    for file in {item.path for item in collected if "spark" in tiers_of(item)}:
        assert file.match("test_*.py") and "spark" in file.read_text().lower(), file


def test_the_whole_paths_exist_and_run_every_day(repository, collected):
    everyday = {name for item in collected if "everyday" in tiers_of(item) for name in selection.ids_of(item)}
    files = {item.path for item in collected}
    for group in WHOLE_PATHS.values():
        for subject, tests in group.items():
            assert tests, subject
            for test in tests:
                file = repository / test.partition("::")[0]
                assert file.exists(), test
                assert file not in files or test in everyday, test


@pytest.mark.parametrize("tier", TIERS)
def test_fixtures_and_costs_decide_the_tier(tier, repository, tmp_path, monkeypatch):
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    (tmp_path / "conftest.py").write_text(SAMPLE_PLUGIN)
    monkeypatch.setenv("PYTHONPATH", str(repository), prepend=":")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "--tier", tier]
    listed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    assert re.findall(r"^test_sample\.py::(\S+)$", listed, re.MULTILINE) == SAMPLE_TIERS[tier]


def test_each_tier_has_a_budget_and_a_job(repository):
    budgeted = re.findall(r"budget\.py (\w+)", scheduled(repository, "test-all"))
    assert sorted(budgeted) == sorted(budget.BUDGET_MINUTES) == sorted([*TIERS, "rust"])
    job = yaml.safe_load((repository / ".github" / "workflows" / "ci.yml").read_text())["jobs"]["test"]
    targets = re.findall(r'"(test[\w-]*)', job["strategy"]["matrix"]["targets"])
    assert sorted(re.findall(r"budget\.py (\w+)", scheduled(repository, *targets))) == sorted(budgeted)


def test_demo_and_test_share_one_build(repository):
    for_demo, for_test = (commands(repository, target) for target in ("demo", "test"))
    builds = [set(re.findall(r"maturin develop.*--profile \w+", listed)) for listed in (for_demo, for_test)]
    assert builds[0] == builds[1] and len(builds[0]) == 1
    assert not re.search(r"cargo (build|test|clippy)", for_test)


def test_a_budget_counts_a_process_that_outlives_its_parent_and_keeps_the_exit_code():
    program = "import os, time\nif os.fork() == 0:\n  while time.process_time() < 0.2: pass\n  os._exit(0)\nos._exit(3)"
    measure = (
        "import resource, sys; from tests.tiers import budget; budget._LINGER_SECONDS = 600; "
        "print(budget.run(sys.argv[1:]), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) >= 0.19)"
    )
    command = [sys.executable, "-c", measure, sys.executable, "-c", program]
    assert subprocess.check_output(command, cwd=costs.ROOT, text=True) == "3 True\n"


def test_a_tier_over_its_budget_says_so():
    seconds = 60 * budget.BUDGET_MINUTES["long"]
    assert "OVER" not in budget.summary("long", seconds, 1)
    assert "OVER ITS BUDGET" in budget.summary("long", seconds + 1, 1)


def test_the_folders_of_the_service_and_the_store_exist(repository):
    assert all((repository / folder).is_dir() for folder in selection.RULE_FOLDERS)


def test_recording_keeps_only_existing_tests_that_are_not_cheap(tmp_path):
    (tmp_path / "test_a.py").write_text("def test_kept(): pass\ndef test_cheaper(): pass\ndef test_new(): pass")
    costly, cheap = Cost(2.0, 3.0), Cost(0.1, 0.1)
    names = [
        "test_a.py::test_kept (servers)",
        "test_a.py::test_cheaper",
        "test_a.py::test_gone",
        "test_b.py::test_kept",
    ]
    measured = {"test_a.py::test_cheaper": cheap, "test_a.py::test_new": costly}
    many = {"test_a.py::test_many": Cost(0.1, 0.1, 6)}
    costs.write(tmp_path / "costs.tsv", costs.updated(dict.fromkeys(names, costly), measured | many, tmp_path))
    assert costs.read(tmp_path / "costs.tsv") == {names[0]: costly, "test_a.py::test_new": costly, **many}
