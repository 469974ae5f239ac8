"""`Producer`: follows the progress reports of whoever writes a source's topic, such as Spark's prefilter."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from sardonyx.inputs.messages import NAME
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.kafka.completion import HEADER, Completion, group_of
from sardonyx.kafka.connection import CHECK_SECONDS, Connection
from sardonyx.kafka.records import Received
from sardonyx.service.contracts.sources import MessageBatch

__all__ = ["Prefilter", "Producer", "Report"]

_MARK = "producer"
"""A source has this mark while its topic has a report."""
_SEARCH_SECONDS = 60.0
"""So often it looks for a report although no record has announced one."""
_MOST_REPORTS = 1000
_UNREPORTED = (
    "a prefilter that reports no progress writes its topic, so deadlines do not wait for that prefilter, and absences "
    "may be false; give the prefilter a checkpoint"
)


class Report(NamedTuple):
    """All that a producer had at `until` is in the topic, before some offsets."""

    offsets: Mapping[int, int]
    until: datetime | None
    """None if that is unknown."""
    topic_id: str | None = None
    """None if the report ends with its topic."""

    def is_reached(self, topic_id: str, offsets: Mapping[int, int]) -> bool:
        """Whether a reader at these offsets has all the records that it covers."""
        own = offsets if self.topic_id in (None, topic_id) else {}
        return all(own.get(number, 0) >= end for number, end in self.offsets.items())


class Producer(ABC):
    """A producer that has never reported holds nothing. For one event loop.

    Its records are in no order of time, so they count as progress only on the way to a report with another time.
    """

    def __init__(self, marks: Mapping[str, str]) -> None:
        self._marks = marks
        self.interval_seconds = 0.0
        """The usual time between two reports; 0 if it is unknown."""
        self._reports: list[Report] = []
        """The last report whose offsets have been read, and the later ones."""
        self._reached: Report | None = None
        self._has_advanced = False
        """Whether a report with another time was reached since the last records."""
        self._asked_at: float | None = None

    async def applied_to(
        self, batch: MessageBatch, records: Sequence[Received], topic_id: str, offsets: Mapping[int, int]
    ) -> MessageBatch:
        """A batch of some records, after which the partitions are at some offsets, with what the reports say of it.

        Raises `KafkaException`.
        """
        if self._is_due(batch, records):
            self._note(await self._ask())
            self._asked_at = time.monotonic()
        if not self._reports:
            return self._without_report(batch)
        before, reached = self._reached, self._reach(topic_id, offsets)
        is_news = reached is not None and (before is None or before.until != reached.until)
        is_awaiting = reached is None or any(each.until not in (None, reached.until) for each in self._reports)
        is_progress = is_awaiting or is_news or self._has_advanced
        self._has_advanced = not records and (is_news or self._has_advanced)
        # Others may write to the partitions that a report does not name.
        names_all = reached is not None and offsets.keys() <= reached.offsets.keys()
        is_read = batch.is_caught_up or (is_news and names_all)
        until = self._accepted(reached.until) if is_read and reached is not None and reached.until else None
        if until is not None and not names_all:
            until = min(until, batch.produced_until or until)
        return replace(
            batch, marks=batch.marks if self._has_reported else {**batch.marks, _MARK: ""}, is_in_order=False,
            is_caught_up=until is not None, caught_up_partitions=(), produced_until=until, is_progress=is_progress,
        )  # fmt: skip

    @property
    def _has_reported(self) -> bool:
        """Also before a restart."""
        return _MARK in self._marks

    def _is_due(self, batch: MessageBatch, records: Sequence[Received]) -> bool:
        interval = CHECK_SECONDS if self._reports else self._search_seconds(records)
        is_old = self._asked_at is None or time.monotonic() - self._asked_at >= interval
        return is_old or bool(self._reports and batch.is_caught_up)

    def _note(self, report: Report | None) -> None:
        if report is None:
            self._reports, self._reached = [], None
        elif self._reports[-1:] != [report]:
            self._reports[_MOST_REPORTS:] = [report]

    def _reach(self, topic_id: str, offsets: Mapping[int, int]) -> Report | None:
        """The last report whose offsets have been read. The earlier ones are dropped."""
        places = (at for at in reversed(range(len(self._reports))) if self._reports[at].is_reached(topic_id, offsets))
        at = next(places, None)
        self._reached = None if at is None else self._reports[at]
        del self._reports[: at or 0]
        return self._reached

    def _accepted(self, until: datetime) -> datetime | None:
        """The time of a report that was reached, if the source counts as caught up to that time."""
        return until

    def _without_report(self, batch: MessageBatch) -> MessageBatch:
        return replace(batch, marks={**batch.marks, _MARK: None}) if self._has_reported else batch

    @abstractmethod
    def _search_seconds(self, records: Sequence[Received]) -> float:
        """While there is no report: how long after the last look to look again, now that these records have come."""

    @abstractmethod
    async def _ask(self) -> Report | None:
        """The latest report, if there is any."""


class Prefilter(Producer):
    """A pipeline that commits a `Completion`."""

    def __init__(
        self, connection: Connection, topic: str, marks: Mapping[str, str], has_deadlines: Callable[[], bool]
    ) -> None:
        super().__init__(marks)
        self._connection, self._topic, self._has_deadlines = connection, topic, has_deadlines
        self._is_announced = self._is_denied = self._is_unreported = False

    async def applied_to(
        self, batch: MessageBatch, records: Sequence[Received], topic_id: str, offsets: Mapping[int, int]
    ) -> MessageBatch:
        """With a warning while the latest record of a prefilter announces no reports."""
        batch = await super().applied_to(batch, records, topic_id, offsets)
        for headers in (dict(each.headers) for each in reversed(records) if each.headers):
            if NAME in headers or HEADER in headers:
                self._is_unreported = HEADER not in headers
                break
        is_told = self._is_unreported and self._has_deadlines()
        return replace(batch, warnings=[*batch.warnings, _UNREPORTED]) if is_told else batch

    def _search_seconds(self, records: Sequence[Received]) -> float:
        if not self._is_announced and any(name == HEADER for each in records for name, _ in each.headers or ()):
            self._is_announced = True
            return 0
        return CHECK_SECONDS if self._is_announced else _SEARCH_SECONDS

    async def _ask(self) -> Report | None:
        found = await self._connection.call(self._completion)
        self.interval_seconds = 0 if found is None else found.interval_seconds
        return None if found is None else Report({0: found.offset}, found.until)

    def _completion(self) -> Completion | None:
        try:
            place = self._connection.committed(group_of(self._topic), self._topic, 0)
        except (KafkaException, TimeoutError) as failure:
            self._is_denied = isinstance(failure, KafkaException) and failure.args[0].code() in clients.DENIED
            if not self._is_denied and (self._is_announced or self._has_reported):
                raise
            return None
        self._is_denied = False
        return None if place is None else Completion.of(place.offset, place.metadata)

    def _without_report(self, batch: MessageBatch) -> MessageBatch:
        group = group_of(self._topic)
        if self._is_announced and self._is_denied:
            warning = f"joins do not wait for the pipeline that writes its topic; allow Describe on the group {group}"
            batch = replace(batch, warnings=[*batch.warnings, warning])
        if self._has_reported:
            # Kafka expires a group's offsets after a week, also while the pipeline's source has unread documents.
            LOG.warning("the group %s has no report any more, so joins stop waiting for the pipeline", group)
            batch = replace(batch, follows_loss=True)
        return super()._without_report(batch)
