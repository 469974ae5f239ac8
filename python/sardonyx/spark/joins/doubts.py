"""Keeping uncertain notifications visible where a sink cannot take the column `uncertainty`."""

from __future__ import annotations

import logging

from pyspark.sql import DataFrame

from sardonyx.spark.job_descriptions import described

__all__ = ["without_uncertainty"]

_LOG = logging.getLogger("sardonyx")


def without_uncertainty(joined: DataFrame) -> DataFrame:
    """The rows of joins without that column. A job counts the marked rows, for a warning that names the first."""
    marked = joined.where("uncertainty IS NOT NULL")
    with described("looking for uncertain notifications", joined.sparkSession):
        count, first = marked.selectExpr("count(*)", "min(struct(notification_id, uncertainty))").collect()[0]
    if count:
        _LOG.warning(
            "notifications of joins that may be false, in rows without the column uncertainty: %s, such as %r (%s). "
            "Let the sink take that column, and set with_uncertainty to true",
            f"{count:,}",
            *first,
        )
    return joined.drop("uncertainty")
