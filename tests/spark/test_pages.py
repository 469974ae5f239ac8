"""The examples of all pages that use Spark, as a reader would paste them: in order, from an empty folder."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.releases.pages import FIXTURES, frozen, has_changed

pytest.importorskip("pyspark")

ROOT = Path(__file__).parents[2]
SMALL = "--master local[2] --conf spark.ui.enabled=false --conf spark.sql.shuffle.partitions=1 pyspark-shell"
"""Readers start Spark with its defaults, which are made for clusters; these are faster here, and change no answer."""


@pytest.mark.spark
def test_examples_print_what_the_pages_say(tmp_path: Path) -> None:
    """In one process, because each needs a JVM of its own otherwise. The main page of a release runs too."""
    pages = [
        str(page)
        for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
        if "\nfrom pyspark.sql import" in page.read_text()
    ]
    assert {"tutorial", "spark", "spark-streams", "spark-from-table"} <= {Path(page).stem for page in pages}
    assert str(ROOT / "README.md") in pages
    run_pages([*pages, str(frozen("f61aa92", "spark.md"))], tmp_path, timeout=280)


@pytest.mark.spark
@pytest.mark.soak
def test_examples_of_early_releases_run_unchanged(tmp_path: Path) -> None:
    released = sorted(FIXTURES.glob("*/pages/*.md"))
    pages = [str(page) for page in released if "\nfrom pyspark.sql import" in page.read_text() and has_changed(page)]
    assert len(pages) >= 5
    run_pages(pages, tmp_path, timeout=280)


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1500)
def test_examples_of_later_releases_run_unchanged(tmp_path: Path) -> None:
    pages = sorted(map(str, FIXTURES.glob("*/pages/spark/*.md")))
    assert len(pages) > 10
    run_pages(pages, tmp_path, timeout=1400)


def run_pages(pages: list[str], folder: Path, timeout: float) -> None:
    done = subprocess.run(
        [sys.executable, "-W", "error::DeprecationWarning:__main__", "-m", "tests.docs.examples", *pages],
        cwd=folder,
        env={
            **os.environ,
            "PYSPARK_PYTHON": sys.executable,
            "PYSPARK_SUBMIT_ARGS": SMALL,
            "PYTHONPATH": f"{ROOT / 'python'}:{ROOT}:{os.environ['PYTHONPATH']}",
        },
        capture_output=True,
        text=True,
        timeout=timeout,
    )
    assert done.returncode == 0, done.stderr[-3000:]
