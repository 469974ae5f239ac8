"""Repeating the tasks of a stream whose Python worker has stopped, so that the stream does not wait forever.

Spark's `spark.python.worker.killOnIdleTimeout` has a similar purpose. It cannot replace this module: it
sends SIGTERM, which does not end a suspended process, and it fails the job if a task is slower than its fixed limit.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.access import MissingMemberError
from sardonyx.spark.jvm.tasks import JobProgress, repeat_tasks, running_jobs
from sardonyx.spark.portability import Py4JError

__all__ = ["StuckTasks", "unwatched"]

STUCK_AFTER_S = 300.0
"""The shortest time without any progress after which the running tasks of a job are repeated."""
POLL_S = 10.0
"""How often the jobs are looked at. Executors send their heartbeats as often, by default."""

_TAG_PREFIX = "sardonyx-watched-"
_LOG = logging.getLogger("sardonyx")


@contextmanager
def unwatched(spark: SparkSession) -> Iterator[None]:
    """Inside `StuckTasks.watching`, leave alone the jobs that this thread starts within the block."""
    context = spark.sparkContext
    tags = [tag for tag in context.getJobTags() if tag.startswith(_TAG_PREFIX)]
    for tag in tags:
        context.removeJobTag(tag)
    try:
        yield
    finally:
        with suppress(Py4JError, OSError, AttributeError):  # Spark has stopped, and the block's own error says why
            for tag in tags:
                context.addJobTag(tag)


@dataclass(slots=True)
class _WatchedJob:
    progress: JobProgress
    changed_at: float
    limit_s: float
    pause_s: float = 0.0
    """How long the job has been seen without progress, since it last changed or was repeated."""


class StuckTasks:
    """Watches the jobs of one stream. Thread-safe.

    From outside, a slow task looks like a stuck one. So each repetition gets twice as much time, until the task
    finishes, and later jobs may pause twice as long as any job that has continued by itself.
    """

    def __init__(self, spark: SparkSession) -> None:
        self._spark = spark
        self._longest_pause_s = 0.0
        self._is_supported = True

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the jobs that this thread starts within the block."""
        context = self._spark.sparkContext
        tag = f"{_TAG_PREFIX}{uuid.uuid4().hex}"
        ended = threading.Event()
        context.addJobTag(tag)
        threading.Thread(target=self._watch, args=(tag, ended), name="sardonyx-stuck-tasks", daemon=True).start()
        try:
            yield
        finally:
            ended.set()
            with suppress(Py4JError, OSError, AttributeError):  # Spark has stopped, and the block's own error says why
                context.removeJobTag(tag)

    def _watch(self, tag: str, ended: threading.Event) -> None:
        jobs: dict[int, _WatchedJob] = {}
        while self._is_supported and not ended.wait(POLL_S):
            try:
                self._check(jobs, running_jobs(self._spark, tag))
            except MissingMemberError as error:
                if not ended.wait(POLL_S):  # a context that is being stopped loses its members too
                    self._is_supported = False
                    _LOG.warning("a stuck task would stop this stream, because %s", error)
            except Py4JError, OSError:  # a job has just left Spark's status, or Spark is being stopped
                continue
        self._check(jobs, {})

    def _check(self, jobs: dict[int, _WatchedJob], running: dict[int, JobProgress]) -> None:
        """Update `jobs` from the progress of the running jobs, and repeat the tasks of stuck jobs."""
        now = time.monotonic()
        for job_id, job in list(jobs.items()):
            progress = running.get(job_id)
            if progress == job.progress:
                job.pause_s = now - job.changed_at
                continue
            self._longest_pause_s = max(self._longest_pause_s, job.pause_s)
            job.pause_s = 0.0
            job.changed_at = now
            if progress is not None:
                job.progress = progress
        for job_id, progress in running.items():
            first_limit_s = max(STUCK_AFTER_S, 2 * self._longest_pause_s)
            job = jobs.setdefault(job_id, _WatchedJob(progress, now, first_limit_s))
            if job.pause_s >= job.limit_s:
                self._repeat(job_id, job, now)

    def _repeat(self, job_id: int, job: _WatchedJob, now: float) -> None:
        pause_s = job.pause_s
        job.pause_s = 0.0
        job.changed_at = now
        job.limit_s *= 2
        if count := repeat_tasks(self._spark, job_id, f"no progress for {pause_s:.0f} s"):
            _LOG.warning(
                "Spark's job %s has made no progress for %.0f s, so a Python worker may be stuck. %s repeated, and "
                "may now pause for %.0f s. Nothing is lost",
                job_id,
                pause_s,
                "Its running task is" if count == 1 else f"Its {count} running tasks are",
                job.limit_s,
            )
