"""`Supervised`: calls a transport so that nothing it does can stop other endpoints, and `Attempt`: the result."""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, cast, get_args

from sardonyx.service.clock import Clock
from sardonyx.service.contracts.transports import Outcome, OutgoingMessage, Transport, Verdict
from sardonyx.system.threads import OwnThreads, in_daemon_thread

__all__ = ["Attempt", "Supervised"]

_THREADS = 8
"""Calls of one channel's blocking transport at a time."""
_CLOSE_SECONDS = 5.0
_LOG_SECONDS = 60.0
_LONGEST_WAIT = timedelta(days=1)
_TEXT_CHARACTERS = 4096
_VERDICTS = get_args(Verdict)
_log = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class Attempt:
    """A message that was sent, with its outcome, as the table `attempt` keeps it."""

    outcome: Outcome
    first: int
    """The number of the first notification in it; for a gap the number of the last lost one, and otherwise 0."""
    last: int
    started: datetime
    duration: timedelta
    status: int | None
    """The status that is shown; None if there was no response."""
    text: str

    @classmethod
    def of(cls, message: OutgoingMessage, outcome: Outcome, started: datetime, seconds: float = 0) -> Attempt:
        """The attempt of a call that took some `seconds`. Raises `TypeError` or `ValueError` for an invalid outcome."""
        if not isinstance(outcome, Outcome) or outcome.verdict not in _VERDICTS:
            raise TypeError(f"send must return an Outcome whose verdict is one of {', '.join(_VERDICTS)}")
        # No database would take a NUL or half a surrogate pair, and the cursors of all endpoints are saved together.
        text = str(outcome.text)[:_TEXT_CHARACTERS].encode("utf-8", "replace").decode().replace("\0", "\ufffd")
        if outcome.wait is not None or text != outcome.text:
            wait = None if outcome.wait is None else min(max(outcome.wait, timedelta()), _LONGEST_WAIT)
            outcome = replace(outcome, text=text, wait=wait)
        status = outcome.status
        if status is not None and not 0 <= (status := int(status)) < 2**31:
            raise ValueError(f"{status} is not a status")
        if status is None and outcome.is_accepted:
            status = 200
        if outcome.seconds is not None:
            started, seconds = started + timedelta(seconds=max(seconds - outcome.seconds, 0)), outcome.seconds
        sent = message.notifications[: outcome.count]
        first, last = (sent[0].number, sent[-1].number) if message.notifications else (message.up_to, message.up_to)
        if message.digest is not None and outcome.count is None:
            last = message.digest.last
        return cls(outcome, first, last, started, timedelta(seconds=seconds), status, text)

    @property
    def is_taken(self) -> bool:
        """Whether the endpoint has the message now."""
        return self.outcome.is_accepted

    def __str__(self) -> str:
        """Status and text in one line."""
        return str(self.outcome)


class Supervised:
    """The transport of one channel, or of all webhooks. For one event loop."""

    def __init__(self, name: str, transport: Transport, clock: Clock, *, is_inline: bool = False) -> None:
        """`is_inline` saves a task for each message, for an `async` transport that is known to behave and to end."""
        self.name, self.transport, self._clock = name, transport, clock
        self._is_inline = is_inline
        self._threads = asyncio.Semaphore(_THREADS)
        self._own_threads = OwnThreads(f"channel {name}")
        self._unfinished: dict[str, asyncio.Future[Any]] = {}
        """By endpoint, a call that still runs although nobody waits for it. A further one could overtake it."""
        self._log_at = float("-inf")

    async def send(self, message: OutgoingMessage) -> Attempt:
        """Send a message. An exception, an invalid result and a timeout all become a `retry`."""
        started, began, transport = self._clock.now(), time.monotonic(), self.transport
        try:
            if self._is_inline:
                outcome = await cast("Awaitable[Outcome]", transport.send(message))
            else:
                outcome = await self._call(
                    message.endpoint.endpoint_id, transport.timeout_seconds, transport.send, message
                )
            attempt = Attempt.of(message, outcome, started, time.monotonic() - began)
        except Exception as error:  # noqa: BLE001  it is logged
            self._warn(f"{type(error).__name__}: {error}", error)
            text = f"the connector raised {type(error).__name__}; the operator's log has the cause"
            return Attempt.of(message, Outcome("retry", text), started, time.monotonic() - began)
        if outcome.cause:
            self._warn(outcome.cause)
        return attempt

    async def close(self) -> None:
        """Let the transport disconnect; a failure is only logged."""
        try:
            if isinstance(late := await self._call("", _CLOSE_SECONDS, self.transport.close), Outcome):
                _log.warning("the channel %s was not closed: %s", self.name, late)
        except Exception:  # noqa: BLE001  it is logged
            _log.exception("the channel %s was not closed", self.name)

    def _warn(self, cause: str, error: Exception | None = None) -> None:
        if (now := time.monotonic()) >= self._log_at:
            self._log_at = now + _LOG_SECONDS
            _log.warning("the channel %s could not send a message: %s", self.name, cause, exc_info=error)

    async def _call(self, endpoint_id: str, seconds: float | None, work: Callable[..., Any], *arguments: Any) -> Any:
        """What `work` returns, or a `retry` after some seconds, even if `work` ignores its cancellation."""
        running: asyncio.Future[Any] | None = None
        try:
            async with asyncio.timeout(seconds):
                if earlier := self._unfinished.get(endpoint_id):
                    await asyncio.wait([earlier])
                if inspect.iscoroutinefunction(work):
                    running = self._start(work(*arguments))
                else:
                    await self._threads.acquire()
                    running = in_daemon_thread(f"channel {self.name}", self._threads, work, *arguments)
                    await asyncio.wait([running])
                    if inspect.isawaitable(result := running.result()):
                        running = self._start(result)
                await asyncio.wait([running])
        except TimeoutError:
            if running is None or not running.done():
                return Outcome("retry", f"no response within {seconds:g} s")
        finally:
            if running is not None and not running.done():
                self._abandon(endpoint_id, running)
        if running.cancelled():  # raising that here would end the endpoint's worker
            raise RuntimeError("the connector cancelled its own call")
        return running.result()

    def _start(self, call: Awaitable[Any]) -> asyncio.Future[Any]:
        with self._own_threads.used_by(self.transport):
            return asyncio.ensure_future(call)

    def _abandon(self, endpoint_id: str, running: asyncio.Future[Any]) -> None:
        def forget(_: object) -> None:
            if self._unfinished.get(endpoint_id) is running:
                del self._unfinished[endpoint_id]
            if not running.cancelled():
                running.exception()  # or asyncio would log that nobody has seen it

        self._unfinished[endpoint_id] = running
        running.add_done_callback(forget)
        if isinstance(running, asyncio.Task):
            running.cancel()
