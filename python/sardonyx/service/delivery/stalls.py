"""`Stalls`: notices when delivery is stuck because its statements on the store hang or keep failing."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from typing import NamedTuple, ParamSpec, TypeVar

__all__ = ["SAVING_CURSORS", "Stall", "Stalls"]

_P = ParamSpec("_P")
_T = TypeVar("_T")

SAVING_CURSORS = "saving the cursors"
"""The only step without which delivery goes on. A takeover would then repeat all that was delivered meanwhile."""
_RETRY_SECONDS = 15.0
"""A failure that is not repeated within this time is over, as when its endpoint was deleted."""


class Stall(NamedTuple):
    """A step of delivery that has not succeeded for some time."""

    step: str
    seconds: float
    is_failing: bool

    def __str__(self) -> str:
        return f"{self.step} has {'been failing' if self.is_failing else 'waited'} for {self.seconds:.0f} s"


class Stalls:
    """Times the steps in which delivery uses the store. Thread-safe. Waiting for an endpoint is not a stall."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self.limit_seconds = 30.0
        """From this duration on a step is stuck. A dead connection to PostgreSQL is replaced well within it."""
        self._now = now
        self._changing = threading.Lock()
        self._running: dict[object, tuple[str, float]] = {}
        self._failing: dict[str, tuple[float, float]] = {}
        """By step, when its first failed attempt began, and when its last one ended."""

    async def run(self, step: str, work: Callable[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        """As `asyncio.to_thread`. `step` is shown without authentication, so it must hold no id."""
        call = object()
        with self._changing:
            began = self._failing_since(step, now := self._now())
            self._running[call] = (step, now if began is None else began)
        try:
            result = await asyncio.to_thread(work, *args, **kwargs)
        except Exception:
            with self._changing:
                self._failing[step] = (self._running[call][1], self._now())
            raise
        else:
            with self._changing:
                self._failing.pop(step, None)
            return result
        finally:
            with self._changing:
                del self._running[call]

    def reason(self) -> str | None:
        """Why delivery is stuck; None if it is not."""
        stall = next((each for each in self.stuck() if each.step != SAVING_CURSORS), None)
        return None if stall is None else f"delivery is stuck on the store: {stall}"

    def stuck(self) -> list[Stall]:
        """The steps that have been running or failing for `limit_seconds`, the longest first."""
        with self._changing:
            now = self._now()
            failing = {step: since for step in self._failing if (since := self._failing_since(step, now)) is not None}
            steps = [*self._running.values(), *failing.items()]
        stalls = (Stall(step, now - since, step in failing) for step, since in steps)
        return sorted((each for each in stalls if each.seconds >= self.limit_seconds), key=lambda each: -each.seconds)

    def _failing_since(self, step: str, now: float) -> float | None:
        first, last = self._failing.get(step, (None, now))
        return first if now - last <= _RETRY_SECONDS else None
