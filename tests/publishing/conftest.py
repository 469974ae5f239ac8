"""A service on PostgreSQL with writers beside it, driven synchronously."""

import asyncio
import itertools
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg
import pytest

from sardonyx import Subscription
from sardonyx.inputs.messages import Message
from sardonyx.publishing.identity import content_id
from sardonyx.publishing.writer import PipelinePublisher, Written, open_store
from sardonyx.service.accounts import tenants
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant
from tests.service.conftest import make

STREAMS = {"cap": {"profile": "cap"}, "shop": {}, "bills": {"profile": "ubl"}}
Payload = str | bytes | Message


def messages(*payloads: Payload) -> list[Message]:
    """A payload is named by its hash, so that it has the same name when it is sent again."""
    return [
        it if isinstance(it, Message) else Message(it.encode() if isinstance(it, str) else it, content_id(it))
        for it in payloads
    ]


class Executor:
    """A writer with its own connections."""

    def __init__(self, writer: PipelinePublisher) -> None:
        self.writer = writer

    def send(self, *payloads: Payload, stream: str = "cap", **options: Any) -> Written:
        return self.writer.publish(messages(*payloads), stream, source="pipeline", **options)


class Rig:
    """Nothing runs in the background."""

    def __init__(self, folder: Path, url: str | None, runner: asyncio.Runner, stack: ExitStack, **more: Any) -> None:
        self.folder, self.url, self.run, self._stack = folder, url, runner.run, stack
        self.service = make(folder, store=url, streams=STREAMS, **more)
        stack.callback(lambda: runner.run(self.service.close()))
        self.threads = stack.enter_context(ThreadPoolExecutor(4))

    def executor(self) -> Executor:
        store = self._stack.enter_context(open_store(self.url))
        return Executor(PipelinePublisher(self.service.settings.publishing, store, self.folder / "index"))

    def tenant(self, name: str, streams: tuple[str, ...] = ("cap", "shop"), **quotas: Any) -> Any:
        return self.run(tenants.put(self.service, Tenant(name, streams, quotas=quotas)))

    def subscribe(
        self, name: str, query: str, stream: str = "cap", language: str = "xpath", owner: Any = None, **options: Any
    ) -> None:
        delay = options.pop("delay", None)
        subscription = Subscription(name, query, language, stream=None if language == "xscl" else stream)
        (owner or self.service).register(subscription, Delivery(**options), delay)

    def send(self, *payloads: Payload, stream: str = "cap") -> None:
        """Publish as a source of the service does."""
        intake = self.service.intake
        self.run(intake.publish(messages(*payloads), stream, decoder=intake.decoder("source", None, None)))

    def log(self) -> dict[str, list[tuple[str, str, str | None]]]:
        self.run(self.service.write_batches())
        self.run(self.service.match_waiting())
        found: dict[str, list[tuple[str, str, str | None]]] = {}
        for _, each in self.service.store.notifications(limit=100_000):
            found.setdefault(each.subscription_id, []).append((each.document_id, each.notification_id, each.result))
        return found

    def received(self, name: str) -> list[str]:
        return [each[0] for each in self.log().get(name, ())]

    def column(self, query: str) -> list[Any]:
        with self.service.store.reading() as connection:
            return list(connection.exec_driver_sql(query).scalars())

    def meanwhile(self, work: Callable[[], object]) -> tuple[Callable[..., None], Callable[[], Any]]:
        """An `on_stored` that holds its first transaction open until some work has ended or waits for a lock.

        The second function gives the result of that work.
        """
        started = []

        def hold(*_: object) -> None:
            if not started:
                started.append(self.threads.submit(work))
                with psycopg.connect(self.url, autocommit=True) as watcher:
                    waits = (
                        "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
                    )
                    while not started[0].done() and not watcher.execute(waits).rowcount:
                        watcher.execute("SELECT pg_sleep(0.01)")

        return hold, lambda: started[0].result(60)


@pytest.fixture
def make_rig(tmp_path: Path) -> Iterator[Callable[..., Rig]]:
    numbers = itertools.count()
    with asyncio.Runner() as runner, ExitStack() as stack:
        yield lambda url, **more: Rig(tmp_path / str(next(numbers)), url, runner, stack, **more)


@pytest.fixture
def rig(store_database: str, make_rig: Callable[..., Rig]) -> Rig:
    return make_rig(store_database)
