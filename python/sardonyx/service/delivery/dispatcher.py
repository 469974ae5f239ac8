"""Delivery: a worker for each endpoint, and the book in which they write how far they are."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import asdict, replace
from datetime import datetime
from typing import Any

import aiohttp
import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.service import outgoing
from sardonyx.service.clock import Clock
from sardonyx.service.delivery.log import Entry, Log
from sardonyx.service.delivery.webhooks import Answer, Message, Sender
from sardonyx.service.delivery.worker import Progress, Tell, Worker
from sardonyx.store import Store, tables

__all__ = ["Dispatcher", "moved"]

_WRITE_SECONDS = 0.1
"""After a crash, what was delivered in this time is delivered again."""
_REPAIR_SECONDS = 5.0
_log = logging.getLogger("sardonyx")
_endpoint = tables.endpoint.c


class _Book:
    """Collects what workers did, and writes it together."""

    def __init__(self, store: Store, on_answer: Callable[[Answer], None]) -> None:
        self._store = store
        self._on_answer = on_answer
        self._progress: dict[str, Progress] = {}
        self._attempts: list[dict[str, Any]] = []
        self._letters: list[dict[str, Any]] = []
        self._gaps: list[tuple[str, int]] = []
        self._news = asyncio.Event()
        self._writing = asyncio.Lock()
        self._is_closed = False

    def note(self, progress: Progress) -> None:
        """Keep how far delivery is."""
        self._progress[progress.endpoint_id] = replace(progress)
        self._news.set()

    def record(self, endpoint_id: str, message: Message, answer: Answer) -> None:
        """Keep a request and its answer."""
        self._on_answer(answer)
        self._attempts.append(
            {
                "endpoint": endpoint_id,
                "first_notification": message.first,
                "last_notification": message.last,
                "attempted_at": answer.started,
                "duration_ms": answer.duration.total_seconds() * 1000,
                "status": answer.status,
                "answer": answer.text,
            }
        )
        self._news.set()

    def told_gap(self, endpoint_id: str, up_to: int) -> None:
        """Keep that the endpoint knows of a gap."""
        self._gaps.append((endpoint_id, up_to))

    def give_up(self, endpoint_id: str, entry: Entry, answer: Answer) -> None:
        """Keep a notification that the endpoint refuses as a dead letter."""
        told = entry.notification
        self._letters.append(
            {
                "document": told.document,
                "subscription_id": told.subscription_id,
                "kind": "refused_by_endpoint",
                "message": f"the endpoint {endpoint_id} refuses the notification, and takes later ones: {answer}",
                "document_id": told.document_id,
                "stream": told.stream,
                "endpoint": endpoint_id,
                "notification": told.number,
            }
        )
        self._news.set()

    async def run(self) -> None:
        """Write what there is from time to time, until it is closed."""
        while not self._is_closed:
            await self._news.wait()
            await asyncio.sleep(_WRITE_SECONDS)
            try:
                await self.write()
            except Exception:  # noqa: BLE001  it is tried again, and logged
                _log.exception("delivery goes on, but how far it is cannot be written")
                await asyncio.sleep(_REPAIR_SECONDS)

    def close(self) -> None:
        """Let `run` end when it has written."""
        self._is_closed = True
        self._news.set()

    async def write(self) -> None:
        """Write what there is; after an error it is kept for the next time."""
        async with self._writing:
            self._news.clear()
            progress, attempts, letters, gaps = self._progress, self._attempts, self._letters, self._gaps
            self._progress, self._attempts, self._letters, self._gaps = {}, [], [], []
            try:
                await asyncio.to_thread(self._write, list(progress.values()), attempts, letters, gaps)
            except BaseException:
                self._gaps[:0] = gaps
                self._progress = {**progress, **self._progress}
                self._attempts[:0], self._letters[:0] = attempts, letters
                self._news.set()
                raise

    def _write(
        self,
        progress: list[Progress],
        attempts: list[dict[str, Any]],
        letters: list[dict[str, Any]],
        gaps: list[tuple[str, int]],
    ) -> None:
        if not (progress or attempts or letters or gaps):
            return
        with self._store.writing() as connection:
            if progress:
                # Deleting old documents makes gaps, perhaps at this moment.
                own = [name for name in asdict(progress[0]) if name not in ("endpoint_id", "gap_up_to")]
                given = [{"name": each.endpoint_id, **{name: getattr(each, name) for name in own}} for each in progress]
                known = _endpoint.endpoint_id == sa.bindparam("name")
                connection.execute(sa.update(tables.endpoint).where(known), given)
            for name, up_to in gaps:
                known = (_endpoint.endpoint_id == name) & (_endpoint.gap_up_to == up_to)
                connection.execute(sa.update(tables.endpoint).where(known).values(gap_up_to=None))
            if attempts:
                connection.execute(sa.insert(tables.attempt), attempts)
            if letters:
                existing = sa.select(tables.document.c.number).where(
                    tables.document.c.number.in_({letter["document"] for letter in letters} - {None})
                )
                there = set(connection.scalars(existing))
                kept = [
                    {**each, "document": each["document"] if each["document"] in there else None} for each in letters
                ]
                connection.execute(sa.insert(tables.dead_letter), kept)


class Dispatcher:
    """Delivers the log to all endpoints; each has a worker of its own, so none waits for another."""

    def __init__(
        self, store: Store, log: Log, clock: Clock, networks: outgoing.Networks, tell: Tell,
        on_answer: Callable[[Answer], None],
    ) -> None:  # fmt: skip
        self._store = store
        self._log = log
        self._clock = clock
        self._networks = networks
        self._tell = tell
        self._book = _Book(store, on_answer)
        self._client: aiohttp.ClientSession | None = None
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._changing = asyncio.Lock()
        self._writer: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start a worker for each endpoint."""
        self._client = outgoing.client(self._networks)
        self._writer = asyncio.create_task(self._book.run())
        for row in await asyncio.to_thread(self._rows, None):
            self._start(row.endpoint_id, row)

    async def stop(self) -> None:
        """Stop all workers; what they were sending is sent again at the next start."""
        for worker in self._workers.values():
            worker.cancel()
        await asyncio.gather(*self._workers.values(), return_exceptions=True)
        self._workers.clear()
        client, self._client = self._client, None
        if client is not None and self._writer is not None:
            await client.close()
            self._book.close()
            await self._writer
            await self._book.write()

    async def change(self, endpoint_id: str, change: Callable[[sa.Connection], None]) -> None:
        """Change an endpoint in the store while nothing is delivered to it, and go on as the store then says."""
        async with self._changing:
            worker = self._workers.pop(endpoint_id, None)
            if worker is not None:
                worker.cancel()
                await asyncio.gather(worker, return_exceptions=True)
            try:
                if self._client is not None:
                    await self._book.write()
                await asyncio.to_thread(self._change, change)
            finally:
                if self._client is not None:
                    self._start(endpoint_id)

    async def test(self, endpoint_id: str) -> Answer:
        """Send a message of the type `test`, and return the answer. Raises `SettingsError` for an unknown endpoint."""
        rows = await asyncio.to_thread(self._rows, endpoint_id)
        if not rows or self._client is None:
            raise SettingsError(f"there is no endpoint {endpoint_id!r}")
        now = self._clock.now()
        message = Message.saying("test", f"test-{endpoint_id}-{now.timestamp():.6f}", now)
        return await Sender(self._client, self._clock).post(rows[0].url, _keys(rows[0]), message)

    def _change(self, change: Callable[[sa.Connection], None]) -> None:
        with self._store.writing() as connection:
            change(connection)

    def _rows(self, endpoint_id: str | None) -> list[Any]:
        asked = sa.select(tables.endpoint)
        with self._store.reading() as connection:
            return list(
                connection.execute(asked if endpoint_id is None else asked.where(_endpoint.endpoint_id == endpoint_id))
            )

    def _start(self, endpoint_id: str, row: Any = None) -> None:
        self._workers[endpoint_id] = asyncio.create_task(self._deliver(endpoint_id, row))

    async def _deliver(self, endpoint_id: str, row: Any) -> None:
        """Deliver to an endpoint; without its `row` as the store has it."""
        assert self._client is not None
        sender = Sender(self._client, self._clock)
        progress: Progress | None = None
        while True:
            try:
                if row is None:
                    rows = await asyncio.to_thread(self._rows, endpoint_id)
                    if not rows:
                        return
                    row = rows[0]
                progress = progress or _progress(row)
                await Worker(
                    progress, row.url, _keys(row), self._log, sender, self._clock, self._book, self._tell
                ).run()
            except Exception:  # noqa: BLE001  it is logged
                # Whatever it is, it must not end delivery.
                _log.exception("delivery to the endpoint %s was interrupted, and starts again", endpoint_id)
                await asyncio.sleep(_REPAIR_SECONDS)
            else:
                return


def _progress(row: Any) -> Progress:
    return Progress(*(getattr(row, name) for name in Progress.__dataclass_fields__))


def _keys(row: Any) -> tuple[str, ...]:
    return (row.secret, *([row.former_secret] if row.former_secret else []))


def moved(endpoint_id: str, after: int, now: datetime) -> Callable[[sa.Connection], None]:
    """The change that lets delivery go on behind a place in the log, and ends a pause."""

    def change(connection: sa.Connection) -> None:
        start = dict.fromkeys(("tried_up_to", "failing_since", "due_at", "paused_at", "paused_reason"))
        values = {**start, "attempts": 0, "cursor": after, "changed_at": now}
        connection.execute(sa.update(tables.endpoint).where(_endpoint.endpoint_id == endpoint_id).values(values))

    return change
