"""The cheap tests of the library, the commands, tables and the store, at both ends of the allowed versions of packages.

Each end gets a new environment with the core that is built already.
"""

import os
import shutil
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.support.environments import Environment, packed_wheel

pytestmark = [pytest.mark.versions, pytest.mark.timeout(1200)]

FOLDERS = ["tests/library", "tests/cli", "tests/tables", "tests/store"]
EXTRAS = ["amqp091", "dtd", "kafka", "mqtt", "plots", "relational", "service", "spark", "wrappers", "xlsx", "xsd"]
LOCKED_TOOLS = ["httpx2", "hypothesis", "pip", "pytest", "pytest-timeout", "pytest-xdist", "xxhash"]
NEIGHBOURS = ["polars>=1.30"]
"""Tests pass its data frames to Sardonyx, and those of pandas, which the extra `spark` brings."""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return packed_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    shutil.rmtree(tmp_path / "venv", ignore_errors=True)


@pytest.mark.parametrize(
    "resolution",
    [pytest.param("lowest-direct", id="oldest"), pytest.param("highest", id="newest", marks=pytest.mark.soak)],
)
def test_the_library_works(
    resolution: str, repository: Path, wheel: Path, folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environment = Environment(folder)
    extras = [f"--extra={extra}" for extra in EXTRAS]
    tools = [f"{name}=={version(name)}" for name in LOCKED_TOOLS]
    environment.uv_install(f"--resolution={resolution}", "--requirements=pyproject.toml", *extras, *tools, *NEIGHBOURS)
    environment.uv_install("--no-deps", str(wheel))
    package, pyarrow = environment.python(
        "import pyarrow, sardonyx; print(sardonyx.__file__, pyarrow.__version__, sep='\\n')"
    ).splitlines()
    assert Path(package).is_relative_to(folder)

    options = ["--quiet", "--tb=short", "--tier=everyday", "--no-costs", "--dist=loadgroup", "--no-loadscope-reorder"]
    options.append(f"--numprocesses={len(os.sched_getaffinity(0))}")
    options += ["-k", "not amqp10"]  # compiling its library would take as long as all these tests
    output = environment.run("python", "-m", "pytest", *options, *FOLDERS, cwd=repository)
    with capsys.disabled():
        print(f"\nWith PyArrow {pyarrow}: {output.splitlines()[-1]}")
