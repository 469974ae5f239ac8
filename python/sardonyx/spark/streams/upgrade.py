"""The door through which the checkpoints of earlier releases enter."""

from __future__ import annotations

import logging
import os
from pathlib import Path

from pyspark.sql import SparkSession

from sardonyx.errors import SettingsError
from sardonyx.generations import pinned_batches
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.streams.checkpoint import CheckpointPlace
from sardonyx.system.locations import is_remote, uri_scheme
from sardonyx.system.storage import Folder, LocalFolder, open_folder

__all__ = ["locate"]

_LOG = logging.getLogger("sardonyx")


def locate(given: str | os.PathLike[str], spark: SparkSession | None = None) -> CheckpointPlace:
    """Find a stream's checkpoint, also where release 0.1.0 has put it. Writes nothing; raises `SettingsError`."""
    folder = _own_folder(given, spark)
    return CheckpointPlace(folder, SparkLogs(_spark_folder(folder)), has_scheme=uri_scheme(given) is not None)


def _own_folder(given: str | os.PathLike[str], spark: SparkSession | None) -> Folder:
    literal = LocalFolder(Path(given).absolute())
    if uri_scheme(given) is None or not pinned_batches(literal):
        return open_folder(given, "checkpoint", spark, exclusive=True)
    found = f"an earlier release took the checkpoint URI for a relative path, and kept the stream's state in {literal}"
    if is_remote(given):
        raise SettingsError(f"{found}: give that path to resume the stream, or move its content to the URI")
    _LOG.warning("%s; it stays there", found)
    return literal


def _spark_folder(folder: Folder) -> Folder:
    """Release 3cc8c1a gave Spark a percent-encoded path, which Spark takes literally."""
    if isinstance(folder, LocalFolder) and not (folder.path / "offsets").is_dir():
        encoded = Path(folder.path.as_uri().removeprefix("file://"))
        if os.path.isdir(encoded / "offsets"):
            return LocalFolder(encoded)
    return folder
