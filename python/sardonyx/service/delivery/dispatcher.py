"""`Dispatcher`: runs a worker for each endpoint."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any
from weakref import WeakValueDictionary

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.backoff import Backoff
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.channels import Channels, Sender, may_receive
from sardonyx.service.delivery.health import Health
from sardonyx.service.delivery.holding import Holding
from sardonyx.service.delivery.journal import Journal
from sardonyx.service.delivery.log import Log
from sardonyx.service.delivery.worker import Tell, Worker
from sardonyx.service.schedules import Schedule
from sardonyx.store import Store
from sardonyx.store.channels import end_backoff
from sardonyx.store.delivery import endpoints
from sardonyx.store.delivery.endpoints import Progress

__all__ = ["Dispatcher"]

_REPAIR = Backoff(5)
_CHANGE_WAIT_SECONDS = 20.0
"""How long a change of an endpoint waits for the answer to a message; longer than a webhook's timeout."""
_STOP_WAIT_SECONDS = 2.0
"""How long stopping waits for such answers."""
_log = logging.getLogger("sardonyx")


class Dispatcher:
    """The supervisor of delivery: each endpoint has a worker of its own. It knows no kind of endpoint."""

    def __init__(
        self,
        store: Store,
        log: Log,
        clock: Clock,
        channels: Channels,
        tell: Tell,
        on_attempt: Callable[[Attempt], None],
    ) -> None:
        self._store = store
        self._log = log
        self._clock = clock
        self._tell = tell
        self._channels = channels
        self._journal = Journal(store, on_attempt, log.stalls)
        self._health = Health(clock)
        self._is_running = False
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._sending: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By endpoint, the lock that its worker holds while a message is on its way."""
        self._changing = asyncio.Lock()
        self._writer: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start a worker for each endpoint."""
        self._is_running = True
        self._writer = asyncio.create_task(self._journal.run())
        self._log.on_rewind = self._rewind
        await self._start_workers()

    async def _start_workers(self) -> None:
        end = self._log.end
        for row in await asyncio.to_thread(endpoints.load, self._store):
            if self._is_running:
                self._start(row.endpoint_id, row, 0 if row.has_backlog else end)

    async def _stop_workers(self) -> None:
        for worker in self._workers.values():
            worker.cancel()
        await asyncio.gather(*self._workers.values(), return_exceptions=True)
        self._workers.clear()

    async def _rewind(self, number: int) -> None:
        async with self._changing:
            if self._is_running:
                await self._stop_workers()
                await self._journal.write()
                await asyncio.to_thread(endpoints.rewind, self._store, number)
                await self._start_workers()

    async def stop(self) -> None:
        """Stop all workers; a message that gets no answer soon is sent again at the next start."""
        was_running, self._is_running = self._is_running, False
        busy = {name for name, sending in self._sending.items() if sending.locked()}
        for name in self._workers.keys() - busy:
            self._workers[name].cancel()
        await asyncio.gather(*map(self._stop_after_answer, busy))
        await self._stop_workers()
        await self._channels.close()
        if was_running and self._writer is not None:
            self._journal.close()
            await self._writer
            await self._journal.write()

    async def _stop_after_answer(self, endpoint_id: str) -> None:
        async with self._between_messages(endpoint_id, _STOP_WAIT_SECONDS):
            if worker := self._workers.get(endpoint_id):
                worker.cancel()

    @asynccontextmanager
    async def _between_messages(self, endpoint_id: str, seconds: float) -> AsyncIterator[None]:
        """Wait until no message is on its way to an endpoint, and start none during the block.

        Cancelling a worker does not recall its message, so the next worker would send that message again.
        """
        sending, is_held = self._sending.setdefault(endpoint_id, asyncio.Lock()), False
        try:
            async with asyncio.timeout(seconds):
                is_held = await sending.acquire()
        except TimeoutError:
            _log.warning("no answer from the endpoint %s in %g s; it may get a message twice", endpoint_id, seconds)
        try:
            yield
        finally:
            if is_held:
                sending.release()

    async def change(self, endpoint_id: str, write: Callable[..., None] | None = None, **values: Any) -> None:
        """Stop an endpoint's worker, call `write(store, endpoint_id, **values)`, and restart it from the store."""
        # In this order, so that a slow endpoint does not delay changes of the others.
        async with self._between_messages(endpoint_id, _CHANGE_WAIT_SECONDS), self._changing:
            worker = self._workers.pop(endpoint_id, None)
            if worker is not None:
                worker.cancel()
                await asyncio.gather(worker, return_exceptions=True)
            try:
                if self._is_running:
                    await self._journal.write()
                if write is not None:
                    await asyncio.to_thread(write, self._store, endpoint_id, **values)
            finally:
                if self._is_running:
                    self._start(endpoint_id)

    async def retry_now(self, channel: str) -> None:
        """End the backoff of a channel's failing endpoints, after the channel has changed."""
        async with self._changing:
            if not self._is_running:
                return
            await self._journal.write()
            rows = await asyncio.to_thread(endpoints.load, self._store, channel=channel)
            busy = {name for name, sending in self._sending.items() if sending.locked()}
            names = {row.endpoint_id for row in rows if row.due_at is not None} - busy
            stopped = {name: self._workers.pop(name) for name in names & self._workers.keys()}
            for worker in stopped.values():
                worker.cancel()
            try:
                await asyncio.gather(*stopped.values(), return_exceptions=True)
                await self._journal.write()
                await asyncio.to_thread(end_backoff, self._store, channel)
            finally:
                for name in stopped if self._is_running else ():
                    self._start(name)

    async def test(self, endpoint_id: str) -> Attempt:
        """Send a message of the type `test`. Raises `SettingsError` for an unknown endpoint."""
        rows = await asyncio.to_thread(endpoints.load, self._store, endpoint_id=endpoint_id)
        if not rows or not self._is_running:
            raise SettingsError(f"there is no endpoint {endpoint_id!r}")
        return await Sender(self._channels, rows[0]).send("test")

    async def ask_to_confirm(self, row: Any, link: str) -> Attempt:
        """Send a confirmation request to an endpoint, given as its row, and save the attempt."""
        attempt = await Sender(self._channels, row).send("confirmation", link=link)
        self._journal.record(row.endpoint_id, attempt)
        await self._journal.write()
        return attempt

    def _start(self, endpoint_id: str, row: Any = None, empty_up_to: int = 0) -> None:
        self._workers[endpoint_id] = asyncio.create_task(self._deliver(endpoint_id, row, empty_up_to))

    async def _deliver(self, endpoint_id: str, row: Any, empty_up_to: int) -> None:
        """Deliver to an endpoint; without its `row` as the store has it."""
        progress: Progress | None = None
        sending = self._sending.setdefault(endpoint_id, asyncio.Lock())
        while True:
            try:
                if row is None:
                    run = self._log.stalls.run
                    rows = await run("loading an endpoint", endpoints.load, self._store, endpoint_id=endpoint_id)
                    if not rows:
                        self._health.forget(endpoint_id)
                        return
                    row = rows[0]
                if not may_receive(row):
                    return
                progress, sender = progress or _progress(row), Sender(self._channels, row)
                holding = Holding(Schedule.of_row(row), progress, self._store, self._log, self._clock, self._journal)
                worker = Worker(
                    progress, self._log, sender, self._clock, self._journal, self._health, self._tell, sending, holding
                )
                await worker.run(empty_up_to)
            except Exception:  # noqa: BLE001  it is logged
                # Whatever it is, it must not end delivery.
                _log.exception("delivery to the endpoint %s was interrupted; restarting", endpoint_id)
                await asyncio.sleep(_REPAIR.seconds())
            else:
                return


def _progress(row: Any) -> Progress:
    return Progress(*(getattr(row, name) for name in Progress.__dataclass_fields__))
