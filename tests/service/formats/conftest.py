"""A service with one stream for each format, driven synchronously."""

import asyncio
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Subscription
from sardonyx.inputs.messages import Message
from sardonyx.publishing.intake.policy import FILES
from sardonyx.service import Service
from sardonyx.store import Delivery
from sardonyx.store.records import Published, Registered
from tests.service.conftest import make

STREAMS = {name: {"profile": name} for name in ("cap", "ubl", "camt")}


class Driver:
    """Publishes as a POST does. Nothing runs in the background."""

    def __init__(self, folder: Path, runner: asyncio.Runner) -> None:
        self.folder, self.run = folder, runner.run
        self.service = make(folder, streams=STREAMS)

    def restart(self, store: str | None = None, **options: Any) -> None:
        self.run(self.service.close())
        self.service = make(self.folder, store=store, streams={name: own | options for name, own in STREAMS.items()})

    def subscribe(
        self, name: str, query: str, area: str | None = None, stream: str = "cap", delayed: bool = False, **fields: Any
    ) -> Registered:
        delay = timedelta(microseconds=1) if delayed else None
        return self.service.register(Subscription(name, query, stream=stream, **fields), Delivery(area=area), delay)

    def post(self, *payloads: str | bytes, stream: str = "cap") -> list[Published]:
        read = self.service.intake.read
        documents = [each for payload in payloads for each in read(Message(payload, "body"), stream, FILES)]
        return self.run(self.service.publish_many(documents))

    def log(self, name: str) -> list[tuple[str, str | None]]:
        self.run(self.service.write_batches())
        self.run(self.service.match_waiting())
        found = self.service.store.notifications(limit=100_000)
        return [(each.document_id, each.result) for _, each in found if each.subscription_id == name]

    def received(self, name: str) -> list[str]:
        return [document_id for document_id, _ in self.log(name)]


@pytest.fixture
def driver(tmp_path: Path) -> Iterator[Driver]:
    with asyncio.Runner() as runner:
        made = Driver(tmp_path, runner)
        yield made
        made.run(made.service.close())


@pytest.fixture
def service(tmp_path: Path, store_file: Path) -> Service:
    """The service of `client`."""
    return make(tmp_path, streams=STREAMS)
