"""Warning of a user's own stream that leaves Spark's limit on the age of files in force."""

from __future__ import annotations

import logging
from typing import Any

from py4j.protocol import Py4JError
from pyspark.sql import SparkSession

from sardonyx.spark.portability import is_connect
from sardonyx.system.locations import redacted

__all__ = ["warn_of_file_age"]

_FILE_SOURCE = "FileSource["
_LOG = logging.getLogger("sardonyx")


def warn_of_file_age(spark: SparkSession) -> None:
    """Call it inside `foreachBatch`. It does nothing outside a stream, and where the query's plan is not accessible."""
    if is_connect(spark) or (query_id := spark.sparkContext.getLocalProperty("sql.streaming.queryId")) is None:
        return
    try:
        key = getattr(spark._jvm, "java.util.UUID").fromString(query_id)
        leaves = spark._jsparkSession.sharedState().activeStreamingQueries()[key].analyzedPlan().collectLeaves()
        folders = [_limited_folder(leaves.apply(at)) for at in range(leaves.size())]
    except (Py4JError, KeyError) as error:  # Spark has no public API for it
        _LOG.debug("cannot read the options of the stream's sources: %s", error)
        return
    for folder in filter(None, folders):
        _LOG.warning(
            "Spark skips the files of %s that are seven days older than its newest one, such as backfilled files: "
            'give the reader the option maxFileAge="36500d", or "7d" to confirm the limit',
            redacted(folder),
        )


def _limited_folder(leaf: Any) -> str | None:
    """The path of a leaf of a plan, if that is a stream of files without the option `maxFileAge`."""
    if leaf.nodeName() != "StreamingRelation" or not (name := str(leaf.sourceName())).startswith(_FILE_SOURCE):
        return None
    options = leaf.dataSource().options().keys().mkString(" ").lower().split()
    return None if "maxfileage" in options else name.removeprefix(_FILE_SOURCE).removesuffix("]")
