"""Runs the examples of pages that start Spark, in one process of their own."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]
SMALL = "--master local[2] --conf spark.ui.enabled=false --conf spark.sql.shuffle.partitions=1 pyspark-shell"
"""Readers start Spark with its defaults, which are made for clusters; these are faster here, and change no answer."""


def run_on_spark(arguments: list[str], folder: Path) -> None:
    """The arguments are those of `tests.docs.examples`."""
    done = subprocess.run(
        [sys.executable, "-W", "error::DeprecationWarning:__main__", "-m", "tests.docs.examples", *arguments],
        cwd=folder,
        env={
            **os.environ,
            "PYSPARK_PYTHON": sys.executable,
            "PYSPARK_SUBMIT_ARGS": SMALL,
            "PYTHONPATH": f"{ROOT / 'python'}:{ROOT}:{os.environ['PYTHONPATH']}",
        },
        capture_output=True,
        text=True,
        timeout=560,
    )
    assert done.returncode == 0, done.stderr[-3000:]
