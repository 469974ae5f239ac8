"""Keeping uncertain notifications visible where a sink cannot take the column `uncertainty`."""

from __future__ import annotations

import logging

from pyspark.sql import DataFrame

from sardonyx.spark.job_descriptions import described

__all__ = ["log_uncertain_rows"]

_LOG = logging.getLogger("sardonyx")


def log_uncertain_rows(joined: DataFrame) -> None:
    """Count the marked rows of joins, and name the first. Call it before the column is dropped."""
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
