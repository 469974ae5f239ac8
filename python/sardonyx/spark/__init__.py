"""Sardonyx on Apache Spark: the same subscriptions and answers, for DataFrames and streams of your own.

Needs PySpark 4.1 or later: `pip install 'sardonyx[spark]'`. `matcher` makes a column function of subscriptions:

    from sardonyx.spark import matcher, notification_rows

    matches = matcher("subscriptions.yaml")
    matched = df.select("*", matches("payload", document_id="id").alias("matches"))
    notification_rows(matched).show()

`join` joins documents, `match_each_batch` follows changing subscriptions, and `record_rows` splits large files.

Names load on first use, so that a worker process imports only what it runs.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from sardonyx.compat.names import old_names

if TYPE_CHECKING:
    from sardonyx.spark.columns import Matcher, dead_letter_rows, match_counts, matcher, notification_rows
    from sardonyx.spark.following import match_each_batch
    from sardonyx.spark.joining import join
    from sardonyx.spark.kafka import KafkaWriter
    from sardonyx.spark.pipeline import BatchReport, run_pipeline
    from sardonyx.spark.population import Population, prepare
    from sardonyx.spark.records import record_rows
    from sardonyx.spark.results import read_results
    from sardonyx.spark.settings import PipelineSettings, SinkSettings, SourceSettings

_PLACES = {
    "BatchReport": "pipeline",
    "KafkaWriter": "kafka",
    "Matcher": "columns",
    "PipelineSettings": "settings",
    "Population": "population",
    "SinkSettings": "settings",
    "SourceSettings": "settings",
    "dead_letter_rows": "columns",
    "join": "joining",
    "local_session": "session",
    "match_counts": "columns",
    "match_each_batch": "following",
    "matcher": "columns",
    "notification_rows": "columns",
    "prepare": "population",
    "read_results": "results",
    "record_rows": "records",
    "run_pipeline": "pipeline",
}

__all__ = [
    "BatchReport",
    "KafkaWriter",
    "Matcher",
    "PipelineSettings",
    "Population",
    "SinkSettings",
    "SourceSettings",
    "dead_letter_rows",
    "join",
    "local_session",
    "match_counts",
    "match_each_batch",
    "matcher",
    "notification_rows",
    "prepare",
    "read_results",
    "record_rows",
    "run_pipeline",
]


def __getattr__(name: str) -> Any:
    """Load a public name; raises `MissingExtraError` where PySpark or what it needs is not installed."""
    try:
        if name not in _PLACES:
            return old_names(__name__)(name)
        module = importlib.import_module(f"{__name__}.{_PLACES[name]}")
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] not in {"pyspark", "py4j", "pandas"}:
            raise
        from sardonyx.errors import MissingExtraError

        raise MissingExtraError(
            f"sardonyx.spark needs {error.name}, which is not installed: pip install 'sardonyx[spark]'"
        ) from error
    return getattr(module, name)


def __dir__() -> list[str]:
    return sorted(__all__)
