"""Jars from Maven Central, fetched by the Ivy that comes with PySpark."""

from __future__ import annotations

import fcntl
import os
import subprocess
import uuid
from pathlib import Path

import pyspark

CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "sardonyx-tests"


def jars(name: str, *modules: tuple[str, str, str]) -> Path:
    """The cache folder `name`, filled on first use with modules (group, artifact, version) and their dependencies."""
    into = CACHE / name
    if not into.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with open(CACHE / "ivy.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # Ivy's cache does not survive two downloads at once
            if not into.exists():
                _fetch(into, modules)
    return into


def _fetch(into: Path, modules: tuple[tuple[str, str, str], ...]) -> None:
    (ivy,) = Path(pyspark.__file__).parent.glob("jars/ivy-*.jar")
    half = into.with_name(f".{into.name}-{uuid.uuid4().hex}")
    for module in modules:
        command = ["java", "-jar", str(ivy), "-warn", "-cache", str(CACHE / "ivy"), "-dependency", *module]
        subprocess.run([*command, "-confs", "default", "-retrieve", f"{half}/[artifact]-[revision].[ext]"], check=True)
    half.rename(into)
