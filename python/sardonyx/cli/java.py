"""Java, which Spark runs on: looked for before anything else is started, since Spark misses it late and at length.

`make demo` runs this file before anything is installed, so it imports the standard library alone.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys

LEAST = 17
"""The oldest version that Spark 4 runs on."""

HOW = f"""\
  Debian, Ubuntu:  apt install openjdk-{LEAST}-jre-headless
  macOS:           brew install --cask temurin@{LEAST}
  other systems:   https://adoptium.net
Where several are installed, JAVA_HOME says which one is used."""
"""How to get it."""


def problem(least: int = LEAST) -> str | None:
    """What is wrong with the Java that Spark would use: what was found, what is needed, how to get it; None if nothing.

    Looks where Spark does: in `JAVA_HOME` if it is set, else on the `PATH`.
    """
    home = os.environ.get("JAVA_HOME")
    command = shutil.which(os.path.join(home, "bin", "java") if home else "java")
    if command is None:
        found = f"JAVA_HOME is {home}, where there is no bin/java" if home else "there is no java on the PATH"
    else:
        # Spark would run the same command.
        done = subprocess.run([command, "-version"], capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
        said = done.stderr + done.stdout
        # Before Java 9 the version began with "1.".
        version = re.search(r'version "((?:1\.)?(\d+)[^"]*)"', said)
        if done.returncode:
            found = f"{command} does not run: {' '.join(said.split())}"
        elif version is not None and int(version[2]) < least:
            found = f"{command} is Java {version[1]}"
        else:
            return None
    return f"Spark needs Java {least} or later.\nFound: {found}.\n{HOW}"


if __name__ == "__main__":
    sys.exit(problem())
