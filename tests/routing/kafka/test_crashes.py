"""Workers that are killed at any moment, and links that are cut: nothing is lost, nothing is doubled."""

from __future__ import annotations

import contextlib
import random
import signal
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from sardonyx import Document
from sardonyx.routing.kafka.admin.status import status
from tests.routing.kafka.crashes import DEADLY, WINDOWS, kill, stop
from tests.routing.kafka_sites import STALE_AFTER_SECONDS, Sites, until
from tests.support.servers import kafka


class Flow:
    """Documents that are published at one site, for subscribers at another."""

    def __init__(self, sites: Sites) -> None:
        self.sites, self.count = sites, 0
        sites.register("b", ("even", "/a[@n mod 2 = 0]"), ("all", "/a"))
        sites.register("a", ("here", "/a"))

    def publish(self, count: int) -> None:
        numbers = range(self.count, self.count + count)
        self.sites.publish("a", [Document(f"{n:05}", f"<a n='{n}'/>".encode()) for n in numbers])
        self.count += count

    def check_after_stopping(self, *workers: subprocess.Popen[bytes]) -> None:
        """When nothing waits and no worker runs, all notifications and their documents are there, and each once."""
        names = [f"{n:05}" for n in range(self.count)]
        wanted = {"a": [(name, "here") for name in names]}
        wanted["b"] = sorted([(name, "all") for name in names] + [(name, "even") for name in names[::2]])
        for site, expected in wanted.items():
            until(lambda s=site, e=expected: set(self.sites.heard(s)) >= set(e), f"all notifications at {site}")
        until(self.is_drained, "that all records are read and committed")
        for process in workers:
            stop(process, self.sites)
        for site, expected in wanted.items():
            assert self.sites.heard(site) == expected
            assert self.sites.matched(site) == names

    def is_drained(self) -> bool:
        found = map(status, self.sites.settings.values())
        return all(one.waiting == 0 and all(link.waiting_here == 0 for link in one.links) for one in found)


@pytest.fixture
def flow(cluster: tuple[str, kafka.Line], tmp_path: Path) -> Flow:
    # With a name of its own a worker that comes back has its place at once.
    return Flow(Sites(tmp_path, cluster[0], [("a", "b")], partitions=2, **{"group.instance.id": "one"}))


def die_in_windows(flow: Flow, site: str, times: int) -> None:
    """Workers of a site die on purpose, one after the other in each window."""
    for _ in range(times):
        for where, when in WINDOWS.values():
            process = flow.sites.start(site, program=DEADLY.format(where=where, when=when))
            deadline = time.monotonic() + 100
            while process.poll() is None:
                assert time.monotonic() < deadline, flow.sites.errors()
                flow.publish(5)
                time.sleep(0.05)
            assert process.returncode == -signal.SIGKILL, flow.sites.errors()


def test_killed_inside_transactions(flow: Flow) -> None:
    """The receiving site dies with documents of a link in hand, in each window once."""
    sender = flow.sites.start("a")
    die_in_windows(flow, "b", 1)
    last = flow.sites.start("b")
    flow.check_after_stopping(last, sender)


def kill_at_random(flow: Flow, times: int, seed: int) -> None:
    """Two workers share each site. One of the four is killed, and another takes its place."""
    pick = random.Random(seed)
    workers = [(site, flow.sites.start(site)) for site in "abab"]
    for _ in range(times):
        end = time.monotonic() + 1 + pick.random() * 3
        while time.monotonic() < end:
            flow.publish(20)
            time.sleep(0.02)
        site, process = workers.pop(pick.randrange(len(workers)))
        kill(process)
        workers.append((site, flow.sites.start(site)))
    flow.check_after_stopping(*(process for _, process in workers))


@pytest.mark.soak
def test_killed_at_any_moment(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    kill_at_random(
        Flow(Sites(tmp_path, cluster[0], [("a", "b")], partitions=2, stale_after_seconds=STALE_AFTER_SECONDS)),
        3,
        seed=1,
    )


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_killed_twenty_times(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    kill_at_random(Flow(Sites(tmp_path, cluster[0], [("a", "b")], partitions=3)), 20, seed=2)


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("site", ["a", "b"])
def test_killed_twenty_times_in_each_window(flow: Flow, site: str) -> None:
    other = flow.sites.start("b" if site == "a" else "a")
    die_in_windows(flow, site, 20)
    last = flow.sites.start(site)
    flow.check_after_stopping(last, other)


def test_a_worker_stops_while_its_kafka_is_away(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    line = cluster[1]
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    sites.register("a", ("all", "/*"))
    file = yaml.safe_load(sites.files["a"].read_text())
    file["clusters"][file["site"]]["bootstrap.servers"] = line.settings["bootstrap.servers"]
    sites.files["a"].write_text(yaml.safe_dump(file))
    with line.open():
        process = sites.start("a", constants={"sardonyx.cli.route._END_SECONDS": 1})
        sites.publish("a", [Document("1", b"<a/>")])
        until(lambda: sites.heard("a") == [("1", "all")], "a worker that has begun")
    until(lambda: "FAIL" in sites.errors(), "a word that Kafka is away")
    process.send_signal(signal.SIGTERM)
    assert process.wait(60) == 0


def test_a_link_that_is_cut_loses_nothing(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """The sites go on without each other, and what waited goes over when the line is back."""
    servers, line = cluster
    flow = Flow(Sites(tmp_path, servers, [("a", "b")], ways={("b", "a"): line.settings}))
    with contextlib.ExitStack() as stack:
        with line.open():
            workers = stack.enter_context(flow.sites.running())
            flow.publish(30)
            until(lambda: len(flow.sites.heard("b")) >= 45, "the first documents")
        flow.publish(50)
        flow.sites.register("b", ("own", "/b"))
        until(lambda: "own" in workers["b"].router.broker, "a subscription at the site that is cut off")
        flow.sites.publish("b", [Document("of b", b"<b/>")])
        until(lambda: ("of b", "own") in flow.sites.heard("b"), "its own documents go on")
        assert len(flow.sites.heard("b")) == 46
        with line.open():
            flow.publish(20)
            until(lambda: len(flow.sites.heard("b")) >= 151, "all that waited")
            until(flow.is_drained, "that all records are read and committed")
    expected = [(f"{n:05}", "all") for n in range(100)] + [(f"{n:05}", "even") for n in range(0, 100, 2)]
    assert flow.sites.heard("b") == sorted([*expected, ("of b", "own")])
    assert flow.sites.matched("b") == sorted([f"{n:05}" for n in range(100)] + ["of b"])
