"""Where Spark looks for a pipeline's files, and the options with which it reads them."""

from __future__ import annotations

import os

from pyspark.sql import SparkSession

from sardonyx.spark.hadoop import HadoopPath, escaped, is_glob
from sardonyx.spark.settings import SourceSettings
from sardonyx.spark.sources.hadoop_listing import (
    ANY_FILE_AGE,
    FILE_SOURCES,
    WITHOUT_CHECKSUMS,
    SourceFiles,
    without_authority,
)
from sardonyx.system.locations import uri_scheme

__all__ = ["is_read_by", "resolved", "source_files"]


def source_files(spark: SparkSession, source: SourceSettings) -> SourceFiles:
    """The path and the options for Spark's reader, with defaults that lose no documents; raises `OSError`."""
    path = source.path if source.path is None or uri_scheme(source.path) else os.path.abspath(source.path)
    location, is_binary = path or source.options.get("path"), source.format == "binaryFile"
    is_local = is_binary and (location is None or HadoopPath(spark, location, source.options).is_local)
    defaults = dict(ANY_FILE_AGE) if source.format.lower() in FILE_SOURCES else {}
    if is_binary:
        defaults |= {"recursiveFileLookup": "true", **(WITHOUT_CHECKSUMS if is_local else {})}
    if source.format == "kafka":  # Spark's default includes aborted records
        defaults["kafka.isolation.level"] = "read_committed"
        if "includeheaders" not in map(str.lower, source.options):
            defaults["includeHeaders"] = "true"
    if path is None:
        return SourceFiles(None, None, defaults | source.options, is_local)
    steps, literal = path.rstrip("/").split("/"), 0
    if source.format.lower() in FILE_SOURCES:
        literal = _literal_steps(spark, steps, defaults | source.options)
    if literal:
        path = "/".join([escaped("/".join(steps[:literal])), *steps[literal:]])
    fixed = next((at for at in range(literal, len(steps)) if _has_wildcard(steps[at])), len(steps))
    return SourceFiles(path, "/".join(steps[:fixed]), defaults | source.options, is_local)


def resolved(path: HadoopPath) -> str:
    """A spelling of the path that can be compared with others."""
    return os.path.realpath(without_authority(str(path))) if path.is_local else str(path).rstrip("/")


def is_read_by(spark: SparkSession, source: SourceSettings, folder: str) -> bool:
    """Whether a source of documents reads all files of a folder, because it lies below the source's path."""
    if source.format != "binaryFile" or source.path is None:
        return False
    files = source_files(spark, source)
    if files.root is None or files.path not in (files.root, f"{files.root}/", escaped(files.root)):
        return False  # a pattern selects the files
    if files.option("pathGlobFilter") or (files.option("recursiveFileLookup") or "").lower() != "true":
        return False
    root, inner = (f"{resolved(HadoopPath(spark, each, source.options))}/" for each in (files.root, folder))
    steps = inner.removeprefix(root).split("/")
    return inner.startswith(root) and not any(step.startswith(("_", ".")) for step in steps)


def _literal_steps(spark: SparkSession, steps: list[str], options: dict[str, str]) -> int:
    """How many steps of a path end in an existing name such as `in [2024]`, which Spark would take for a pattern."""
    for count in range(len(steps), 0, -1):
        if is_glob(steps[count - 1]) and HadoopPath(spark, "/".join(steps[:count]), options).exists():
            return count
    return 0


def _has_wildcard(step: str) -> bool:
    return any(sign in "*?[{" and step[at - 1 : at] != "\\" for at, sign in enumerate(step))
