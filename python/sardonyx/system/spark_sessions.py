"""Keeps the user's Spark session active while Sardonyx works in a private session."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

__all__ = ["is_connect", "keeping_active_session"]


def is_connect(spark: Any) -> bool:
    """Whether a session is one of Spark Connect, which has no `SparkContext` and no JVM."""
    return type(spark).__module__.startswith("pyspark.sql.connect")


@contextmanager
def keeping_active_session(spark: Any) -> Iterator[None]:
    """Restore the active session, which a classic session's `createDataFrame` replaces by that session."""
    active = spark if is_connect(spark) else spark.active()
    try:
        yield
    finally:
        if active is not spark:
            with suppress(Exception):  # Spark has stopped, and the block's own error says why
                active.createDataFrame([], "activating int")  # PySpark has no other public way
