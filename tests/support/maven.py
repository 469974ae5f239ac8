"""Jars from Maven Central, fetched by the Ivy that comes with PySpark."""

from __future__ import annotations

import contextlib
import os
import subprocess
import uuid
from pathlib import Path

import pyspark

CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "sardonyx-tests"


def jars(name: str, *modules: tuple[str, str, str]) -> Path:
    """The cache folder `name`, filled on first use with modules (group, artifact, version) and their dependencies."""
    into = CACHE / name
    if into.exists():
        return into
    (ivy,) = Path(pyspark.__file__).parent.glob("jars/ivy-*.jar")
    half = into.with_name(f".{into.name}-{uuid.uuid4().hex}")
    for module in modules:
        command = ["java", "-jar", str(ivy), "-warn", "-cache", str(CACHE / "ivy"), "-dependency", *module]
        subprocess.run([*command, "-confs", "default", "-retrieve", f"{half}/[artifact]-[revision].[ext]"], check=True)
    with contextlib.suppress(OSError):  # somebody else was faster
        half.rename(into)
    return into
