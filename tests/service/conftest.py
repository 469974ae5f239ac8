"""A service for each test, its clock, and endpoints that behave as told."""

from __future__ import annotations

import asyncio
import socket
import traceback
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient

from sardonyx.service import Service, ServiceSettings, create_app, maintenance
from sardonyx.service.operations.server import Server
from tests.service.clock import SimulatedClock
from tests.support.databases import sqlite_in_use

LOOPBACK = ("127.0.0.0/8",)

Open = Callable[..., AbstractAsyncContextManager[Service]]


def make(folder: Path, clock: SimulatedClock | None = None, **settings: Any) -> Service:
    """A service that is not started; its endpoints may be on this machine."""
    networks = {"allowed_networks": LOOPBACK, "tenant_networks": LOOPBACK}
    return Service(ServiceSettings(**{"data": folder / "data", **networks, **settings}), clock)


def stop_jobs(monkeypatch: pytest.MonkeyPatch, *names: str) -> None:
    """Services that start from now on leave these periodic jobs to the test: by real time, they come at any step."""
    repeat = maintenance._every

    async def every(seconds: float, name: str, work: Any, **options: Any) -> None:
        if name not in names:
            await repeat(seconds, name, work, **options)

    monkeypatch.setattr(maintenance, "_every", every)


@pytest.fixture(autouse=True)
def _notices_on_request(monkeypatch: pytest.MonkeyPatch) -> None:
    """Notices about conditions are documents, so they come only when a test calls `Service.report_conditions`.

    Indexing, counting and the watch on rules wait for a request too, since they add parses and statements that tests
    count.
    """
    stop_jobs(monkeypatch, "reporting conditions", "indexing documents", "watching rules")
    stop_jobs(monkeypatch, "counting for the charts", "merging the counters of the charts")


@pytest.fixture
def store_file(tmp_path: Path) -> Iterator[Path]:
    """The SQLite file of the test's service, with an application's tables in it."""
    with sqlite_in_use(tmp_path / "data" / "sardonyx.db") as path:
        yield path


@pytest.fixture
def opened(tmp_path: Path, store_file: Path) -> Open:
    """A function that starts a service in a folder of the test, for `async with`."""

    @asynccontextmanager
    async def open_one(clock: SimulatedClock | None = None, **settings: Any) -> AsyncIterator[Service]:
        service = make(tmp_path, clock, **settings)
        try:
            await service.start()
        except BaseException:
            service.store.close()
            raise
        try:
            yield service
        finally:
            await service.close()

    return open_one


@asynccontextmanager
async def listening(service: Service) -> AsyncIterator[aiohttp.ClientSession]:
    """A client of a service that listens on a free port, with a key that allows everything."""
    started: asyncio.Future[str] = asyncio.get_running_loop().create_future()
    with socket.create_server(("127.0.0.1", 0)) as place:
        server = Server(service, started.set_result)
        running = asyncio.create_task(server.serve([place]))
        await asyncio.wait([running, started], return_when=asyncio.FIRST_COMPLETED)
        key = (service.settings.data / "key").read_text().strip()
        async with aiohttp.ClientSession(started.result(), headers={"Authorization": f"Bearer {key}"}) as client:
            yield client
        server.should_exit = True
        await running


@pytest.fixture
def service(tmp_path: Path, store_file: Path) -> Service:
    """A service that `client` runs."""
    return make(tmp_path, streams={"alerts": {"profile": "cap"}})


@contextmanager
def nothing_waits_for_the_database(service: Service) -> Iterator[None]:
    """It may be asked on other threads only: where requests are accepted, one slow answer would hold up all."""
    asked: list[str] = []

    def note(_connection: object) -> None:
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            return
        asked.append("".join(traceback.format_stack(limit=12)))

    sa.event.listen(service.store.engine, "begin", note)
    yield
    sa.event.remove(service.store.engine, "begin", note)
    assert not asked, asked[0]


def client_of(service: Service, **options: Any) -> TestClient:
    """A client with an admin key; `with` runs the service."""
    key = (service.settings.data / "key").read_text().strip()
    return TestClient(create_app(service), headers={"Authorization": f"Bearer {key}"}, **options)


@pytest.fixture
def client(service: Service) -> Iterator[TestClient]:
    """A client with a key that allows everything."""
    with nothing_waits_for_the_database(service), client_of(service) as made:
        yield made


async def soon(is_true: Callable[[], object], seconds: float = 60) -> None:
    """Wait until something is true; what never becomes true fails the test."""
    async with asyncio.timeout(seconds):
        while not is_true():
            await asyncio.sleep(0.01)
