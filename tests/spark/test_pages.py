"""The examples of all pages that use Spark, as a reader would paste them: in order, from an empty folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.drivers.spark_examples import run_on_spark

pytest.importorskip("pyspark")

ROOT = Path(__file__).parents[2]


@pytest.mark.spark
def test_examples_print_what_the_pages_say(tmp_path: Path) -> None:
    """In one process, because each needs a JVM of its own otherwise."""
    pages = [
        str(page)
        for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
        if "\nfrom pyspark.sql import" in page.read_text()
    ]
    assert {"tutorial", "spark", "spark-streams", "spark-pipelines"} <= {Path(page).stem for page in pages}
    assert str(ROOT / "README.md") in pages
    run_on_spark(pages, tmp_path)
