"""`Dispatcher`: runs a worker for each endpoint."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.channels import Channels, Sender, may_receive
from sardonyx.service.delivery.health import Health
from sardonyx.service.delivery.holding import Holding
from sardonyx.service.delivery.journal import Journal
from sardonyx.service.delivery.log import Log
from sardonyx.service.delivery.starts import StartQueue
from sardonyx.service.delivery.worker import Tell, Worker
from sardonyx.service.schedules import Schedule
from sardonyx.store import Store
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.service.channels import end_backoff
from sardonyx.store.service.delivery import endpoints
from sardonyx.store.service.delivery.endpoints import Progress
from sardonyx.system.backoff import Backoff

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
        self._journal = Journal(store, on_attempt, log.stalls, log.failures)
        self._health = Health(clock)
        self._is_running = False
        self._workers: dict[str, Worker] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        """By endpoint, the task of a worker that has something to do, or the one that will make its worker."""
        self._starts = StartQueue(channels.context.settings.webhooks.concurrency, self._run)
        self._release = self._starts.release
        self._sending: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By endpoint, the lock that its worker holds while a message is on its way."""
        self._changing = asyncio.Lock()
        self._writer: asyncio.Task[None] | None = None
        self._loop_thread: int | None = None

    async def start(self) -> None:
        """Start a worker for each endpoint."""
        self._is_running = True
        self._loop_thread = threading.get_ident()
        self._writer = asyncio.create_task(self._journal.run())
        self._log.on_rewind = self._rewind
        await self._start_workers()

    async def _start_workers(self) -> None:
        end = self._log.end
        for row in await asyncio.to_thread(endpoints.load, self._store):
            if self._is_running:
                self._start(row, 0 if row.has_backlog else end)

    async def _stop_workers(self, endpoint_ids: Iterable[str] | None = None) -> None:
        """Stop the workers of some endpoints, or all."""
        if endpoint_ids is None:
            self._starts.clear()
            endpoint_ids = {*self._workers, *self._tasks}
        if tasks := [task for task in map(self._cancel, endpoint_ids) if task is not None]:
            await asyncio.gather(*tasks, return_exceptions=True)

    def _cancel(self, endpoint_id: str) -> asyncio.Task[None] | None:
        """Let an endpoint's worker do nothing more; returns its task, which is about to end."""
        worker, task = self._workers.pop(endpoint_id, None), self._tasks.pop(endpoint_id, None)
        if task is not None:
            task.cancel()
            self._release(endpoint_id)
        if worker is not None and task is not None:
            task.add_done_callback(lambda _: worker.close())
        elif worker is not None:
            worker.close()
        return task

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
        self._starts.clear()
        busy = self._busy(self._tasks)
        idle = [task for name in self._tasks.keys() - busy if (task := self._cancel(name))]
        await asyncio.gather(*idle, *map(self._stop_after_answer, busy), return_exceptions=True)
        await self._stop_workers()
        await self._channels.close()
        if was_running and self._writer is not None:
            self._journal.close()
            await self._writer
            await self._journal.write()

    def _busy(self, endpoint_ids: Iterable[str]) -> set[str]:
        """Those of some endpoints to which a message is on its way."""
        return {name for name in endpoint_ids if (sending := self._sending.get(name)) and sending.locked()}

    async def _stop_after_answer(self, endpoint_id: str) -> None:
        async with self._between_messages([endpoint_id], _STOP_WAIT_SECONDS):
            await self._stop_workers([endpoint_id])

    @asynccontextmanager
    async def _between_messages(self, endpoint_ids: Collection[str], seconds: float) -> AsyncIterator[None]:
        """Wait until no message is on its way to some endpoints, and start none during the block.

        Cancelling a worker does not recall its message, so the next worker would send that message again.
        """
        held: list[asyncio.Lock] = []

        async def hold(endpoint_id: str, sending: asyncio.Lock) -> None:
            try:
                async with asyncio.timeout(seconds):
                    await sending.acquire()
                    held.append(sending)
            except TimeoutError:
                _log.warning("no answer from the endpoint %s in %g s; it may get a message twice", endpoint_id, seconds)

        try:
            # Only a worker that has a task can be sending; the lock of any other is free, or about to be.
            waiting = []
            for name in endpoint_ids:
                sending = self._sending.setdefault(name, asyncio.Lock())
                if sending.locked() or name in self._tasks:
                    waiting.append((name, sending))
                else:
                    await sending.acquire()
                    held.append(sending)
            await asyncio.gather(*(hold(*each) for each in waiting))
            yield
        finally:
            for sending in held:
                sending.release()

    async def change(self, endpoint_id: str, write: Callable[..., object] | None = None, **values: Any) -> None:
        """Stop an endpoint's worker, call `write(store, endpoint_id, **values)`, and restart it from the store."""
        await self.change_many(
            [endpoint_id], lambda store, _: None if write is None else write(store, endpoint_id, **values)
        )

    async def change_many(self, endpoint_ids: Sequence[str], write: Callable[[Store, Sequence[str]], object]) -> None:
        """As `change`. `write` gets the ids in up to two parts, so that idle endpoints wait for no answer."""
        busy = self._busy(endpoint_ids)
        for names in filter(None, ([name for name in endpoint_ids if name not in busy], sorted(busy))):
            # In this order, so that a slow endpoint does not delay changes of the others.
            async with self._between_messages(names, _CHANGE_WAIT_SECONDS), self._changing:
                await self._restart(names, partial(write, self._store, names))

    def while_stopped[Result](self, endpoint_ids: Sequence[str], write: Callable[[], Result]) -> Result:
        """Call `write` while the workers of all these endpoints are stopped. It blocks, and waits for the event loop.

        So call it neither on the loop's thread nor in its default executor.
        """
        if not endpoint_ids or not self._is_running or self._writer is None:
            return write()
        if threading.get_ident() == self._loop_thread:
            raise RuntimeError("the event loop cannot wait for its own workers; make this edit in another thread")
        results: list[Result] = []

        async def restart() -> None:
            async with self._between_messages(endpoint_ids, _CHANGE_WAIT_SECONDS), self._changing:
                await self._restart(endpoint_ids, lambda: results.append(write()))
            self._log.look()

        asyncio.run_coroutine_threadsafe(restart(), self._writer.get_loop()).result()
        return results[0]

    async def _restart(self, endpoint_ids: Sequence[str], write: Callable[[], object]) -> None:
        """Stop some workers, save what they did, call `write` on a thread, and start them as the store has them."""

        def write_and_load() -> list[Any] | None:
            write()
            try:
                return endpoints.named(self._store, endpoint_ids)
            except DATABASE_ERRORS:
                return None  # the change is made all the same

        rows, end = None, 0
        try:
            await self._stop_workers(endpoint_ids)
            if self._is_running:
                await self._journal.write()
            end = self._log.end
            rows = await asyncio.to_thread(write_and_load)
        finally:
            if self._is_running and rows is not None:
                self._start_loaded(endpoint_ids, rows, end)
            elif self._is_running:
                for name in endpoint_ids:
                    self._spawn(name, self._load(name))

    async def retry_now(self, channel: str) -> None:
        """End the backoff of a channel's failing endpoints, after the channel has changed."""
        async with self._changing:
            if not self._is_running:
                return
            await self._journal.write()
            rows = await asyncio.to_thread(endpoints.load, self._store, channel=channel)
            names = {row.endpoint_id for row in rows if row.due_at is not None}
            await self._restart(list(names - self._busy(names)), partial(end_backoff, self._store, channel))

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

    def _start_loaded(self, endpoint_ids: Iterable[str], rows: Sequence[Any], end: int) -> None:
        """Start the workers of those endpoints that have rows, which were read when the log had reached `end`."""
        for name in set(endpoint_ids).difference(row.endpoint_id for row in rows):
            self._health.forget(name)
        for row in rows:
            self._start(row, 0 if row.has_backlog else end)

    def _start(self, row: Any, empty_up_to: int, progress: Progress | None = None) -> None:
        """Make the worker of an endpoint, given as its row. Up to `empty_up_to` the log has nothing for it."""
        if not may_receive(row):
            return
        name, progress = row.endpoint_id, progress or _progress(row)
        try:
            holding = Holding(Schedule.of_row(row), progress, self._store, self._log, self._clock, self._journal)
            worker = Worker(
                progress, self._log, Sender(self._channels, row), self._clock, self._journal, self._health, self._tell,
                self._sending.setdefault(name, asyncio.Lock()), holding, empty_up_to, self._release,
            )  # fmt: skip
        except Exception as error:  # noqa: BLE001  it is logged
            self._repair(row, progress, error)
        else:
            self._workers[name] = worker
            worker.when_due(partial(self._wake, name))

    def _wake(self, endpoint_id: str) -> None:
        """A worker has something to do."""
        if (worker := self._workers.get(endpoint_id)) is None or (host := worker.sender.queue) is None:
            self._run(endpoint_id)
        else:
            self._starts.add(endpoint_id, host)

    def _run(self, endpoint_id: str) -> bool:
        """Give a worker its task; False if there is no need, as after a change while it waited for that."""
        worker = self._workers.get(endpoint_id)
        if worker is None or endpoint_id in self._tasks or not self._is_running or self._log.is_closed:
            return False
        self._spawn(endpoint_id, self._deliver(endpoint_id, worker))
        return True

    def _spawn(self, endpoint_id: str, work: Coroutine[Any, Any, None]) -> None:
        self._tasks[endpoint_id] = asyncio.create_task(work)

    async def _deliver(self, endpoint_id: str, worker: Worker) -> None:
        try:
            await worker.run()
        except Exception as error:  # noqa: BLE001  it is logged
            # Whatever it is, it must not end delivery.
            if self._workers.get(endpoint_id) is worker:
                self._workers.pop(endpoint_id).close()
                self._repair(worker.sender.row, worker.progress, error)
                self._release(endpoint_id)
        else:
            if self._workers.get(endpoint_id) is worker:
                del self._tasks[endpoint_id]
                self._release(endpoint_id)
                worker.when_due(partial(self._wake, endpoint_id))

    def _repair(self, row: Any, progress: Progress, error: Exception) -> None:
        """Log a worker's error, and make a new worker soon."""

        async def start_again() -> None:
            await asyncio.sleep(_REPAIR.seconds())
            del self._tasks[row.endpoint_id]
            self._start(row, 0, progress)

        self._log.failures.report(error, f"delivery to the endpoint {row.endpoint_id} was interrupted; restarting")
        self._spawn(row.endpoint_id, start_again())

    async def _load(self, endpoint_id: str) -> None:
        """Start an endpoint's worker as soon as the store answers."""
        while True:
            try:
                rows = await self._log.stalls.run("loading an endpoint", endpoints.named, self._store, [endpoint_id])
            except Exception as error:  # noqa: BLE001  it is logged
                self._log.failures.report(error, f"delivery to the endpoint {endpoint_id} was interrupted; restarting")
                await asyncio.sleep(_REPAIR.seconds())
            else:
                del self._tasks[endpoint_id]
                self._start_loaded([endpoint_id], rows, 0)
                return


def _progress(row: Any) -> Progress:
    return Progress(*(getattr(row, name) for name in Progress.__dataclass_fields__))
