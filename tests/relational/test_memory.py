"""Populations that are larger than the memory that a process may use."""

from __future__ import annotations

import json
import subprocess
import sys
from base64 import b64encode
from pathlib import Path
from random import Random

import pytest

from sardonyx.store import Store
from tests.relational.little_memory import DOCUMENTS

SUBSCRIPTIONS = 40_000
PART = 500
"""All is smaller here: subscriptions are otherwise read by the hundred thousand."""
MEGABYTES = 20
"""DuckDB does not work with less."""


@pytest.fixture(scope="module")
def population(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store with long queries."""
    path = tmp_path_factory.mktemp("population") / "store.db"
    random = Random(0)
    with Store(path) as store:
        store.register_many(
            (
                str(number),
                f"/stock[symbol = 'S{number}' and not(note = '{b64encode(random.randbytes(3000)).decode()}')]",
            )
            for number in range(SUBSCRIPTIONS)
        )
    return path


def grown(population: Path, copy: str, repository: Path) -> int:
    """How many bytes a process grows that loads the population and matches."""
    command = [sys.executable, "-m", "tests.relational.little_memory", str(population), copy, str(MEGABYTES), str(PART)]
    done = subprocess.run(command, cwd=repository, check=True, capture_output=True, text=True)
    said = json.loads(done.stdout)
    assert said["found"] == [[str(number)] for number in range(len(DOCUMENTS))]
    return int(said["grown"])


@pytest.mark.soak
def test_sqlite_needs_a_quarter_of_the_population(population: Path, repository: Path) -> None:
    """Loading and matching read it in parts."""
    assert grown(population, "", repository) < population.stat().st_size / 4


@pytest.mark.soak
def test_duckdb_keeps_to_its_limit(population: Path, tmp_path: Path, repository: Path) -> None:
    """A copy that is four times larger than the memory that DuckDB may use is loaded and matched."""
    copy = tmp_path / "copy.duckdb"
    grown(population, str(copy), repository)
    assert copy.stat().st_size > 4 * MEGABYTES * 1_000_000
