"""Checks the Java that Spark would use, because Spark reports a wrong one late and at length.

The Makefile runs this file before anything is installed, so it imports only the standard library. Without an argument,
the script checks that some Spark 4 runs on that Java. With `--group`, it names the dependency group of that Spark.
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

_FIRST_SPARK_FOR_NEW_JAVA = (4, 2)
"""Earlier versions have a Hadoop that calls `Subject.getSubject`, which fails from Java 23 on."""
_NEWEST_JAVA_OF_OLD_HADOOP = 22
_NEWEST_JAVA_OF_SPARK_3 = 20
"""Its Arrow library, through which every document reaches Python, fails from Java 21 on."""

_HOW_TO_INSTALL = """\
  Debian, Ubuntu:  apt install openjdk-17-jre-headless
  macOS:           brew install --cask temurin@17
  other systems:   https://adoptium.net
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


def _is_too_new_for_old_hadoop(java: _Java) -> bool:
    if java.major == 23 and any("java.security.manager=allow" in value for value in os.environ.values()):
        return False  # only Java 23 has this way back
    return java.major is not None and java.major > _NEWEST_JAVA_OF_OLD_HADOOP


def _is_chosen_by_spark_env() -> bool:
    """Whether Spark's own start script sets `JAVA_HOME`, in which case the Java of this process does not matter."""
    folder = os.environ.get("SPARK_CONF_DIR") or os.path.join(os.environ.get("SPARK_HOME", ""), "conf")
    try:
        script = Path(folder, "spark-env.sh").read_bytes()
    except OSError:
        return False
    return re.search(rb"(?m)^[^#\n]*\bJAVA_HOME=", script) is not None


def problem(spark: tuple[int, ...]) -> str | None:
    """Why Spark of this major and minor version cannot run on the Java that it would use, with the remedy; or None."""
    if _is_chosen_by_spark_env():
        return None
    java = _find()
    oldest = 17 if spark >= (4, 0) else 8
    if not java.is_working or (java.major is not None and java.major < oldest):
        return f"Spark needs Java {oldest} or later.\nFound: {java.description}.\n{_HOW_TO_INSTALL}"
    is_too_new_for_arrow = spark < (4, 0) and (java.major or 0) > _NEWEST_JAVA_OF_SPARK_3
    if is_too_new_for_arrow or (spark < _FIRST_SPARK_FOR_NEW_JAVA and _is_too_new_for_old_hadoop(java)):
        suitable = "17 or 21" if spark >= (4, 0) else "17"
        return (
            f"Spark {_dotted(spark)} does not run on Java {java.major}.\nFound: {java.description}.\n"
            f"Set JAVA_HOME to a Java {suitable}, or upgrade Spark: "
            f"pip install 'pyspark>={_dotted(_FIRST_SPARK_FOR_NEW_JAVA)},<5'"
        )
    return None


def _dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


if __name__ == "__main__":
    if sys.argv[1:] == ["--group"]:
        sys.stdout.write("spark-newer-java" if _is_too_new_for_old_hadoop(_find()) else "spark-older-java")
    else:
        sys.exit(problem(_FIRST_SPARK_FOR_NEW_JAVA))
