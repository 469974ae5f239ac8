"""Every soak test is in exactly one part, and `make soak` and the weekly workflow run every part."""

import re
import subprocess
from pathlib import Path

import yaml

from tests.tiers.soak import part_of
from tests.tiers.soak_parts import OWN_RECIPES, PARTS

PREFIXES = [prefix for prefixes in PARTS.values() for prefix in prefixes]


def make(repository: Path, *arguments: str) -> str:
    return subprocess.run(
        ["make", "-s", "PYTHON=python3", "VENV=absent", *arguments],
        cwd=repository,
        capture_output=True,
        text=True,
        check=True,
    ).stdout


def test_every_test_has_exactly_one_part() -> None:
    assert len(set(PREFIXES)) == len(PREFIXES)
    assert part_of("tests/new/test_new.py::test_new") == "core"
    assert part_of("tests/service/new/test_new.py::test_new") == "service"
    assert all(part_of(prefix) == part for part, prefixes in PARTS.items() for prefix in prefixes)


def test_the_parts_name_tests_that_exist(repository: Path) -> None:
    for prefix in PREFIXES:
        path, _, test = prefix.partition("::")
        assert any(repository.glob(f"{path}*")), prefix
        assert not test or f"def {test.partition('[')[0]}(" in (repository / path).read_text()


def test_make_runs_each_part_once(repository: Path) -> None:
    assert sorted(re.findall(r"--soak-part (\S+)", make(repository, "--dry-run", "soak"))) == sorted(PARTS)


def test_a_part_keeps_its_prerequisites_and_a_recipe_of_its_own(repository: Path) -> None:
    assert "chromedriver" in make(repository, "--dry-run", "soak-service")
    assert all("--soak-part" not in make(repository, "--dry-run", f"soak-{part}") for part in OWN_RECIPES)


def test_the_weekly_workflow_runs_each_part_once(repository: Path) -> None:
    jobs = yaml.safe_load((repository / ".github" / "workflows" / "soak.yml").read_text())["jobs"]
    assert "make --silent list-soak" in jobs["parts"]["steps"][-1]["run"]
    assert jobs["soak"]["strategy"]["matrix"] == {"target": "${{ fromJSON(needs.parts.outputs.targets) }}"}
    assert make(repository, "list-soak").split() == [f"soak-{part}" for part in (*PARTS, *OWN_RECIPES)]
