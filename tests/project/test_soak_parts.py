"""Every soak test is in exactly one part, and `make soak` and the weekly workflow run every part."""

import re
import subprocess
from pathlib import Path

import yaml

from tests.tiers.soak import PARTS, part_of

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


def test_the_weekly_workflow_runs_each_part_once(repository: Path) -> None:
    job = yaml.safe_load((repository / ".github" / "workflows" / "soak.yml").read_text())["jobs"]["soak"]
    assert [f"soak-{part}" for part in job["strategy"]["matrix"]["part"]] == make(repository, "list-soak").split()
