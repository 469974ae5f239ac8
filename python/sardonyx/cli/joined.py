"""Joins among the documents of `sardonyx match`, in the order in which they are named."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import click
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.errors import TimestampError
from sardonyx.inputs.file_batches import Batch
from sardonyx.inputs.items import numbers
from sardonyx.joins.declared_times import ALL_STREAMS, DeclaredTime
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import Extractor
from sardonyx.joins.output import Joined
from sardonyx.joins.reception import Arrived, Reception, document_columns, unnamed
from sardonyx.joins.undated import ArrivalClock, are_undated, is_undated
from sardonyx.model import DeadLetter, Document, Namespaces, from_microseconds, is_unicode, to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings
from sardonyx.wording import counted

_ALL_TIMES = timedelta(days=10_000 * 366)
"""More than the years 1 to 9999."""
_FIRED_AT_ONCE = 10_000

TIMESTAMP = click.option(
    "--timestamp", metavar="XPATH",
    help="The event time in a document, for joins: ISO 8601, RFC 2822, HL7, or seconds or milliseconds since 1970.  "
    "[default: the timestamp in a .jsonl or .parquet file, else made-up times in command-line order]",
)  # fmt: skip


TIME_ZONE = click.option(
    "--time-zone",
    metavar="ZONE",
    help="The zone of the times that --timestamp finds and that state none, such as Europe/Berlin or +02:00.  "
    "[default: UTC]",
)


def clock_of(
    xpath: str | None, time_zone: str | None, settings: BrokerSettings, namespaces: Namespaces, ignore_namespaces: bool
) -> Clock | None:
    """The clock for `--timestamp` and `--time-zone`, if there is one. Raises `SettingsError` and `UsageError`."""
    if xpath is None and time_zone is not None:
        raise click.UsageError("--time-zone is for the times that --timestamp finds.")
    if xpath is None:
        return None
    return Clock(DeclaredTime(None, xpath, namespaces, ignore_namespaces, time_zone), settings)


class Clock:
    """Reads the event times that `--timestamp` names."""

    def __init__(self, declared: DeclaredTime, settings: BrokerSettings) -> None:
        """Raises `SettingsError` for an XPath or a zone that is not valid."""
        self._limits = settings.limits
        core_settings = {**JoinSettings().for_core(), "cost_limit": settings.limits.cost_limit, ALL_STREAMS: declared}
        self._extractor = Extractor(core_settings, logs=True)

    def stamp(self, documents: Sequence[Document]) -> tuple[list[Document], list[DeadLetter]]:
        """The documents that have a time, each with that time, and dead letters for those whose time is unreadable.

        Documents that cannot be parsed are in neither list.
        """
        dated, times, letters = self.read(documents)
        moments = map(from_microseconds, times.to_pylist())
        return [replace(each, timestamp=moment) for each, moment in zip(dated, moments, strict=True)], letters

    def read(self, documents: Sequence[Document]) -> tuple[list[Document], pa.Array, list[DeadLetter]]:
        """As `stamp`, with the times in microseconds beside the documents."""
        found, errors = self._extractor.timestamps(documents, self._limits)
        letters = _unreadable_times(errors, lambda row: documents[row].document_id)
        return [documents[at] for at in found["document"].to_pylist()], found["timestamp_us"], letters

    def read_table(self, documents: pa.RecordBatch) -> tuple[pa.RecordBatch, pa.Array, list[DeadLetter]]:
        """As `read`, for `document_columns`."""
        ids = documents["document_id"]
        columns = (documents["payload"], ids, documents["timestamp"], None, None)
        found, errors = self._extractor.column_timestamps(columns, self._limits)
        dated = documents if len(found) == len(documents) else documents.take(found["document"])
        return dated, found["timestamp_us"], _unreadable_times(errors, lambda row: ids[row].as_py())


def _unreadable_times(errors: pa.RecordBatch, name: Callable[[int], str]) -> list[DeadLetter]:
    return [
        DeadLetter(error["kind"], error["message"], document_id=name(error["document"]))
        for error in errors.to_pylist()
        if error["kind"] in TimestampError.kinds
    ]


class Joiner:
    """Joins documents; those of one command line are never late for each other."""

    def __init__(self, broker: Broker, settings: BrokerSettings, clock: Clock | None) -> None:
        """Without a `clock` or a declared time for its stream, each document happens just after the one before."""
        self._threads = settings.threads or 1
        self._clock = clock
        self._settings = settings.joins
        # Nor is one of them too early: the state ends with the command, and nobody else is disturbed.
        timeless = {"lateness": _ALL_TIMES, "ahead": _ALL_TIMES, "ahead_by_stream": None, "results": True}
        joins = settings.joins.model_copy(update=timeless)
        self._engine = JoinEngine(broker.index, joins.for_core(), settings.limits.cost_limit)
        self._reception = Reception(joins)
        self._arrivals, self._started_us = ArrivalClock(_ALL_TIMES), time.time_ns() // 1000
        self._undated = 0
        self._follows_clock = False

    def follow_clock(self) -> None:
        """From now on, give undated documents the time at which they are joined, as a pipe that has paused needs."""
        self._follows_clock = True

    def join(self, batch: Batch, now: datetime) -> Joined:
        """What documents join with, among them and with those before; also why some cannot be joined."""
        if self._follows_clock:
            self._started_us = time.time_ns() // 1000
        table = batch.for_joins()
        arrived, letters = self._receive(batch, now) if table is None else self._receive_table(table, now)
        joined = self._engine.join(arrived, False, self._threads).objects(arrived)
        return replace(joined, dead_letters=(*letters, *joined.dead_letters))

    def _receive(self, batch: Batch, now: datetime) -> tuple[Arrived, list[DeadLetter]]:
        documents = [each for each in map(batch.__getitem__, range(len(batch))) if isinstance(each, Document)]
        letters, named = unnamed(documents), [each for each in documents if is_unicode(each.document_id)]
        dated, times, undated = (named, self._times(named), []) if self._clock is None else self._clock.read(named)
        # Without arrivals, a timestamp in the future counts as the largest one too.
        arrived = self._reception.receive(dated, now)._replace(timestamps_us=times, arrivals_us=None)
        return arrived, [*letters, *undated]

    def _receive_table(self, table: pa.Table, now: datetime) -> tuple[Arrived, list[DeadLetter]]:
        (documents,) = document_columns(table).combine_chunks().to_batches()
        if self._clock is not None:
            documents, times, letters = self._clock.read_table(documents)
        else:
            made_up = numbers(self._arrivals.stamp(self._started_us, len(documents)), len(documents))
            is_made_up = are_undated(documents, self._settings.timestamps)
            times, letters = pc.if_else(is_made_up, made_up, documents["timestamp"]), []
            self._undated += is_made_up.true_count
        columns = (documents["payload"], documents["document_id"], times, documents["stream"])
        return Arrived(*columns, None, None, to_microseconds(now)), letters

    def _times(self, documents: Sequence[Document]) -> pa.Array:
        times = [each.timestamp and to_microseconds(each.timestamp) for each in documents]
        for at, document in enumerate(documents):
            made_up_us = self._arrivals.stamp(self._started_us)
            if is_undated(document, self._settings):
                times[at] = made_up_us
                self._undated += 1
        return pa.array(times, pa.int64())

    def finish(self, until: datetime | None, now: datetime) -> Iterator[Joined]:
        """In portions, all that is due up to and including `until`, by default the largest timestamp."""
        engine, now_us = self._engine, to_microseconds(now)
        last_us = engine.clock_us if until is None else to_microseconds(until)
        while last_us is not None and (due_us := engine.next_deadline_us) is not None and due_us <= last_us:
            yield engine.advance(last_us + 1, now_us, limit=_FIRED_AT_ONCE).objects(now_us)

    def made_up_times(self) -> str | None:
        """What the user should know if absences, totals or `NEXT` were judged on documents without a timestamp."""
        if not (self._undated and self._engine.index.has_deadlines):
            return None
        times = "arrival times" if self._follows_clock else "arrival times, a microsecond apart"
        return (
            f"{counted(self._undated, 'document')} had no timestamp, so joins used {times}; --timestamp XPATH "
            "says where a document has its own time"
        )

    def still_open(self) -> str | None:
        """What the user should know of the deadlines that have not passed, if there are any."""
        if (due_us := self._engine.next_deadline_us) is None:
            return None
        count = counted(self._engine.open_deadlines, "deadline")
        first = from_microseconds(min(due_us, to_microseconds(datetime.max.replace(tzinfo=UTC)))).isoformat()
        return f"{count} still open, the first due at {first}; --until TIME declares the input complete through TIME"
