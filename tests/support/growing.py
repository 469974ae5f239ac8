"""Spark's side of a service that grows on it, without a JVM: the tasks run in this process, one at a time."""

from __future__ import annotations

import asyncio
import pickle
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from functools import wraps
from pathlib import Path
from typing import Any

import pyarrow as pa

from sardonyx.cli.run_service import topics_of
from sardonyx.model import to_microseconds
from sardonyx.service import ServiceSettings
from sardonyx.spark.publishing import target
from sardonyx.spark.publishing.driver import Driver
from sardonyx.spark.publishing.row_task import RowTask
from sardonyx.spark.publishing.topic_task import Outcome, TopicTask
from sardonyx.spark.publishing.topics import TopicBatch, publish_topics
from sardonyx.store import pipelines
from sardonyx.store.pipelines import Counts, Run

_WORKER = threading.Lock()


def on_event_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Makes a test of a coroutine function."""
    return wraps(test)(lambda **arguments: asyncio.run(test(**arguments)))


class InProcess:
    """Stands in for `SparkExecutors`, as one Python worker."""

    context = None

    def run(self, task: TopicTask, shares: Sequence[Any]) -> list[Outcome]:
        with _WORKER:
            return list(map(pickle.loads(pickle.dumps(task)), shares))

    def cancel(self) -> None:
        pass


@contextmanager
def driving(settings: ServiceSettings, file: Path | None = None) -> Iterator[Driver]:
    """A driver; the worker of its tasks ends with it."""
    with closing(Driver(settings.store, settings.schema_name, settings.publishing, file)) as driver:
        try:
            yield driver
        finally:
            if (cached := target._WRITERS.pop(driver.target(None).name, None)) is not None:
                cached.resources.close()


def run_topics(settings: ServiceSettings, executors: Any = None, **options: Any) -> Counts:
    """As `sardonyx run --service`; by default one batch."""
    batches: list[TopicBatch] = []
    with driving(settings) as driver:
        given = {"trigger_s": None, **options}
        publish_topics(driver, topics_of(settings), executors or InProcess(), batches.append, **given)
    return Counts.total(each.counts for each in batches)


class Job:
    """The steps of `publish_each_batch` for the source `{pipeline: job}`."""

    def __init__(self, driver: Driver) -> None:
        self._driver, key = driver, pipelines.find(driver.store, "pipeline:job")
        assert key is not None
        run = Run.begin(driver.store, key)
        assert run is not None
        token, state = driver.prepare(run)
        self.run, self._task = run, RowTask(driver.target(None, token), run, state.options)

    def task(self, *rows: tuple[Any, Any, datetime | None]) -> Counts:
        """Publish rows of an id, a payload and a time."""
        names, payloads, moments = zip(*rows, strict=True)
        times = pa.array([each and to_microseconds(each) for each in moments], pa.int64())
        with _WORKER:
            (counts,) = self._task([pa.record_batch([payloads, names, times], ["payload", "name", "time_us"])])
        return Counts(**counts.to_pylist()[0])

    def end_batch(self, counts: Counts | None = None) -> None:
        self.run.report(self._driver.store, counts, ends_batch=True)

    def report_caught_up(self) -> None:
        self.run.report(self._driver.store, completed_until=datetime.now(UTC), interval_seconds=1, error=None)
