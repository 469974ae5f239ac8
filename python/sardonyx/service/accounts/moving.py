"""`Mover`: lets the waiting notifications of edited subscriptions follow them to their new endpoints."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from itertools import batched
from typing import Any

from sardonyx.service.wiring import Stages
from sardonyx.store.service.delivery.redirecting import backlogged, redirect, redirect_delayed
from sardonyx.store.subscriptions import lock_subscriptions

__all__ = ["Mover", "on_new_thread"]

_PART_ROWS = 5_000


class _WorkerRunsError(Exception):
    """Rolls back a transaction that has to stop the workers of these endpoints first."""

    def __init__(self, endpoint_ids: set[str]) -> None:
        self.endpoint_ids = endpoint_ids


class Mover:
    """The `Follower` of one registration. Only with its worker stopped is the cursor of a former endpoint final.

    Most edits move nothing, so a transaction is first tried without stopping any worker.
    """

    def __init__(self, stages: Stages) -> None:
        self._stages = stages
        self._stopped: set[str] = set()
        self._moves: Mapping[str, str] = {}
        self._backlogged: Mapping[str, str] = {}
        self._committed: dict[str, str] = {}

    def run[Result](self, transaction: Callable[[], Result]) -> Result:
        """Run a transaction, and repeat it with the workers stopped that it needs."""
        self._stopped = set()
        while True:
            self._moves = {}
            self._backlogged = {}
            try:
                result = self._stages.delivery.while_stopped(sorted(self._stopped), transaction)
            except _WorkerRunsError as error:
                self._stopped |= error.endpoint_ids
            else:
                self._committed |= self._moves
                return result

    def prepare(self, connection: Any, moves: Mapping[str, str]) -> None:
        """Take the former endpoint of each subscription that is about to get another one."""
        self._moves = moves
        self._backlogged = backlogged(connection, moves)
        if not self._stopped.issuperset(self._backlogged.values()):
            raise _WorkerRunsError(set(moves.values()))

    def move(self, connection: Any) -> None:
        """Move the notifications, once the subscriptions are written."""
        redirect_delayed(connection, self._moves)
        redirect(connection, self._backlogged)

    def finish(self) -> None:
        """On PostgreSQL, move the notifications that a publishing transaction has logged beside the edit."""
        if self._stages.settings.is_postgresql:
            for part in batched(list(self._committed.items()), _PART_ROWS, strict=False):
                self.run(partial(self._move_again, dict(part)))

    def _move_again(self, moves: Mapping[str, str]) -> None:
        with self._stages.store.writing() as connection:
            lock_subscriptions(connection)
            self.prepare(connection, moves)
            self.move(connection)


async def on_new_thread[Result](work: Callable[[], Result]) -> Result:
    """As `asyncio.to_thread`, for an edit that may change an endpoint.

    Such an edit waits for the dispatcher, which needs the threads of the default executor.
    """
    pool = ThreadPoolExecutor(1, "sardonyx-edit")
    try:
        return await asyncio.get_running_loop().run_in_executor(pool, copy_context().run, work)
    finally:
        pool.shutdown(wait=False)
