"""Calling Spark so that Ctrl-C stops a pipeline in order."""

from __future__ import annotations

import signal
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from pyspark.sql import SparkSession

__all__ = ["cancellable", "interruptible", "to_the_end"]

POLL_S = 0.2
"""How often the caller's thread looks for the end and for Ctrl-C."""


def cancellable(spark: SparkSession, work: Callable[[], Any]) -> Any:
    """Work whose Spark jobs Ctrl-C cancels."""
    tag, ended = f"sardonyx-{uuid.uuid4().hex}", threading.Event()

    def tagged() -> Any:
        try:
            spark.sparkContext.addJobTag(tag)  # of this thread only
            return work()
        finally:
            ended.set()

    def cancel() -> None:
        while not ended.is_set():  # the work may be between two jobs
            spark.sparkContext.cancelJobsWithTag(tag)
            ended.wait(POLL_S)

    return interruptible(tagged, cancel)


def to_the_end(work: Callable[[], Any]) -> None:
    """Work that Ctrl-C lets finish, such as a commit."""
    interruptible(work, lambda: None)


def interruptible(work: Callable[[], Any], stop: Callable[[], Any]) -> Any:
    """Work in a thread, so that Ctrl-C finds this one outside of a call to the JVM, whose connection it would break."""
    in_main = threading.current_thread() is threading.main_thread()
    # PySpark's own handler would cancel a batch in flight.
    former = signal.signal(signal.SIGINT, signal.default_int_handler) if in_main else None
    with ThreadPoolExecutor(1) as executor:
        job = executor.submit(work)
        try:
            while not wait([job], POLL_S).done:
                pass
        finally:
            stop()
            if in_main:
                signal.signal(signal.SIGINT, former)
        return job.result()
