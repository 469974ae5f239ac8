"""`Producer`: follows the reports of a pipeline that writes to a source's topic, such as Spark's prefilter."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.kafka.completion import HEADER, Completion, group_of
from sardonyx.kafka.connection import CHECK_SECONDS, Connection
from sardonyx.kafka.records import Received
from sardonyx.service.contracts.sources import Batch

__all__ = ["Producer"]

_MARK = "producer"
"""A source has this mark while its topic has a report."""
_SEARCH_SECONDS = 60.0
"""So often it looks for a report although no record has announced one."""


class Producer:
    """A pipeline that has never reported holds nothing. For one event loop."""

    def __init__(self, connection: Connection, topic: str, marks: Mapping[str, str]) -> None:
        self._connection, self._topic, self._marks = connection, topic, marks
        self._latest: Completion | None = None
        self._reached: Completion | None = None
        """The last report whose offset has been read."""
        self._asked_at: float | None = None
        self._is_announced = self._is_denied = False

    @property
    def interval_seconds(self) -> float:
        """As `Completion.interval_seconds`."""
        return 0 if self._latest is None else self._latest.interval_seconds

    async def applied_to(self, batch: Batch, records: Sequence[Received], offset: int) -> Batch:
        """A batch of some records, after which partition 0 is at an offset, with what the reports say of it.

        Raises `KafkaException`.
        """
        earlier = self._latest
        if self._is_due(batch, records):
            self._latest, self._asked_at = await self._connection.call(self._ask), time.monotonic()
        if self._latest is None:
            return self._without_report(batch)
        reached = (each for each in (self._latest, earlier, self._reached) if each and each.offset <= offset)
        self._reached = next(reached, None)
        until = self._reached and self._reached.until
        return replace(
            batch, marks=batch.marks if _MARK in self._marks else {**batch.marks, _MARK: ""}, is_in_order=False,
            is_caught_up=bool(batch.is_caught_up and until), caught_up_partitions=(), produced_until=until,
        )  # fmt: skip

    def _is_due(self, batch: Batch, records: Sequence[Received]) -> bool:
        if self._latest is not None:
            return bool(batch.is_caught_up)
        if not self._is_announced and any(name == HEADER for each in records for name, _ in each.headers or ()):
            self._is_announced, self._asked_at = True, None
        interval = CHECK_SECONDS if self._is_announced else _SEARCH_SECONDS
        return self._asked_at is None or time.monotonic() - self._asked_at > interval

    def _ask(self) -> Completion | None:
        try:
            place = self._connection.committed(group_of(self._topic), self._topic, 0)
        except (KafkaException, TimeoutError) as failure:
            self._is_denied = isinstance(failure, KafkaException) and failure.args[0].code() in clients.DENIED
            if not self._is_denied and (self._is_announced or _MARK in self._marks):
                raise
            return None
        self._is_denied = False
        return None if place is None else Completion.of(place.offset, place.metadata)

    def _without_report(self, batch: Batch) -> Batch:
        group, self._reached = group_of(self._topic), None
        if self._is_announced and self._is_denied:
            warning = f"joins do not wait for the pipeline that writes its topic; allow Describe on the group {group}"
            batch = replace(batch, warnings=[*batch.warnings, warning])
        if _MARK not in self._marks:
            return batch
        # Kafka expires the offsets of a group after a week, also while the pipeline's source has unread documents.
        LOG.warning("the group %s has no report any more, so joins stop waiting for the pipeline", group)
        return replace(batch, marks={**batch.marks, _MARK: None}, follows_loss=True)
