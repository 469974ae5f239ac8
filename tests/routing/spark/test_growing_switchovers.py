"""Planned switchovers of PostgreSQL, under traffic from HTTP and from Spark, lose nothing and need no restart."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import httpx2
import pytest

from tests.routing.kafka_sites import FAST_JAVA, STARTED
from tests.service.process import serving
from tests.service.receiver import Receiver, receiving
from tests.support.databases import sql
from tests.support.growing import on_event_loop
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka, postgresql
from tests.support.servers.replication import ReplicatedPair, replicated

pytest.importorskip("pyspark")
pytestmark = [pytest.mark.spark, pytest.mark.soak, pytest.mark.timeout(1800)]

SWITCHOVERS = 5
PATIENCE_S = 600


@on_event_loop
async def test_switchovers(
    cluster: tuple[str, kafka.Line], postgresql_servers: postgresql.Servers, tmp_path: Path
) -> None:
    with replicated(postgresql_servers) as pair:
        async with receiving() as receiver:
            await asyncio.to_thread(switch_under_traffic, pair, Administrator(cluster[0]), receiver, tmp_path)


def start_spark(folder: Path) -> subprocess.Popen[bytes]:
    arguments = {"PYSPARK_SUBMIT_ARGS": "--master local[2] --conf spark.ui.enabled=false pyspark-shell"}
    with open(folder / "spark", "ab") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "sardonyx", "run", "--service", "service.yaml"], stdout=log, stderr=log,
            cwd=folder, start_new_session=True, env={**FAST_JAVA, **os.environ, **arguments},
        )  # fmt: skip
    STARTED.append(process)
    return process


def switch_under_traffic(pair: ReplicatedPair, admin: Administrator, receiver: Receiver, folder: Path) -> None:
    topic, stop = uuid.uuid4().hex, threading.Event()
    sent: dict[str, list[str]] = {"http": [], "spark": []}

    def post(name: str) -> bool:
        response = client.post(
            "/v1/streams/http/documents", content=f"<a>{name}</a>", headers={"Content-Type": "application/xml"}
        )
        assert response.is_success or response.status_code == 503, response.text
        return response.is_success

    def produce(name: str) -> bool:
        admin.send(topic, [(None, f"<a>{name}</a>")], partition=len(sent["spark"]) % 2)
        return True

    def keep_sending(origin: str, send: Callable[[str], bool]) -> None:
        while not stop.wait(0.05):
            if send(name := f"{origin}-{len(sent[origin])}"):
                sent[origin].append(name)

    def await_delivery(further: int) -> None:
        """Wait for all that was sent so far, and for some further documents of each origin."""
        wanted = {f"<a>{origin}-{number}</a>" for origin in sent for number in range(len(sent[origin]) + further)}

        def has_arrived() -> bool:
            assert spark.poll() is None, (folder / "spark").read_text()[-3000:]
            assert service.process.poll() is None, (folder / "errors").read_text()[-3000:]
            for sender in senders:
                if sender.done():
                    sender.result()
            return wanted <= {found["payload"] for found in receiver.taken}

        until(has_arrived, "the notifications", PATIENCE_S)

    admin.create(topic, partitions=2)
    streams = {"spark": {"sources": [{"kafka": "main", "topic": topic, "runs_on": "spark"}]}}
    with ExitStack() as stack:
        service = stack.enter_context(serving(folder, store=pair.url, kafka={"main": admin.cluster}, streams=streams))
        client = stack.enter_context(httpx2.Client(base_url=service.url, headers=service.headers, timeout=120))
        client.put("/v1/endpoints/hook", json={"url": receiver.url}).raise_for_status()
        client.put("/v1/subscriptions/all", json={"query": "/a", "endpoint": "hook"}).raise_for_status()
        until(lambda: bool(client.get("/v1/sources").json()[0]["pipeline"]), "the grant")
        spark = start_spark(folder)
        stack.callback(os.killpg, spark.pid, signal.SIGKILL)
        until(lambda: client.get("/v1/sources").json()[0]["status"] == "healthy", "the start of Spark", PATIENCE_S)
        threads = stack.enter_context(ThreadPoolExecutor())
        stack.callback(stop.set)
        senders = [threads.submit(keep_sending, "http", post), threads.submit(keep_sending, "spark", produce)]
        await_delivery(10)
        for _ in range(SWITCHOVERS):
            pair.switch_over()
            await_delivery(10)
            until(lambda: client.get("/readyz").is_success, "readiness")
        stop.set()
        threads.shutdown()
        await_delivery(0)

        payloads = [found["payload"] for found in receiver.taken]
        for origin, names in sent.items():
            assert sum(origin in payload for payload in payloads) == len(names)
        totals = "SELECT count(*), (SELECT count(*) FROM dead_letter) FROM notification"
        assert sql(pair.url_of(pair.primary), totals) == [(len(payloads), 0)]
        assert "PostgreSQL lost" not in (folder / "errors").read_text()
        print({origin: len(names) for origin, names in sent.items()})
