"""Checks the Java that Spark would use, because Spark reports a wrong one late and at length.

The Makefile runs this file before anything is installed, so it imports only the standard library.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

__all__ = ["problem"]

_OLDEST = 25

_HOW_TO_INSTALL = """\
  Debian 13, Ubuntu:  apt install openjdk-25-jre-headless
  macOS:              brew install --cask temurin@25
  conda:              conda install --channel conda-forge openjdk=25
  other systems:      https://adoptium.net
Where several are installed, JAVA_HOME says which one is used."""


class _Java(NamedTuple):
    description: str
    is_working: bool = False
    major: int | None = None
    """None if it is unknown."""


def _find() -> _Java:
    """Look where Spark does: in `JAVA_HOME` if it is set, and otherwise on the `PATH`."""
    home = os.environ.get("JAVA_HOME")
    command = shutil.which(os.path.join(home, "bin", "java") if home else "java")
    if command is None:
        return _Java(f"JAVA_HOME is {home}, where there is no bin/java" if home else "there is no java on the PATH")
    # Spark would run the same command.
    done = subprocess.run([command, "-version"], capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
    output = done.stderr + done.stdout
    if done.returncode:
        return _Java(f"{command} does not run: {' '.join(output.split())}")
    # Before Java 9 the version began with "1.".
    version = re.search(r'version "((?:1\.)?(\d+)[^"]*)"', output)
    if version is None:
        return _Java(command, is_working=True)
    return _Java(f"{command} is Java {version[1]}", is_working=True, major=int(version[2]))


def _is_chosen_by_spark_env() -> bool:
    """Whether Spark's own start script sets `JAVA_HOME`, in which case the Java of this process does not matter."""
    folder = os.environ.get("SPARK_CONF_DIR") or os.path.join(os.environ.get("SPARK_HOME", ""), "conf")
    try:
        script = Path(folder, "spark-env.sh").read_bytes()
    except OSError:
        return False
    return re.search(rb"(?m)^[^#\n]*\bJAVA_HOME=", script) is not None


def problem() -> str | None:
    """A message with the remedy if the Java that Spark would use is missing or too old; otherwise None."""
    if _is_chosen_by_spark_env():
        return None
    java = _find()
    if not java.is_working or (java.major is not None and java.major < _OLDEST):
        return f"Sardonyx on Spark needs Java {_OLDEST} or later.\nFound: {java.description}.\n{_HOW_TO_INSTALL}"
    return None


if __name__ == "__main__":
    sys.exit(problem())
