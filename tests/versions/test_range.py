"""The cheap tests of the library, the commands, tables and the store, at both ends of the allowed versions.

Each end gets a new environment with the core that is built already.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.support import conda
from tests.support.environments import Environment, packed_wheel

pytestmark = [pytest.mark.versions, pytest.mark.timeout(1200)]

FOLDERS = ["tests/library", "tests/cli", "tests/tables", "tests/store"]
EXTRAS = ["amqp091", "dtd", "kafka", "mqtt", "plots", "relational", "service", "wrappers", "xlsx", "xsd"]
LOCKED_TOOLS = ["httpx2", "hypothesis", "pip", "pytest", "pytest-timeout", "pytest-xdist", "xxhash"]
NEIGHBOURS = ["pandas>=2.2.2", "polars>=1.30"]
"""Tests pass their data frames to Sardonyx. Earlier versions of pandas need NumPy 1."""


def supported_pythons(repository: Path) -> list[str]:
    classifiers = tomllib.loads((repository / "pyproject.toml").read_text())["project"]["classifiers"]
    return re.findall(r"Python :: (3\.\d+)", "\n".join(classifiers))


def interpreter(python_version: str) -> str | Path:
    """This Python or one on the `PATH` if it has that version, and otherwise the one from conda-forge."""
    if python_version == "{}.{}".format(*sys.version_info):
        return sys.executable
    found = shutil.which(f"python{python_version}")
    # pyenv has a command also for versions that are not active, which fails.
    if found and subprocess.run([found, "--version"], capture_output=True).returncode == 0:
        return found
    return conda.installed("Python", "python", python_version) / "bin" / "python"


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return packed_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path
    shutil.rmtree(tmp_path / "venv", ignore_errors=True)


@pytest.mark.parametrize(("position", "resolution"), [(0, "lowest-direct"), (-1, "highest")], ids=["oldest", "newest"])
def test_the_library_works(
    position: int, resolution: str, repository: Path, wheel: Path, folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    python_version = supported_pythons(repository)[position]
    environment = Environment(folder, python=interpreter(python_version))
    extras = [f"--extra={extra}" for extra in EXTRAS]
    tools = [f"{name}=={version(name)}" for name in LOCKED_TOOLS]
    spark = f"pyspark>={version('pyspark')},<5"  # an earlier one might not run on this machine's Java
    environment.uv_install(
        f"--resolution={resolution}", "--requirements=pyproject.toml", *extras, *tools, *NEIGHBOURS, spark
    )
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
        print(f"\nPython {python_version} with PyArrow {pyarrow}: {output.splitlines()[-1]}")
