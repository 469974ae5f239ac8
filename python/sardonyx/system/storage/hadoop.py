"""Finding the file system of a URI: Hadoop's, in the JVM of a classic Spark session."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.system.locations import redacted
from sardonyx.system.spark_sessions import is_connect
from sardonyx.system.storage.remote import FileSystem

__all__ = ["classic_session", "file_system"]


def classic_session(spark: Any = None) -> Any:
    """The given or active session; `None` if there is none, or if it is one of Spark Connect, which has no JVM."""
    if spark is None and "pyspark" in sys.modules:
        from pyspark.errors import PySparkRuntimeError
        from pyspark.sql import SparkSession

        with suppress(PySparkRuntimeError):
            spark = SparkSession.active()
    return None if spark is None or is_connect(spark) else spark


def file_system(uri: str | os.PathLike[str], what: str, spark: Any = None) -> FileSystem:
    """The file system of a URI; raises `SettingsError`, which names the setting `what`."""
    found = f"{what} {redacted(os.fspath(uri))!r} is a URI"
    if not isinstance(uri, str):
        raise SettingsError(f"{found}: give it as a string, because pathlib drops a slash of '://'")
    if (session := classic_session(spark)) is None:
        raise SettingsError(
            f"{found}, which needs the file systems of a classic Spark session (not Spark Connect): "
            "start the session first, or give a local path"
        )
    from sardonyx.spark.jvm.hadoop import HadoopFileSystem  # there is a session, and so PySpark

    try:
        return HadoopFileSystem(session, uri)
    except OSError as error:
        raise SettingsError(
            f"{found} that Spark cannot open; check its connector (for s3a: hadoop-aws) and spark.hadoop.* settings. "
            f"{error}"
        ) from None
