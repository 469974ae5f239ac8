"""The queues in which documents wait for a slower input, in the store rather than in the join state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sardonyx.joins.engine import StreamSet
from sardonyx.joins.progress import InputProgress
from sardonyx.service.joins.engines.join_state import tenant_key
from sardonyx.store import Store
from sardonyx.store.joins import join_queue
from sardonyx.store.joins.join_queue import Entry, Summary
from sardonyx.store.publishing import PublishTransaction

__all__ = ["JoinQueues"]


class JoinQueues:
    """Writes each owner's queue, and keeps a summary of the queues in memory.

    Each stream of a queue is one more input of the owner's joins, and holds their watermarks at its earliest document.
    The summary changes before the transaction commits, so a failure must be followed by `invalidate` and `repair`. Use
    it on the publishing thread, except for methods that are marked as thread-safe.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._summaries: dict[str, Mapping[str, Summary]] = {}
        """By owner and stream. An owner's mapping is replaced whole, since other threads read it."""
        self._is_outdated = True

    def invalidate(self) -> None:
        """Note that the summary may differ from the store, as it does after a failed transaction."""
        self._is_outdated = True

    def repair(self) -> None:
        """Read the summary again if it is outdated."""
        if self._is_outdated:
            loaded: dict[str, dict[str, Summary]] = {}
            for (tenant, stream), summary in join_queue.summaries(self._store).items():
                loaded.setdefault(tenant and f"@{tenant}:", {})[stream] = summary
            self._summaries = dict(loaded)
            self._is_outdated = False

    def owners(self) -> list[str]:
        """The owners that have waiting documents. Thread-safe."""
        return list(self._summaries)

    def of(self, owner: str) -> Mapping[str, Summary]:
        """The summary of an owner's queue, by stream. Thread-safe."""
        return self._summaries.get(owner, {})

    def payload_bytes(self, owner: str | None = None) -> int:
        """The size of an owner's queue, or of all queues. Thread-safe."""
        owners = self.owners() if owner is None else [owner]
        return sum(summary.payload_bytes for name in owners for summary in self.of(name).values())

    def progress(self, owner: str) -> list[InputProgress]:
        """The holds that keep an owner's waiting documents from becoming late."""
        return [InputProgress(stream, summary.first_us) for stream, summary in self.of(owner).items()]

    def with_waiting(self, owner: str, stream_set: StreamSet) -> StreamSet:
        """A stream set with the clock that it would have if no document waited.

        The progress of a caught-up input follows that clock, and so passes the documents that were stored before.
        """
        waiting = self.of(owner).items()
        times_us = [summary.last_us for stream, summary in waiting if stream_set.follows(stream or None)]
        if times_us and (stream_set.clock_us is None or stream_set.clock_us < max(times_us)):
            return stream_set._replace(clock_us=max(times_us))
        return stream_set

    def add(self, transaction: PublishTransaction, owner: str, entries: Sequence[Entry]) -> None:
        """Queue documents. If the transaction fails, call `invalidate`."""
        join_queue.add(transaction.connection, tenant_key(owner), entries)
        summaries = dict(self.of(owner))
        for time_us, _, stream, size in entries:
            first_us, last_us, total = summaries.get(stream, (time_us, time_us, 0))
            summaries[stream] = Summary(min(first_us, time_us), max(last_us, time_us), total + size)
        self._summaries[owner] = summaries

    def remove(self, transaction: PublishTransaction, owner: str, entries: Sequence[Entry]) -> None:
        """Take joined documents out of a queue. If the transaction fails, call `invalidate`."""
        connection = transaction.connection
        tenant = tenant_key(owner)
        summaries = dict(self.of(owner))
        join_queue.mark_joined(connection, tenant, [entry.document for entry in entries])
        for stream in {entry.stream for entry in entries}:
            _, last_us, total = summaries.pop(stream)
            if remaining := join_queue.earliest(connection, tenant, {stream: last_us}, 1):
                joined_bytes = sum(entry.payload_bytes for entry in entries if entry.stream == stream)
                summaries[stream] = Summary(remaining[0].time_us, last_us, total - joined_bytes)
        del self._summaries[owner]  # so its next turn comes after those of the other owners
        if summaries:
            self._summaries[owner] = summaries

    def discard(self, owner: str) -> None:
        """Empty the queue of an owner that has no joins any more."""
        join_queue.discard(self._store, tenant_key(owner))
        del self._summaries[owner]
