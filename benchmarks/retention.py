"""Retention beside the tasks of Spark that fill the store: CPU time with PostgreSQL's, and bytes for each document.

The tasks' code runs in worker processes, without a JVM. Each round stores some documents and deletes those of the round
before, so the tables never run empty. Concurrent tasks have a stream each, so the numbers of the streams interleave.
"""

from __future__ import annotations

import multiprocessing
import os
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pyarrow as pa
from tests.service.process import serving
from tests.support.databases import sql
from tests.support.growing import driving
from tests.support.kafka_admin import until
from tests.support.servers import postgresql

from benchmarks.measure import Figure, median_ratio, process_tree
from sardonyx.service import ServiceSettings
from sardonyx.spark.publishing.row_task import RowTask
from sardonyx.store import Store, pipelines
from sardonyx.store.service.maintenance import retention

__all__ = ["run"]

_STREAMS = ("north", "east", "south", "west")
_CUSTOMERS = 100
_LINES = '<line sku="abc-123" qty="2">pen</line>' * 8
_KEEP_DAYS = 30
_TABLES = "document, notification, sardonyx_pipeline_document, sardonyx_alert_outline"


def _payload(number: int, is_wanted: bool) -> str:
    return f'<order to="{number % _CUSTOMERS if is_wanted else -1:02}" n="{number:07}">{_LINES}</order>'


def _run_task(count: int, is_wanted: bool, task: RowTask) -> float:
    """Publish documents in a worker process, and return the CPU seconds that the task took."""
    rows = {
        "payload": [_payload(number, is_wanted) for number in range(count)],
        "name": [str(uuid.uuid4()) for _ in range(count)],
        "time_us": pa.nulls(count, pa.int64()),
    }
    batch, began = pa.record_batch(rows), time.process_time()
    (counts,) = task([batch])
    assert counts["stored"].to_pylist() == counts["notifications"].to_pylist() == [count if is_wanted else 0]
    return time.process_time() - began


@dataclass
class _Setup:
    url: str
    postmaster: int
    workers: Executor
    tasks: Sequence[RowTask]
    count: int
    """The documents of one round."""

    def cpu_of(self, work: Callable[[], object]) -> float:
        """The CPU seconds that some work takes in this process and in the server."""
        before = self._cpu()
        work()
        return self._cpu() - before

    def _cpu(self) -> float:
        time.sleep(0.3)  # closed sessions end, and their time is added to the postmaster's
        ticks = 0
        for pid in process_tree(self.postmaster):
            with suppress(OSError):
                ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text("ascii").rpartition(")")[2].split()[11:15]))
        return time.process_time() + ticks / os.sysconf("SC_CLK_TCK")

    def publish(self, tasks: int, is_wanted: bool) -> float:
        """Store the documents of one round, and return the CPU seconds of the tasks and the server."""
        before, work = self._cpu(), partial(_run_task, self.count // tasks, is_wanted)
        return sum(self.workers.map(work, self.tasks[:tasks])) + self._cpu() - before

    def table_bytes(self) -> int:
        """The size of the tables that grow, with their indexes."""
        tables = f"unnest('{{{_TABLES}}}'::regclass[]) AS name"
        return int(sql(self.url, f"SELECT sum(pg_total_relation_size(name)) FROM {tables}")[0][0])


def _compare(setup: _Setup, store: Store, tasks: int, is_wanted: bool, rounds: int) -> Iterator[Figure]:
    title = f"retention of {'wanted' if is_wanted else 'unwanted'} documents, {tasks} task{'s' * (tasks > 1)}"
    table = "document" if is_wanted else "sardonyx_alert_outline"
    sql(setup.url, f"TRUNCATE {_TABLES} CASCADE")
    empty_bytes = setup.table_bytes()
    setup.publish(tasks, is_wanted)
    yield Figure(title, "payload", len(_payload(0, is_wanted)), "bytes/document")
    yield Figure(title, "tables and indexes", (setup.table_bytes() - empty_bytes) / setup.count, "bytes/document")
    samples: list[tuple[float, float, float]] = []
    for _ in range(rounds):
        now = datetime.now(UTC) + timedelta(days=_KEEP_DAYS)
        storing = setup.publish(tasks, is_wanted)
        sql(setup.url, "SET default_statistics_target = 10", f"ANALYZE {_TABLES}")
        delete = partial(retention.delete_old, store, dict.fromkeys(_STREAMS, _KEEP_DAYS), now, {})
        # A round is too short for retention to open further connections by itself.
        with patch("sardonyx.store.service.maintenance.rounds._is_too_slow", return_value=True):
            deleting = setup.cpu_of(partial(delete, connections=tasks))
        assert sql(setup.url, f"SELECT count(*) FROM {table}") == [(setup.count,)]
        assert sql(setup.url, "SELECT count(*) FROM notification") == [(setup.count if is_wanted else 0,)]
        samples.append((storing, deleting, setup.cpu_of(partial(sql, setup.url, f"VACUUM {_TABLES}"))))
    seconds = dict(zip(("storing", "deleting", "vacuum"), zip(*samples, strict=True), strict=True))
    for step, values in seconds.items():
        yield Figure(title, step, statistics.median(values) * 1e6 / setup.count, "µs/document")
    ratio = median_ratio(seconds["storing"], seconds["deleting"])
    yield Figure(title, "storing against deleting", ratio, "times", 1, at_least=True)


def _set_up(stack: ExitStack, count: int) -> tuple[_Setup, Store]:
    """A store with a pipeline for each stream, and that store as an ordinary role opens it."""
    servers = stack.enter_context(postgresql.servers())
    url = servers.url("server", autovacuum="off")
    postmaster = int((servers.folder / "server/data/postmaster.pid").read_text().split()[0])
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-")))
    streams = {name: {"sources": [{"pipeline": name}]} for name in _STREAMS}
    with serving(folder, fresh=True, store=url, streams=streams) as service:
        until(lambda: len(sql(url, "SELECT 1 FROM sardonyx_pipeline")) == len(streams), "the pipelines")
        service.end()
    sql(
        url,
        "CREATE ROLE ordinary LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO ordinary",
        "VACUUM ANALYZE",
    )
    ordinary = stack.enter_context(Store(url.replace("postgres@", "ordinary@")))
    with Store(url) as store:
        store.register_many([(f"s{number}", f"/order[@to = {number}]") for number in range(_CUSTOMERS)])
    driver = stack.enter_context(driving(ServiceSettings.read(folder / "service.yaml")))
    tasks = []
    for name in _STREAMS:
        key = pipelines.find(driver.store, f"pipeline:{name}")
        assert key is not None
        begun = pipelines.Run.begin(driver.store, key)
        assert begun is not None
        tasks.append(RowTask(driver.target(None), begun, begun.state(driver.store).options))
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([__name__])
    workers = stack.enter_context(ProcessPoolExecutor(len(tasks), context))
    return _Setup(url, postmaster, workers, tasks, count), ordinary


def run(full: bool) -> Iterator[Figure]:
    """Small orders, each with a UUID as its id. A wanted one has one notification."""
    count, rounds = (100_000, 7) if full else (8000, 3)
    with ExitStack() as stack:
        setup, store = _set_up(stack, count)
        for tasks in (1, len(_STREAMS)):
            for is_wanted in (True, False):
                yield from _compare(setup, store, tasks, is_wanted, rounds)
