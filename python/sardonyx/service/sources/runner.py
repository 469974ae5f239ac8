"""`Runner`: the loop of one source: read, publish, acknowledge, and wait."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import aclosing, nullcontext
from datetime import timedelta

from sardonyx.inputs.feeds.links import mask_tokens
from sardonyx.inputs.feeds.repair import FORBIDDEN_CHARACTERS
from sardonyx.service.contracts.backoff import Backoff
from sardonyx.service.contracts.sources import Batch, Source, SourceError
from sardonyx.service.publishing.publisher import BusyError
from sardonyx.service.sources.context import Context, Shared
from sardonyx.service.sources.health import Health
from sardonyx.service.sources.memory import Memory

__all__ = ["Runner", "printable"]

_logger = logging.getLogger("sardonyx")
_RECONNECTING = Backoff(1, 10, is_linear=True)
_BUSY = Backoff(0.05, 1)
_REPORT_SECONDS = 10.0
"""The interval at which the state of a working pushed source is saved."""
_NEXT_REPORT = timedelta(minutes=1)


def printable(text: str, characters: int = 1000) -> str:
    """A source's text as the store and the console may hold it: short, and without tokens or control characters."""
    return FORBIDDEN_CHARACTERS.sub("\ufffd", mask_tokens(text)[:characters])


class Runner:
    """Runs one source. No error of the source or the store ends it, or reaches another source. For one event loop."""

    def __init__(
        self,
        shared: Shared,
        name: str,
        stream: str,
        make: Callable[[Context], Source],
        peer: str,
        poll_seconds: float | None = None,
        workers: asyncio.Semaphore | None = None,
    ) -> None:
        """`name` and `stream` are its key in the store. `peer` and `poll_seconds` are those of `SourceSettings`."""
        self.name, self.stream, self.peer = name, stream, peer
        self.health = Health(name, stream, shared.clock, is_pushed=poll_seconds is None)
        self.memory: Memory | None = None
        self._shared, self._make, self._poll_seconds = shared, make, poll_seconds
        self._workers = workers or nullcontext()
        self._source: Source | None = None
        self._report_at = 0.0

    async def run(self) -> None:
        """Follow the source until this is cancelled, and close it."""
        try:
            wait = await self.open()
            while self._source is None:
                await asyncio.sleep(wait)
                wait = await self.open()
            while True:
                await asyncio.sleep(max(wait, self._source.delay_seconds))
                began = time.monotonic()
                wait = await self.read()
                if not self.health.failures:
                    # Counted from the start of a poll: feeds that finish together after a backlog stay spread out.
                    wait -= (time.monotonic() - began) % wait
        except Exception:
            _logger.exception("%s breaks the contract of sources, and is not read until a restart", self.health.name)
            await self._report(self._present(), "its connector is faulty; see the log", _NEXT_REPORT, is_partial=False)
        finally:
            await self._close()

    async def open(self) -> float:
        """Load what the store remembers, and make the source. Returns the seconds until it is read, or tried again."""
        shared = self._shared
        try:
            async with self._workers:
                memory = await asyncio.to_thread(Memory, shared.store, shared.clock, self.name, self.stream)
            self.memory = memory
            self._source = self._make(Context(shared, memory, self._workers))
        except Exception as error:  # noqa: BLE001  it is shown, and must not end the source
            return await self._fail(error, {})
        if self._poll_seconds is None or not memory.failures or memory.due_at is None:
            return 0
        # A restart is no reason to bother a server that is in trouble. If the clock was set back meanwhile, this
        # waits no longer than was meant.
        now = shared.clock.now()
        return max((memory.due_at - max(now, memory.checked_at or now)).total_seconds(), 0)

    async def read(self) -> float:
        """Publish one poll, or pushed batches until an error. Returns the seconds until the next call. After `open`."""
        source, problem = self._source, None
        assert source is not None
        marks: dict[str, str] = {}
        try:
            async with aclosing(source.batches()) as batches:
                async for batch in batches:
                    await self._publish(source, batch)
                    marks |= batch.marks
                    await source.acknowledge(batch)
                    problem = batch.problem or problem
                    if self._poll_seconds is None:
                        await self._note_working(marks, problem)
                        marks, problem = {}, None
                    await asyncio.sleep(0)  # a source that never waits must not hold up the service
        except (Exception, asyncio.CancelledError) as error:
            # Client libraries cancel their own futures when a connection is lost.
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise asyncio.CancelledError from error
            return await self._fail(error, marks)
        if self._poll_seconds is None:
            return await self._fail(SourceError("the connection has ended"), marks)
        await self._report(marks, problem, timedelta(seconds=self._poll_seconds), is_partial=True)
        return self._poll_seconds

    async def _publish(self, source: Source, batch: Batch) -> None:
        """While the service is busy, the batch waits, and the source is asked for nothing more."""
        duplicates = attempts = 0
        while batch.messages:
            try:
                async with self._workers:
                    duplicates = await self._shared.intake.publish(
                        batch.messages, self.stream or None, batch.policy, before=batch.before_commit
                    )
            except BusyError:
                attempts += 1
                await asyncio.sleep(_BUSY.seconds(attempts))
            else:
                duplicates = 0 if attempts else duplicates  # an earlier attempt may have stored some
                break
        if source.duplicates_advice is not None:
            self.health.note_duplicates(duplicates, source.duplicates_advice)

    async def _note_working(self, marks: dict[str, str], problem: str | None) -> None:
        if marks or problem or self.health.is_disconnected or time.monotonic() >= self._report_at:
            self._report_at = time.monotonic() + _REPORT_SECONDS
            await self._report(self._present() | marks, problem, _NEXT_REPORT, is_partial=True)

    async def _fail(self, error: BaseException, marks: dict[str, str]) -> float:
        """Report an error, and keep the marks of what was committed before it. Returns the backoff."""
        source, memory = self._source, self.memory
        reason = None if source is None else source.explain(error)
        if reason is None and not self.health.failures:
            _logger.error("reading %s failed", self.health.name, exc_info=error)
        # The backoff of a polled source goes on after a restart.
        failures = self.health.failures if memory is None or self._poll_seconds is None else memory.failures
        default = _RECONNECTING if self._poll_seconds is None else Backoff(self._poll_seconds)
        backoff = default if source is None else source.backoff or default
        asked = error.retry_after if isinstance(error, SourceError) else None
        wait = asked or timedelta(seconds=backoff.seconds(failures + 1))
        reason = reason or f"{type(error).__name__}: {getattr(error, 'orig', error)}"
        await self._report(self._present() | marks, reason, wait, is_partial=False)
        return wait.total_seconds()

    def _present(self) -> dict[str, str]:
        return {} if self.memory is None else self.memory.present

    async def _report(self, marks: dict[str, str], error: str | None, wait: timedelta, *, is_partial: bool) -> None:
        error = error and printable(error)
        self.health.note(error, is_partial=is_partial)
        try:
            if self.memory is not None:
                async with self._workers:
                    await asyncio.to_thread(self.memory.keep, marks, error, wait, is_partial=is_partial)
        except Exception as failure:  # noqa: BLE001  the store may be what failed
            _logger.warning("the state of %s cannot be saved: %s", self.health.name, getattr(failure, "orig", failure))

    async def _close(self) -> None:
        try:
            if self._source is not None:
                await self._source.close()
        except Exception:
            _logger.exception("closing %s failed", self.health.name)
