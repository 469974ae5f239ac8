"""Checks and cleans up the shared Kafka, and ends the processes that tests leave behind."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator

import pytest

from tests.routing import kafka_sites
from tests.support.kafka_admin import Administrator, Bystander
from tests.support.servers import kafka


@pytest.fixture(scope="session")
def bystander(cluster: tuple[str, kafka.Line]) -> Bystander:
    return Bystander(Administrator(cluster[0]))


@pytest.fixture(scope="module", autouse=True)
def used_clusters() -> Iterator[set[str]]:
    """Delete a test file's topics at its end. Thousands of leftover partitions would slow all metadata requests."""
    yield (used := set())
    for servers in used:
        admin = Administrator(servers)
        admin.delete(*(topic for topic in admin.topics() - {Bystander.TOPIC} if not topic.startswith("__")))


@pytest.fixture(autouse=True)
def bystander_is_unchanged(request: pytest.FixtureRequest, used_clusters: set[str]) -> Iterator[None]:
    """The Kafka is in use: no test may change the topic or the group of another application."""
    other = request.getfixturevalue("bystander") if "cluster" in request.fixturenames else None
    if other is not None:
        used_clusters.add(request.getfixturevalue("cluster")[0])
    yield
    if other is not None:
        assert other.state() == other.initial


@pytest.fixture(autouse=True)
def no_processes_left() -> Iterator[None]:
    """End what a test has started and did not end, because it failed."""
    yield
    while kafka_sites.STARTED:
        process = kafka_sites.STARTED.pop()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
