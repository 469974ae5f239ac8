"""A stream's remote checkpoint, without a JVM: crashes at every write, its size, and its requests."""

from __future__ import annotations

import itertools
import os

import pytest

pytest.importorskip("pyspark")
from sardonyx import JoinSettings
from sardonyx.generations import clean, pinned_batches
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.streams.followed import FollowedSubscriptions
from sardonyx.spark.streams.upgrade import locate
from tests.spark.joins.join_support import LIMITS, Driver, documents_of
from tests.support.oracles.join_queries import Message
from tests.support.storage import Crash, MemoryFileSystem, crash, lose_local_disk

SUBSCRIPTIONS = "memory://lake/s.csv"


@pytest.fixture(autouse=True)
def _no_power_cuts(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)


class RemoteDriver(Driver):
    def restart(self) -> None:
        lose_local_disk()
        self.guard = Checkpoint(locate("memory://lake/state"), joins=True, allow_state_loss=False)
        self.checkpoint, self.store = self.guard.folder, self.guard.folder / "sardonyx-index"
        self.followed = FollowedSubscriptions(SUBSCRIPTIONS, self.store, LIMITS)
        super().restart()

    def run(self, number: int) -> list[dict]:
        self.guard.enter(None, number)
        population, problem = self.followed.refresh()
        assert ([letter.source for letter in population.refused], problem) == ([f"{SUBSCRIPTIONS}:3"], None)
        self.batch(number, documents_of([Message(f"d{number}", "S", number * 10**6, "<a><k>1</k></a>")]))
        clean(self.store)
        return self.told.notifications(number)


def subscribe(lake: MemoryFileSystem, version: int) -> None:
    join = '"/a->x[k->a] FOLLOWED BY{a = b, 3 s} /a->y[k->b]"'
    rows = f"subscription_id,language,query\njoin,xscl,{join}\nrefused,xpath,/[\nf,xpath,/v{version:03}\n"
    lake.put(SUBSCRIPTIONS, rows.encode())


def test_a_new_driver_continues_after_a_crash_at_any_write(tmp_path, monkeypatch):
    def play(step: int) -> tuple[list, MemoryFileSystem]:
        lake, results = MemoryFileSystem(monkeypatch), []
        driver = RemoteDriver(tmp_path, JoinSettings(), monkeypatch, 2)
        lake.interrupt(step, crash)
        for number in range(5):
            subscribe(lake, number // 2)
            try:
                results.append(driver.run(number))
            except Crash:
                driver.restart()
                results.append(driver.run(number))
        return results, lake

    expected, undisturbed = play(10**6)
    assert list(map(len, expected)) == [0, 1, 2, 3, 3]
    for step in itertools.count():
        results, lake = play(step)
        if lake.action is not None:
            break
        assert results == expected, step
    assert step > 3 * undisturbed.requests["create"]
    assert not list(tmp_path.iterdir())


@pytest.mark.soak
def test_the_checkpoint_stays_bounded_over_500_changes_with_crashes(tmp_path, monkeypatch):
    lake, counts, sizes = MemoryFileSystem(monkeypatch), [], []
    driver = RemoteDriver(tmp_path, JoinSettings(), monkeypatch, 3)
    for number in range(500):
        subscribe(lake, number)
        if number % 5 == 0:
            lake.interrupt(number // 5 % 20, crash)
        try:
            driver.run(number)
        except Crash:
            subscribe(lake, 500 + number)  # so that the interrupted index is never written again
            driver.restart()
            driver.run(number)
        counts.append(len(lake.files))
        sizes.append(sum(map(len, lake.files.values())))
    assert max(counts[300:]) <= max(counts[:200]) < 45
    assert max(sizes[300:]) < 1.1 * max(sizes[:200])


def test_the_checkpoint_stays_bounded_if_each_batch_has_a_new_driver(tmp_path, monkeypatch):
    lake = MemoryFileSystem(monkeypatch)
    subscribe(lake, 0)
    for number in range(20):
        driver = RemoteDriver(tmp_path, JoinSettings(), monkeypatch, 3)
        assert len(driver.run(number)) == min(number, 3)
    assert pinned_batches(driver.checkpoint) == [15, 16, 17, 18, 19]


def test_a_batch_reads_nothing_from_the_checkpoint(tmp_path, monkeypatch):
    lake = MemoryFileSystem(monkeypatch)
    driver = RemoteDriver(tmp_path, JoinSettings(), monkeypatch, 10)
    subscribe(lake, 0)
    for number in range(30):
        if number == 20:
            lake.requests.clear()
        driver.run(number)
    assert lake.requests == {"create": 21, "delete": 21}, "ten pins, ten logged batches and a snapshot"


def test_other_files_beside_subscriptions_are_neither_fetched_nor_watched(tmp_path, monkeypatch):
    lake = MemoryFileSystem(monkeypatch)
    for name in ("s.txt", "logs/job.log"):
        lake.put(f"memory://lake/rules/{name}", b"/a")
    followed = FollowedSubscriptions("memory://lake/rules", tmp_path, LIMITS)
    first, _ = followed.refresh()
    lake.put("memory://lake/rules/logs/job.log", b"longer")
    assert followed.refresh()[0] is first
    assert (first.generation.subscriptions, lake.requests["read"]) == (1, 1)
    assert "logs/job.log" in first.warnings[0]
