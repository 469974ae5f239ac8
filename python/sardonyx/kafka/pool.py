"""`WriterPool`: the producers of one channel, so that a stalled topic does not delay the others."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial

from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.connection import CALL_SECONDS, Connection
from sardonyx.kafka.records import Record
from sardonyx.kafka.writer import Writer

__all__ = ["WriterPool"]

_WRITERS = 8
"""So many topics are written at a time; each writer costs about ten threads."""


class WriterPool:
    """Writers are made when needed, and a topic occupies only one. For one event loop."""

    def __init__(self, cluster: Cluster, transactional_id: str) -> None:
        """Further writers get the id with `/1`, `/2` and so on."""
        self._cluster, self._id = cluster, transactional_id
        self._all: list[tuple[Connection, Writer]] = []
        self._idle: list[tuple[Connection, Writer]] = []
        self._slots = asyncio.Semaphore(_WRITERS)
        self._turns: dict[str, asyncio.Lock] = {}

    async def write(self, records: Sequence[Record]) -> None:
        """As `Writer.write`. After `TimeoutError` or cancellation, a write that has begun precedes its topic's next."""
        turn = self._turns.setdefault(records[0].topic, asyncio.Lock())
        async with asyncio.timeout(CALL_SECONDS):
            await turn.acquire()
            try:
                await self._slots.acquire()
            except asyncio.CancelledError:
                turn.release()
                raise
            connection, writer = taken = self._idle.pop() if self._idle else self._new()

            def release(done: asyncio.Future[None]) -> None:
                done.exception()  # the caller may have left
                self._idle.append(taken)
                self._slots.release()
                turn.release()

            written = asyncio.wrap_future(connection.submit(partial(writer.write, records)))
            written.add_done_callback(release)
            await asyncio.shield(written)

    async def close(self) -> None:
        """Disconnect."""
        await asyncio.gather(*(connection.close(writer.close) for connection, writer in self._all))

    def _new(self) -> tuple[Connection, Writer]:
        connection = Connection(self._cluster)
        transactional_id = f"{self._id}/{len(self._all)}" if self._all else self._id
        self._all.append((connection, Writer(connection, transactional_id, refuses_compaction=True)))
        return self._all[-1]
