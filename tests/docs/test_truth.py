"""What README, ARCHITECTURE and the pages say is so."""

import importlib.util
import re
import subprocess
import sys
import tomllib
from itertools import chain
from pathlib import Path
from types import ModuleType

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

import sardonyx


@pytest.fixture(scope="module")
def generate(repository: Path) -> ModuleType:
    spec = importlib.util.spec_from_file_location("generate", repository / "docs" / "generate.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(repository / "docs")  # for the modules beside it
        spec.loader.exec_module(module)
    return module


def pages(repository: Path) -> list[Path]:
    patterns = ("*.md", "docs/**/*.md", "upgrading/*.md", "benchmarks/*.md")
    return [page for pattern in patterns for page in repository.glob(pattern)]


def test_architecture_names_files_that_exist(repository: Path) -> None:
    text = (repository / "ARCHITECTURE.md").read_text()
    named = set(re.findall(r"`((?:python|rust|tests|docs|benchmarks)/[\w./-]+)`", text))
    assert len(named) > 25
    missing = [name for name in sorted(named) if not (repository / name).exists()]
    assert missing == []


def test_the_table_of_papers_names_modules_that_exist(repository: Path) -> None:
    table = (repository / "docs" / "internals" / "papers.md").read_text().partition("\n|")[2]
    named = re.findall(r"`(\w+/[\w./]+)`", table)
    assert len(named) > 25
    roots = (repository, repository / "rust", repository / "python" / "sardonyx")
    assert [name for name in named if not any((root / name).exists() for root in roots)] == []


def test_make_targets_named_in_pages_exist(repository: Path) -> None:
    makefile = (repository / "Makefile").read_text()
    targets = set(re.findall(r"^([a-z-]+):", makefile, re.MULTILINE))
    named = set()
    for page in pages(repository):
        named |= set(re.findall(r"(?:^ {4}|`)make ([a-z-]+)", page.read_text(), re.MULTILINE))
    assert {"demo", "test"} <= named <= targets


def test_make_alone_lists_every_target(repository: Path) -> None:
    listed = subprocess.run(["make", "-s"], cwd=repository, capture_output=True, text=True, check=True).stdout
    makefile = (repository / "Makefile").read_text()
    phony = re.search(r"^\.PHONY: (.+)$", makefile, re.MULTILINE)
    assert phony is not None
    assert {line.split()[0] for line in listed.splitlines()} == set(phony[1].split())
    assert all(len(line.split(maxsplit=1)) == 2 for line in listed.splitlines())


def test_continuous_integration_runs_what_readme_says(repository: Path) -> None:
    script = repository / ".ci" / "run"
    text = script.read_text()
    assert script.stat().st_mode & 0o111
    assert "set -euo pipefail" in text
    assert "rm -rf .venv" in text
    assert text.splitlines()[-2:] == ["make test", "make test-others"]
    assert "make test" in (repository / "README.md").read_text()


def applies(requirement: Requirement) -> bool:
    return requirement.marker is None or requirement.marker.evaluate()


def test_every_dependency_is_locked_within_its_range(repository: Path) -> None:
    text = (repository / "constraints.txt").read_text()
    assert "://" not in text
    locked = [Requirement(line) for line in text.splitlines() if not line.startswith("#")]
    project = tomllib.loads((repository / "pyproject.toml").read_text())["project"]
    for wanted in map(Requirement, chain(project["dependencies"], *project["optional-dependencies"].values())):
        if wanted.name == "sardonyx" or not applies(wanted):
            continue
        pins = (pin for pin in locked if pin.name == canonicalize_name(wanted.name) and applies(pin))
        versions = [specifier.version for pin in pins for specifier in pin.specifier]
        assert versions and all(version in wanted.specifier for version in versions), f"{wanted}: run `make lock`"


def test_install_commands_name_a_path_and_extras_that_exist(repository: Path) -> None:
    """The package is in no registry, so its name alone finds nothing, or somebody else's package."""
    extras = set(tomllib.loads((repository / "pyproject.toml").read_text())["project"]["optional-dependencies"])
    for page in [*pages(repository), *repository.glob("examples/**/*.md")]:
        text = page.read_text()
        assert not re.search(r"""pip\s+install\s+['"]?sardonyx(?!\S* @ )""", text), page
        for named in re.findall(r"pip install [^\n`]*?\[([a-z,-]+)\]", text):
            assert set(named.split(",")) <= extras, page
    listed = re.findall(r"^\| `([a-z0-9-]+)` \|", (repository / "docs" / "install.md").read_text(), re.MULTILINE)
    assert set(listed) == extras - {"bench", "dev", "docs"}


def test_generated_pages_are_fresh(repository: Path) -> None:
    """In a process of its own, like `make docs`: other tests leave traces in the commands and classes."""
    command = [sys.executable, repository / "docs" / "generate.py", "--check"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_every_command_and_setting_is_documented(generate: ModuleType, repository: Path) -> None:
    """The pages are generated; this holds the generator to its word."""
    cli = (repository / "docs" / "reference" / "cli.md").read_text()
    names = [name for name, _ in generate.commands(generate.command_line)]
    assert {"sardonyx match", "sardonyx index build", "sardonyx demo"} <= set(names)
    assert all(f"## {name}\n" in cli for name in names)
    settings = (repository / "docs" / "reference" / "settings.md").read_text()
    for cls in (generate.Limits, generate.BrokerSettings, generate.XPushSettings):
        for name, _default, _unit, doc in generate.described(cls):
            assert f"| `{name}` |" in settings
            assert doc in settings


def test_routes_stand_under_their_own_heading(repository: Path) -> None:
    """The routes of one heading may be added at several places."""
    sections = (repository / "docs" / "reference" / "http-api.md").read_text().split("\n## ")
    for name in ("subscriptions", "endpoints"):
        headings = {each.partition("\n")[0] for each in sections if re.search(rf"### `\w+ /v1/{name}(\.jsonl)?`", each)}
        assert headings == {name.capitalize()}


def test_commands_in_pages_exist(repository: Path, generate: ModuleType) -> None:
    """Each `sardonyx ...` of a page names a command, and options that its help knows."""
    helps = dict(generate.commands(generate.command_line))
    commands = 0
    for page in pages(repository):
        for line in re.findall(r"(?:^ {4}|^\$ |^|`)(sardonyx [a-z][^#`|\n]*)", page.read_text(), re.MULTILINE):
            words = line.split()
            name = max((n for n in helps if words[: len(n.split())] == n.split()), key=len)
            if "COMMAND [ARGS]" in helps[name]:  # a group: a word after it would be an unknown command
                assert not re.match(r" [a-z]", line[len(name) :]), (page.name, line)
            commands += 1
            for option in re.findall(r"(?<=\s)--?[a-z][\w-]*", line):
                assert re.search(rf"(?<![\w-]){re.escape(option)}(?![\w-])", helps[name]), (page.name, line, option)
    assert commands > 50


def test_the_changelog_names_this_version(repository: Path) -> None:
    assert f"## {sardonyx.__version__}" in (repository / "CHANGELOG.md").read_text()


def test_every_statistic_is_described(repository: Path) -> None:
    broker = sardonyx.Broker()
    broker.register("1", "/a")
    folder = repository / "docs" / "internals"
    pages = [(folder / name).read_text() for name in ("how-it-works.md", "joins.md")]
    described = set(re.findall(r"`(\w+)`", "".join(pages)))
    assert set(broker.stats()) - described == set()
